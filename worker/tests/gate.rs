//! The tests of the worker that need other compilers, published data or a busy machine, which `cargo test` builds only with
//! `--test gate`.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod languages;

mod judging {
    #[expect(dead_code, reason = "the tests of `main.rs` use the rest")]
    pub(crate) mod fixture;
    // This keeps its process so busy that the floods of `hostile` would not be read in time.
    mod load;
    pub(crate) mod published;
}
