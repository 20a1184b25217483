//! Checks the structure of the manual: its links and its index. A unit test of the command line checks its commands.

use std::fs;
use std::path::Path;

use roundhouse_tests::pages::{manual_pages, text_files};
use roundhouse_tests::workspace;

/// The directories whose files may name a page of the manual.
const SOURCES: [&str; 6] = [".ci", "coordinator", "deploy", "proto", "tests", "worker"];

/// Returns the lines of a page that are outside its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        is_code ^= line.starts_with("```");
        !is_code
    })
}

/// Returns the anchor that GitHub derives from a heading.
fn anchor_of(heading: &str) -> String {
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let kept: String = heading.chars().filter(is_kept).collect();
    kept.trim().to_lowercase().replace(' ', "-")
}

/// Whether `target`, a path with an optional anchor, leads anywhere from the directory `base`.
fn resolves(base: &Path, target: &str) -> bool {
    let Some((path, anchor)) = target.split_once('#') else {
        return base.join(target).exists();
    };
    fs::read_to_string(base.join(path))
        .is_ok_and(|page| prose(&page).any(|line| line.starts_with('#') && anchor_of(line) == anchor))
}

#[test]
fn links_lead_to_existing_pages_and_headings() {
    let mut broken = Vec::new();
    for (name, page) in manual_pages() {
        let path = workspace().join(&name);
        let links = prose(&page).flat_map(|line| line.split("](").skip(1));
        for target in links.filter_map(|rest| rest.split(')').next()) {
            let whole = match target.starts_with('#') {
                true => format!("{}{target}", path.display()),
                false => target.to_owned(),
            };
            if !target.contains("://") && !resolves(path.parent().unwrap(), &whole) {
                broken.push(format!("{name}: {target}"));
            }
        }
    }
    assert_eq!(broken, [""; 0]);
}

/// Covers comments, help texts, messages and templates, and also the paths in a page that are not links.
#[test]
fn pages_named_in_sources_exist() {
    let files = SOURCES.into_iter().flat_map(text_files);
    let (mut named_n, mut broken) = (0, Vec::new());
    for (name, text) in files.chain(manual_pages()) {
        for word in text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.#-_".contains(c)) {
            let target = word.trim_matches(['.', '/']);
            if (target.starts_with("docs/") || target.starts_with("deploy/")) && target.contains(".md") {
                named_n += 1;
                if !resolves(workspace(), target) {
                    broken.push(format!("{name}: {target}"));
                }
            }
        }
    }
    assert_eq!(broken, [""; 0]);
    assert!(named_n > 20, "only {named_n} paths were found");
}

#[test]
fn index_lists_every_page() {
    let index = fs::read_to_string(workspace().join("docs/README.md")).unwrap();
    for (name, _) in text_files("docs") {
        let page = name.trim_start_matches("docs/");
        assert!(
            page == "README.md" || index.contains(&format!("]({page})")),
            "the index lacks {name}"
        );
    }
}

/// PyPI shows the description without the repository's other files.
#[test]
fn wheel_description_has_no_relative_link() {
    let project = fs::read_to_string(workspace().join("pyproject.toml")).unwrap();
    let readme_line = project
        .lines()
        .find(|line| line.starts_with("readme = "))
        .unwrap();
    let path = readme_line.split('"').nth(1).unwrap();
    let description = fs::read_to_string(workspace().join(path)).unwrap();

    for mark in ["](", "src=\""] {
        for target in description.split(mark).skip(1) {
            assert!(target.starts_with("https://"), "{path}: {target}");
        }
    }
}

#[test]
fn manual_links_to_no_rust_file() {
    for (name, page) in text_files("docs") {
        let is_for_users = !name.starts_with("docs/contributing/");
        assert!(!(is_for_users && page.contains(".rs)")), "{name}");
    }
}
