//! Tests of telling a method's own files from its inputs.

use std::sync::Arc;

use serde_json::{Value, json};

use super::*;

fn run(records: &[Value]) -> MethodFiles {
    let blobs: BTreeMap<Digest, Bytes> = records
        .iter()
        .map(|record| Bytes::from(record.to_string()))
        .map(|blob| (Digest::compute(&blob), blob))
        .collect();
    let events: Vec<_> = blobs
        .keys()
        .map(|&files| SessionEvent::FilesRead { files })
        .collect();
    MethodFiles::from_sessions([events.as_slice()], |digest| blobs.get(digest).cloned())
}

/// The record of a sample that reads a file of the time 100.
fn reader(dir: &str, name: &str) -> Value {
    let path = format!("{dir}/{name}");
    let content = FileContent::Sha256(Digest::compute(b"reply"));
    json!({
        "read": [{"name": name, "path": path, "from_working_dir": name, "content": content}],
        "found": {path: 100},
    })
}

fn creator(name: &str, time: i64) -> Value {
    let path = format!("/lab/{name}");
    json!({"written": [path], "created": {path: time}, "working_dirs": ["/lab"]})
}

fn history_of(record: Value) -> FileHistory {
    FileHistory {
        runs: vec![Arc::new(FileUse::new("mine", &run(&[record])))],
        ..FileHistory::default()
    }
}

#[test]
fn content_is_earlier_unless_the_run_created_it_first() {
    for (created, count) in [(90, 0), (101, 0), (200, 1)] {
        let files = run(&[reader("/lab", "cache"), creator("cache", created)]);
        assert_eq!(files.earlier_files().len(), count, "{created}");
    }
}

#[test]
fn files_named_by_hashes_are_one_cache() {
    let files = run(&[
        reader("/lab", "kept/0123456789abcdef.json"),
        reader("/lab", "kept/prompt1.json"),
        creator("kept/fedcba9876543210.json", 90),
        creator("kept/prompt2.json", 90),
    ]);

    assert_eq!(Vec::from_iter(files.earlier_files()), ["kept/*.json"]);
    assert_eq!(Vec::from_iter(files.hashes().into_keys()), ["kept/prompt1.json"]);
}

#[test]
fn restarted_sample_shares_nothing_with_itself() {
    let records = [reader("/lab", "cache"), creator("cache", 90)];
    let all = run(&records);

    assert_eq!(all.shared_files(records.chunks(1).map(run)).len(), 1);
    assert_eq!(all.shared_files(records.chunks(2).map(run)).len(), 0);
}

#[test]
fn cache_survives_a_move_or_a_new_name() {
    let history = history_of(creator("cache", 90));

    for (dir, method, count) in [("/lab", "copy", 1), ("/moved", "mine", 1), ("/other", "other", 0)] {
        let mut files = run(&[reader(dir, "cache")]);
        files.add_outputs(&history.outputs_for(method));
        assert_eq!(files.earlier_files().len(), count, "{dir}");
    }
}

#[test]
fn many_logs_do_not_hide_a_cache() {
    let mut written: Vec<String> = (0..6_000).map(|number| format!("/lab/logs/{number}")).collect();
    written.push("/lab/replies/all.json".to_owned());

    let outputs = history_of(json!({"written": written})).outputs_for("mine");
    assert!(outputs.len() < written.len() && outputs.contains("/lab/replies/all.json"));
}

#[test]
fn logs_in_many_directories_do_not_hide_a_cache() {
    let mut written: Vec<String> = (0..6_000)
        .map(|number| format!("/lab/logs/{number}/call"))
        .collect();
    written.extend(["/lab/app.log", "/lab/cache"].map(str::to_owned));

    assert!(
        history_of(json!({"written": written}))
            .outputs_for("mine")
            .contains("/lab/cache")
    );
}

#[test]
fn older_history_reveals_a_cache_by_its_directories() {
    let history = history_of(json!({"written": ["/lab/kept/0123456789abcdef"]}));

    let mut files = run(&[reader("/lab", "kept/0123456789abcdef/output.pkl")]);
    files.add_outputs(&history.outputs_for("mine"));
    assert_eq!(Vec::from_iter(files.earlier_files()), ["kept/*/output.pkl"]);
}
