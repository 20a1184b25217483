//! The tests of the worker that need other compilers, published data or a busy machine, which `cargo test` builds only with
//! `--test gate`.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod languages;

mod judging {
    #[expect(dead_code, reason = "the tests of `main.rs` use the rest")]
    pub(crate) mod fixture;
    // In one process with this module, the floods of `hostile` get IE for an overloaded host.
    mod load;
    pub(crate) mod published;
}
