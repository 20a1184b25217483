//! The README's cluster commands must start a working cluster, and every key in a run's files must be documented.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use roundhouse_tests::processes::KillOnDrop;
use roundhouse_tests::{TestDir, coordinator, entries, json, wait_until, worker, workspace};
use serde_json::Value;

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

/// Builds a command from a command line. Sets `port` through the environment, because the default port may be in use.
fn command(place: &TestDir, line: &str, port: u16) -> Command {
    let mut words = line.split_whitespace();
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
