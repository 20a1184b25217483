//! Reads the repository's documentation and sources for the tests that check them.

use std::fs;

use crate::{entries, workspace};

/// Returns the workspace-relative path and the text of each Markdown page at the top level, in `deploy` and below
/// `docs`.
pub fn manual_pages() -> Vec<(String, String)> {
    let names = ["", "deploy/"].into_iter().flat_map(|dir| {
        let names = entries(&workspace().join(dir)).into_iter();
        names.map(move |name| format!("{dir}{name}"))
    });
    let mut pages = text_files("docs");
    pages.extend(names.filter_map(with_text));
    pages.retain(|(name, _)| name.ends_with(".md"));
    pages
}

/// Returns the workspace-relative path and the text of each UTF-8 file below the workspace's directory `dir`.
pub fn text_files(dir: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for name in entries(&workspace().join(dir)) {
        let path = format!("{dir}/{name}");
        if workspace().join(&path).is_dir() {
            found.extend(text_files(&path));
        } else {
            found.extend(with_text(path));
        }
    }
    found
}

fn with_text(path: String) -> Option<(String, String)> {
    let text = fs::read_to_string(workspace().join(&path)).ok()?;
    Some((path, text))
}
