//! Gives a program the Git commit that it is built from.
//!
//! A build script would recompile its whole package, and all that depend on it, after every commit. With this macro,
//! only the `main.rs` that uses it is compiled again.

#![cfg_attr(not(test), warn(clippy::match_bool))]

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to an `Option<&str>`: the variable `ROUNDHOUSE_COMMIT` if it is set, and otherwise the checkout's commit.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let branch = git(&["symbolic-ref", "HEAD"]).unwrap_or_default();
    // Cargo watches the files that a crate includes. A packed branch has no file, but a commit still extends the log.
    let watched: String = ["HEAD", "logs/HEAD", &branch, "reftable/tables.list"]
        .into_iter()
        .filter_map(|name| git(&["rev-parse", "--git-path", name]))
        .filter(|path| Path::new(path).is_file())
        .map(|path| format!("const _: &[u8] = include_bytes!({path:?});"))
        .collect();

    let commit = git(&["rev-parse", "--verify", "HEAD"]);
    let code = format!("{{ {watched} option_env!(\"ROUNDHOUSE_COMMIT\").or({commit:?}) }}");
    code.parse().expect("the code is an expression")
}

/// Names the repository, because Git would otherwise find an unrelated one around an unpacked source archive.
fn git(args: &[&str]) -> Option<String> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let repository = Path::new(&package).with_file_name(".git");
    let output = Command::new("git")
        .env("GIT_DIR", repository)
        .args(args)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}
