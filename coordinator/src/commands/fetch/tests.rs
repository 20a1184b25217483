//! Tests for which downloads are accepted or rejected, and where they are saved.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::collections::BTreeMap;
use std::fs;

use tempfile::TempDir;

use roundhouse_proto::RunId;
use roundhouse_proto::wire::v1;

use super::*;
use crate::client::fake::{Fake, file, status};
use crate::client::find::{LastRun, find};
use crate::client::run_files::fetch_summary;
use crate::client::transfer::FetchError;

/// A fetched run's summary.
const SUMMARY: &str =
    r#"{"summary": {"passed": 0, "total": 0, "run_id": "00000000-0000-0000-0000-000000000005"}}"#;

/// Returns the contents of every file under `dir`, keyed by relative path.
fn files(dir: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![dir.to_owned()];
    while let Some(next) = waiting.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                waiting.push(path);
            } else {
                let name = path.strip_prefix(dir).unwrap().to_str().unwrap().to_owned();
                found.insert(name, fs::read_to_string(&path).unwrap());
            }
        }
    }
    found
}

fn as_map(files: &[(&str, &str)]) -> BTreeMap<String, String> {
    let entry = |(path, text): &(&str, &str)| ((*path).to_owned(), (*text).to_owned());
    files.iter().map(entry).collect()
}

struct FetchFixture {
    fake: Fake,
    here: TempDir,
}

impl FetchFixture {
    async fn with(chunks: Vec<v1::FileChunk>) -> Self {
        let fake = Fake::start().await;
        fake.known().runs.push(status(5));
        fake.known().files = chunks;
        Self {
            fake,
            here: tempfile::tempdir().unwrap(),
        }
    }

    async fn fetch(&self) -> anyhow::Result<PathBuf> {
        let client = self.fake.client();
        let run = find(&client, "last", LastRun::OwnOrAnyones).await?;
        let out = self.here.path().join("out");
        let path = fetch_into(&client, &run, &out, 1_000, self.here.path()).await?;
        Ok(path.strip_prefix(self.here.path()).unwrap().to_owned())
    }

    fn files(&self) -> BTreeMap<String, String> {
        files(self.here.path())
    }
}

const MARK: &str = "00000000-0000-0000-0000-000000000005\n";

#[tokio::test]
async fn fetch_saves_run_directory_and_summary() {
    let chunks = [
        file("REPORT.txt", "报告\n"),
        file("problem_001/round_0/report_iteration.txt", ""),
        file("summary.json", SUMMARY),
    ];
    let bench = FetchFixture::with(chunks.concat()).await;
    assert_eq!(bench.fetch().await.unwrap(), Path::new("out/run_20260209_153045"));
    let wanted = [
        ("baseline_results.json", SUMMARY),
        ("out/run_20260209_153045/.fetched", MARK),
        ("out/run_20260209_153045/REPORT.txt", "报告\n"),
        (
            "out/run_20260209_153045/problem_001/round_0/report_iteration.txt",
            "",
        ),
        ("out/run_20260209_153045/summary.json", SUMMARY),
    ];
    assert_eq!(bench.files(), as_map(&wanted));
}

#[tokio::test]
async fn second_fetch_updates_directory() {
    let bench = FetchFixture::with([file("a.txt", "old"), file("kept.txt", "kept")].concat()).await;
    bench.fetch().await.unwrap();
    bench.fake.known().files = [file("a.txt", "new"), file("p/b.txt", "b")].concat();
    assert_eq!(bench.fetch().await.unwrap(), Path::new("out/run_20260209_153045"));
    let wanted = [
        ("out/run_20260209_153045/.fetched", MARK),
        ("out/run_20260209_153045/a.txt", "new"),
        ("out/run_20260209_153045/kept.txt", "kept"),
        ("out/run_20260209_153045/p/b.txt", "b"),
    ];
    assert_eq!(bench.files(), as_map(&wanted));
}

#[tokio::test]
async fn partial_download_never_becomes_a_new_copy() {
    let bench = FetchFixture::with(file("a.txt", "a")).await;
    let copy = bench.here.path().join(bench.fetch().await.unwrap());
    let out = copy.parent().unwrap();
    let client = bench.fake.client();
    let run = find(&client, "last", LastRun::OwnOrAnyones).await.unwrap();
    let incoming = fetch_all(&client, run.run, out, Some(&copy), 1_000)
        .await
        .unwrap();

    fs::remove_dir_all(&copy).unwrap();
    let placed = place::place(&incoming, Some(&copy), out, "run_20260209_153045", &run);

    assert!(placed.is_err(), "{placed:?}");
    assert!(!copy.exists());
}

#[tokio::test]
async fn taken_names_are_skipped() {
    let bench = FetchFixture::with(file("a.txt", "a")).await;
    let out = bench.here.path().join("out");
    fs::create_dir_all(out.join("run_20260209_153045")).unwrap();
    let other = SUMMARY.replace("05\"", "06\"");
    fs::write(out.join("run_20260209_153045/summary.json"), &other).unwrap();
    fs::write(out.join("run_20260209_153045_2"), "a file").unwrap();
    assert_eq!(
        bench.fetch().await.unwrap(),
        Path::new("out/run_20260209_153045_3")
    );
    let wanted = [
        ("out/run_20260209_153045/summary.json", other.as_str()),
        ("out/run_20260209_153045_2", "a file"),
        ("out/run_20260209_153045_3/.fetched", MARK),
        ("out/run_20260209_153045_3/a.txt", "a"),
    ];
    assert_eq!(bench.files(), as_map(&wanted));
}

