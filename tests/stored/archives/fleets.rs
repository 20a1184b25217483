//! Starts the fleets of an archive again, with their own workers and credentials, and finishes their runs.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::SYSTEM_PYTHON;
use roundhouse_tests::postgres::PostgresServer;
use roundhouse_tests::{json, wait_until};
use serde_json::{Value, json};

use super::assert_same_summary;
use super::unpacked::{UnpackedArchive, runs_below, scores};

/// The workers of a backup never return, so new ones take over.
pub(super) fn finish_backup(archive: &UnpackedArchive) -> String {
    archive.coordinator("restore backup.tar.zst --data-dir restored/data");
    finish(archive, "restored", "--grace-gen 1 --grace-eval 1")
}

/// Returns `None` if PostgreSQL is not installed.
pub(super) fn finish_in_postgres(archive: &UnpackedArchive, part: &str, flags: &str) -> Option<String> {
    let server = PostgresServer::start()?;
    let dump = fs::File::open(archive.path(part).join("store.sql")).unwrap();
    let loaded = server
        .psql()
        .args(["-v", "ON_ERROR_STOP=1"])
        .stdin(dump)
        .output()
        .unwrap();
    assert!(loaded.status.success(), "{loaded:?}");
    let store = format!(
        "--store {} --store-password-file {}",
        server.url(),
        server.password_file().display()
    );
    Some(finish(archive, part, &format!("{store} {flags}")))
}

pub(super) fn finish(archive: &UnpackedArchive, part: &str, flags: &str) -> String {
    let (dir, out) = (
        archive.path(part).display().to_string(),
        archive.path(part).join("out"),
    );
    let summaries = || {
        runs_below(&out)
            .into_iter()
            .map(|run_dir| run_dir.join("summary.json"))
    };
    let is_complete =
        |file: &std::path::PathBuf| file.exists() && json(file)["summary"]["status"] == "complete";
    // The coordinator must write the finished runs again from its store.
    let finished = Vec::from_iter(summaries().filter(is_complete).map(|file| (json(&file), file)));
    for (_, file) in &finished {
        fs::remove_dir_all(file.parent().unwrap()).unwrap();
    }

    let flags = format!("--secure --data-dir {dir}/data --output-dir {dir}/out {flags}");
    let mut fleet = Fleet::start_with(&Vec::from_iter(flags.split_whitespace()));
    let url = fleet.url.clone();
    // A backup was made of `fleet`, whose access files must still work.
    let original = archive.path(if part == "restored" { "fleet" } else { part });
    let access = |name: &str| {
        format!(
            "--access {}/data/security/access/{name}.access",
            original.display()
        )
    };
    let by = |name: &str, line: &str| format!("{line} --coordinator {url} {}", access(name));
    let status = || {
        archive
            .coordinator(&by("admin", "status --json"))
            .parse::<Value>()
            .unwrap()["runs"]
            .take()
    };
    let runs = status().as_array().unwrap().clone();
    let has_owners = original.join("revoked.access").exists();
    if has_owners {
        let run_of = |owner: &str| {
            runs.iter().find(|run| run["owner"]["name"] == owner).unwrap()["run"]
                .as_str()
                .unwrap()
        };
        let cancel = format!("cancel {}", run_of("anna"));
        let revoked = format!(
            "status --coordinator {url} --access {}/revoked.access",
            original.display()
        );
        for (line, error) in [
            (revoked, "credential"),
            (by("bob", &cancel), "anna"),
            (by("client", &cancel), "that owns the run"),
        ] {
            let ran = archive.try_coordinator(&line);
            assert!(
                ran.code == Some(1) && ran.stderr.contains(error),
                "{line}: {ran:?}"
            );
        }
        archive.coordinator(&by(
            "bob",
            &format!("resume {} --budget-tokens 1000", run_of("bob")),
        ));
        // This must find the open run, and not start another one.
        archive.coordinator(&by(
            "anna",
            "submit --name open --problems problems.jsonl --limit 8 --method direct --model mock --rpm 600",
        ));
    }

    let has_contest = archive.path("packages").exists();
    if has_contest {
        // Each of these must find its open run. The second run judges the answers of the first.
        let submit = "submit --name open --problems packages --method direct --model mock \
                      --price mock=1000,2000 --rpm 600";
        let repeated = archive.try_coordinator(&by("anna", submit));
        assert_eq!(repeated.code, Some(0), "{repeated:?}");
        assert!(repeated.stderr.contains("stored verdicts stay"), "{repeated:?}");
        archive.coordinator(&by("anna", &format!("{submit} --time-limit 5s")));
    }

    let mut of_gen = format!("--endpoint lab={}", archive.model.url());
    if archive.path("method.py").exists() {
        of_gen += &format!(" --method twice={}", archive.path("method.py").display());
    }
    for (role, own) in [("gen", of_gen), ("eval", format!("--python {SYSTEM_PYTHON}"))] {
        let flags = format!(
            "--role {role} --slots 4 --data-dir {dir}/w{role} {own} {}",
            access("worker")
        );
        fleet.join_at(&url, &Vec::from_iter(flags.split(' ')), &[]);
    }
    wait_until(&format!("the runs of `{part}` are complete"), || {
        summaries().filter(is_complete).count() >= runs.len()
    });
    assert_eq!(status().as_array().unwrap().len(), runs.len());
    for (before, file) in finished {
        assert_same_summary(&before, &json(&file));
    }

    let calls_by_owner = || -> Value {
        let usage: Value = archive
            .coordinator(&by("admin", "runs usage --json"))
            .parse()
            .unwrap();
        usage
            .as_array()
            .unwrap()
            .iter()
            .map(|sum| json!([sum["owner"]["name"], sum["calls_n"]]))
            .collect()
    };
    if has_owners {
        assert_eq!(calls_by_owner(), json!([["anna", 8], ["bob", 4], ["client", 5]]));
    }
    if has_contest {
        // Two of anna's calls belong to a deleted run.
        assert_eq!(calls_by_owner(), json!([["anna", 7], ["client", 4]]));
    }

    scores(&out)
}
