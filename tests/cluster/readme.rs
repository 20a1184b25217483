//! Checks the documentation. Every command shown must parse, and every key in a run's files must be documented.
//! The README's cluster commands must start a working cluster.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use roundhouse_tests::pages::manual_pages;
use roundhouse_tests::processes::kill_9;
use roundhouse_tests::{TestDir, coordinator, entries, json, wait_until, worker, workspace};
use serde_json::Value;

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

#[test]
fn documented_commands_parse() {
    let place = TestDir::new();
    // Parsing `--method PATH` reads the file.
    std::os::unix::fs::symlink(
        workspace().join("deploy/methods/repair.py"),
        place.path().join("mine.py"),
    )
    .unwrap();
    let mut shown = BTreeSet::new();
    for (name, text) in pages() {
        for line in commands(&text) {
            if shown.insert(line.clone()) {
                // With `--help` at the end, a command is parsed but not run.
                let output = command(&place, &line, 0)
                    .arg("--help")
                    .stderr(Stdio::piped())
                    .output();
                let output = output.unwrap();
                let error = String::from_utf8_lossy(&output.stderr);
                assert!(output.status.success(), "{name}: `{line}`: {error}");
            }
        }
    }
    assert!(shown.len() > 50, "{shown:?}");
}

/// Collects the keys of all objects in `value`, except the keys nested under `prompts`, `parameters`, `parts` and `libraries`.
fn keys(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                found.insert(key.clone());
                if !["prompts", "parameters", "parts", "libraries"].contains(&key.as_str()) {
                    keys(value, found);
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| keys(value, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Asserts that the manual documents every file in a run directory and every key in its JSON files.
fn assert_documented(run_dir: &Path) {
    let page = fs::read_to_string(workspace().join("docs/reference/run-directory.md")).unwrap();
    for dir in ["", "problem_001", "problem_001/round_0"] {
        for name in entries(&run_dir.join(dir)) {
            let path = run_dir.join(dir).join(&name);
            if path.is_dir() {
                continue;
            }
            assert!(page.contains(&name), "{name} is not documented");
            let mut found = BTreeSet::new();
            if name.ends_with(".json") {
                keys(&json(&path), &mut found);
            } else if name.ends_with(".jsonl") {
                let text = fs::read_to_string(&path).unwrap();
                text.lines()
                    .for_each(|line| keys(&serde_json::from_str(line).unwrap(), &mut found));
            }
            found.retain(|key| !page.contains(&format!("`{key}`")) && !key.starts_with("Round_"));
            assert!(found.is_empty(), "{name}: {found:?}");
        }
    }
}

/// Returns the commands in the code block that follows the `cluster` marker in a README.
fn lines(readme: &str) -> Vec<String> {
    let text = fs::read_to_string(workspace().join(readme)).unwrap();
    let block = text.split("<!-- cluster -->").nth(1).unwrap();
    let block = block.split("```").nth(1).unwrap();
    let lines = block.lines().map(|line| line.split('#').next().unwrap().trim());
    lines.filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Child processes that are killed on drop.
pub(super) struct KillOnDrop(pub(super) Vec<Child>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        for child in &mut self.0 {
            kill_9(child.id());
            let _ = child.wait();
        }
    }
}

/// Builds a command from a command line. Sets `port` through the environment, because the default port may be in use.
fn command(place: &TestDir, line: &str, port: u16) -> Command {
    // The text between single quotes is one word.
    let mut words = line.split('\'').enumerate().flat_map(|(at, part)| match at % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    let program = match words.next().unwrap() {
        "coordinator" => coordinator(),
        "worker" => worker(),
        other => panic!("{other} is not one of this project's programs"),
    };
    let mut command = place.command(&program);
    command
        .args(words)
        .env("ROUNDHOUSE_LISTEN", format!("127.0.0.1:{port}"))
        .env("ROUNDHOUSE_COORDINATOR", format!("http://127.0.0.1:{port}"))
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command
}

#[test]
fn both_readmes_have_the_same_commands() {
    let [english, chinese] = ["README.md", "README.zh.md"].map(|name| {
        let page = fs::read_to_string(workspace().join(name)).unwrap();
        commands(&page.replace(" --lang en", ""))
    });
    assert_eq!(english, chinese);
}

#[test]
fn readme_commands_start_cluster() {
    let lines = lines("README.md");
    assert_eq!(lines, self::lines("README.zh.md"), "both READMEs match");
    assert_eq!(lines.len(), 5);
    let place = TestDir::new();
    let readme = fs::read_to_string(workspace().join("README.md")).unwrap();
    let method = readme.split("```").find_map(|block| block.strip_prefix("python"));
    fs::write(place.path().join("mine.py"), method.unwrap()).unwrap();
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let (stay, end) = lines.split_at(3);
    let mut started = KillOnDrop(Vec::new());
    for line in stay {
        started.0.push(command(&place, line, port).spawn().unwrap());
        if line == "coordinator start" {
            wait_until("the coordinator is listening", || {
                std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
            });
        }
    }
    wait_until("the worker offers the method", || {
        let listed = command(&place, "coordinator workers --json", port)
            .stdout(Stdio::piped())
            .output();
        String::from_utf8_lossy(&listed.unwrap().stdout).contains("\"mine\"")
    });

    let elsewhere = TestDir::new();
    for line in end {
        let status = command(&elsewhere, line, port).status().unwrap();
        assert!(status.success(), "{line}: {status}");
    }
    assert!(place.run_dir().join("REPORT.txt").exists());
    assert!(elsewhere.run_dir().join("REPORT.txt").exists());
    assert_documented(&elsewhere.run_dir());
    assert_eq!(
        json(&elsewhere.run_dir().join("summary.json"))["summary"]["passed"],
        13
    );
    let has_results = |place: &TestDir| entries(place.path()).contains(&"baseline_results.json".to_owned());
    assert_eq!((has_results(&place), has_results(&elsewhere)), (false, true));

    // The default method writes other files.
    let built_in = TestDir::new();
    for line in end {
        let line = line.replace(" --method mine", "");
        assert!(
            command(&built_in, &line, port).status().unwrap().success(),
            "{line}"
        );
    }
    assert_documented(&built_in.run_dir());
}
