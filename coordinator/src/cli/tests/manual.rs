//! Every command that the manual shows must parse.

use std::collections::BTreeSet;
use std::fs;

use roundhouse_tests::pages::manual_pages;
use roundhouse_tests::workspace;

use super::parse;

#[test]
fn documented_commands_parse() {
    // Parsing `--method PATH` reads the file.
    let method = workspace().join("deploy/methods/repair.py");
    let method = method.to_str().unwrap();

    let mut shown = BTreeSet::new();
    for (name, text) in pages() {
        for line in commands(&text) {
            if !shown.insert(line.clone()) {
                continue;
            }

            let with_method = |word: &str| word.replace("./mine.py", "mine.py").replace("mine.py", method);
            let owned_words: Vec<String> = words_of(&line).map(with_method).collect();
            let mut words: Vec<&str> = owned_words.iter().map(String::as_str).collect();
            // With `--help` at the end, a command is parsed although it may lack a required argument.
            words.push("--help");

            let output = parse(&words);
            assert_eq!(output.exit_code(), 0, "{name}: `{line}`: {output}");
        }
    }
    assert!(shown.len() > 50, "{shown:?}");
}

#[test]
fn both_readmes_have_the_same_commands() {
    let [english, chinese] = ["README.md", "README.zh.md"].map(|name| {
        let page = fs::read_to_string(workspace().join(name)).unwrap();
        commands(&page.replace(" --lang en", ""))
    });
    assert_eq!(english, chinese);
}

/// Splits a command line. The text between single quotes is one word.
fn words_of(line: &str) -> impl Iterator<Item = &str> {
    line.split('\'').enumerate().flat_map(|(at, part)| match at % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    })
}

/// Returns the workspace-relative path and the text of each documentation page, except the changelog.
fn pages() -> Vec<(String, String)> {
    let mut pages = manual_pages();
    pages.retain(|(name, _)| name != "CHANGELOG.md");
    pages
}

/// Extracts the `coordinator` and `worker` commands from a page's code blocks and inline code, removing the brackets
/// around optional arguments.
fn commands(page: &str) -> Vec<String> {
    let mut code = Vec::new();
    for (n, part) in page.split("```").enumerate() {
        if n % 2 == 1 {
            let lines = part.replace("\\\n", " ");
            code.extend(lines.lines().map(str::to_owned));
        } else {
            code.extend(
                part.split('`')
                    .skip(1)
                    .step_by(2)
                    .map(|code| code.replace('\n', " ")),
            );
        }
    }
    let command = |line: &String| {
        let line = line.replace("cargo run --bin coordinator --", "coordinator");
        let line = line.split(['#', '|']).next().unwrap().replace(['[', ']'], "");
        // Drop everything after `--`. Those arguments are meant for another program, and `--help` would not be parsed
        // as a flag after them.
        let line = line.split(" -- ").next().unwrap().to_owned();
        let is_ours = line.starts_with("coordinator ") || line.starts_with("worker ");
        is_ours.then_some(line)
    };
    code.iter().filter_map(command).collect()
}