#[tokio::test]
async fn coordinator_directory_is_left_unchanged() {
    let chunks = [file("a.txt", "a"), file("summary.json", SUMMARY)].concat();
    let bench = FetchFixture::with(chunks).await;
    let own = bench.here.path().join("out/run_20260209_153045");
    fs::create_dir_all(&own).unwrap();
    fs::write(own.join("summary.json"), SUMMARY).unwrap();
    bench.fake.known().runs[0].dir = own.display().to_string();
    assert_eq!(bench.fetch().await.unwrap(), Path::new("out/run_20260209_153045"));
    let wanted = [
        ("baseline_results.json", SUMMARY),
        ("out/run_20260209_153045/summary.json", SUMMARY),
    ];
    assert_eq!(bench.files(), as_map(&wanted));
}

#[tokio::test]
async fn outdated_directory_of_active_run_gives_no_summary() {
    let bench = FetchFixture::with(file("a.txt", "a")).await;
    let unmarked = bench.here.path().join("out/run_20260209_153045");
    fs::create_dir_all(&unmarked).unwrap();
    fs::write(unmarked.join("summary.json"), SUMMARY).unwrap();

    bench.fetch().await.unwrap();

    let wanted = [("out/run_20260209_153045/summary.json", SUMMARY)];
    assert_eq!(bench.files(), as_map(&wanted));
}

#[tokio::test]
async fn new_summary_removes_the_html_report() {
    let bench = FetchFixture::with(file("a.txt", "a")).await;
    let page = bench
        .here
        .path()
        .join(bench.fetch().await.unwrap())
        .join("REPORT.html");
    fs::write(&page, "old").unwrap();

    bench.fetch().await.unwrap();
    assert!(page.exists());

    bench.fake.known().files = file("summary.json", SUMMARY);
    bench.fetch().await.unwrap();
    assert!(!page.exists());
}

#[tokio::test]
async fn unsafe_path_fails_without_leaving_files() {
    let deep = ["d"; 9].join("/");
    let long = ["x".repeat(200).as_str(); 6].join("/");
    let paths = [
        "",
        "/etc/passwd",
        "../out.txt",
        "a/../../b",
        "a//b",
        "a/",
        "./a",
        ".hidden",
        "a/.git/config",
        "nul\0byte",
        "back\\slash",
        "esc\x1b[2J",
        &deep,
        &long,
    ];
    for path in paths {
        let bench = FetchFixture::with([file("fine.txt", "x"), file(path, "evil")].concat()).await;
        let error = bench.fetch().await.unwrap_err();
        let is_refused = matches!(error.downcast_ref(), Some(FetchError::Path(_)));
        assert!(is_refused, "{path:?}: {error}");
        assert!(!error.to_string().contains(['\x1b', '\0']), "{error}");
        assert_eq!(bench.files(), BTreeMap::new(), "{path:?}");
    }
}

#[tokio::test]
async fn invalid_or_oversized_downloads_are_rejected() {
    let good = file("a.txt", "123456");
    let mut skipped = good.clone();
    skipped.remove(0);
    let mut longer = good.clone();
    longer[1].total_bytes = 99;
    let mut again = good.clone();
    again.extend(file("b.txt", "b"));
    again.extend(good.clone());
    let mut twice = good.clone();
    twice.push(good[1].clone());
    let in_the_way = [good.clone(), file("a.txt/b", "b")].concat();
    let much = file("big.txt", &"x".repeat(1_001));
    for (what, chunks, expected) in [
        ("skipped", skipped, "the parts of `a.txt` out of order"),
        ("longer", longer, "the parts of `a.txt` out of order"),
        ("again", again, "a.txt`"),
        ("twice", twice, "the parts of `a.txt` out of order"),
        ("in the way", in_the_way, "write `"),
        ("much", much, "has more than 1000 bytes"),
    ] {
        let bench = FetchFixture::with(chunks).await;
        let error = bench.fetch().await.unwrap_err();
        let message = error.downcast_ref::<FetchError>().unwrap().to_string();
        assert!(message.contains(expected), "{what}: {message}");
        assert_eq!(bench.files(), BTreeMap::new(), "{what}");
    }
}

#[tokio::test]
async fn summary_is_fetched_or_reported_missing() {
    let bench = FetchFixture::with(file("summary.json", SUMMARY)).await;
    let client = bench.fake.client();
    let run = RunId(uuid::Uuid::from_u128(5));
    assert_eq!(fetch_summary(&client, run).await.unwrap(), SUMMARY);
    bench.fake.known().files.clear();
    let missing = fetch_summary(&client, run).await.unwrap_err();
    assert_eq!(missing.to_string(), "the run has no `summary.json`");
}
