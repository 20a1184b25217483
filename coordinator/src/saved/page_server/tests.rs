//! Tests that request the pages of a small run directory.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;
use std::path::Path;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use roundhouse_proto::{Digest, RunId};
use roundhouse_results::files::overview;
use roundhouse_runtime::access::AccessOptions;
use serde_json::json;
use tower::ServiceExt as _;

use super::site::{SiteData, router};
use crate::client::live::LivePoller;
use crate::commands::report;
use crate::saved::runs::library::RunLibrary;

/// A run name that would break out of an HTML attribute and needs escaping in a URL.
const HOSTILE: &str = "run_\"><script>alert(1)<&script>%2e %";

/// Writes a run with two problems. The problems listed in `solved` are marked as passed.
fn make_run(dir: &Path, solved: &[&str]) {
    let results = ["problem_001", "problem_002"].map(|id| {
        let passed = solved.contains(&id);
        let outcome = if passed { "passed" } else { "failed" };
        let status = if passed { "AC" } else { "RE" };
        json!({"instance_id": id, "source_id": format!("{id} of the source"), "passed": passed, "outcome": outcome,
            "accuracy": 0.0, "test_results": [{"status": status, "time_cost": 0.1}]})
    });
    let summary = json!({
        "pass_at_1": 50.0, "passed": solved.len(), "total": 2, "timestamp": "2026-02-09T15:30:45",
        "time_cost": {"total": 1.0, "generation": 1.0, "evaluation": 0.0}, "lang": "en",
        "token_usage": {"total": "N/A", "average_per_problem": "N/A"},
        "config": {"parallel": true, "workers": 1, "eval_workers": 1},
    });
    let problem = dir.join("problem_002");
    fs::create_dir_all(&problem).unwrap();
    fs::write(
        dir.join("summary.json"),
        json!({"summary": summary, "results": results}).to_string(),
    )
    .unwrap();
    fs::write(problem.join("problem_statement.txt"), "Add two numbers.").unwrap();
    fs::write(
        problem.join("final_solution.py"),
        "def f():\n    return 1 // 0\nf()\n",
    )
    .unwrap();
    let test = json!({"test": 1, "tier": "public", "verdict": "RE", "cpu_s": 0.1, "wall_s": 0.1, "memory_bytes": 0,
        "exit_code": 1, "signal": null,
        "stderr": "  File \"/w/main.py\", line 3, in <module>\n  File \"/w/main.py\", line 2, in f\nZeroDivisionError"});
    let evaluation = json!({"verdict": "RE", "passed": 0, "total": 1, "first_failed": 1, "tests": [test]});
    fs::write(problem.join("evaluation.json"), evaluation.to_string()).unwrap();
}

struct Pages(axum::Router);

impl Pages {
    fn of(dir: &Path) -> Self {
        let live = LivePoller::new(&AccessOptions::default()).unwrap();
        Self(super::guard::local(router(Arc::new(SiteData::new(
            RunLibrary::new(vec![dir.to_owned()]),
            live,
        )))))
    }

    async fn answer(&self, request: Request<Body>) -> (StatusCode, String, String) {
        let response = self.0.clone().oneshot(request).await.unwrap();
        let status = response.status();
        let headers = format!("{:?}", response.headers());
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, headers, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn get(&self, address: &str) -> (StatusCode, String) {
        let request = Request::get(address).header("host", "127.0.0.1:8000");
        let (status, headers, page) = self.answer(request.body(Body::empty()).unwrap()).await;
        assert!(headers.contains("default-src 'none'"), "{headers}");
        (status, page)
    }

    /// Follows the link whose text contains `text`.
    async fn click(&self, page: &str, text: &str) -> String {
        let mut links = page.split("<a href=\"").skip(1);
        let link = links
            .find(|link| link.split("</a>").next().unwrap().contains(text))
            .unwrap_or_else(|| panic!("no link `{text}` in {page}"));
        let address = link.split('"').next().unwrap();
        let address = address.replace("&#x2f;", "/").replace("&amp;", "&");
        let (status, page) = self.get(&address).await;
        assert_eq!(status, StatusCode::OK, "{address}");
        page
    }
}

#[tokio::test]
async fn failing_line_is_two_clicks_away() {
    let temp = tempfile::tempdir().unwrap();
    make_run(&temp.path().join(HOSTILE), &["problem_001"]);
    let pages = Pages::of(temp.path());
    let (status, runs) = pages.get("/").await;
    assert_eq!(status, StatusCode::OK);
    assert!(!runs.contains("<script>"), "{runs}");
    let run = pages.click(&runs, "alert(1)").await;
    let problem = pages.click(&run, "problem_002").await;
    assert!(
        problem.contains(
            "<span id=\"L2\" class=\"failing\">    <span class=\"keyword\">return</span> 1 &#x2f;&#x2f; 0"
        ),
        "{problem}"
    );
}

#[tokio::test]
async fn runs_from_all_directories_are_sorted_newest_first() {
    let temp = tempfile::tempdir().unwrap();
    for run in [
        "run_20260210_090000",
        "n/run_20260211_090000",
        "run_20260209_090000",
    ] {
        make_run(&temp.path().join(run), &[]);
    }
    let (_, page) = Pages::of(temp.path()).get("/").await;
    let links = page.split("090000\" title=\"").skip(1);
    let names = links.map(|link| &link.split_once("run_").unwrap().1[..8]);
    assert_eq!(names.collect::<Vec<_>>(), ["20260211", "20260210", "20260209"]);
}

#[tokio::test]
async fn first_page_follows_changed_scores() {
    let temp = tempfile::tempdir().unwrap();
    let (pages, run) = (
        Pages::of(temp.path()),
        temp.path().join("study/model_0123456789ab"),
    );
    for (solved, score) in [(&[][..], "0.0"), (&["problem_001"], "50.0")] {
        make_run(&run, solved);
        let (_, page) = pages.get("/").await;
        assert!(page.contains(&format!(">{score}</a><sup>")), "{page}");
        assert!(pages.click(&page, score).await.contains("Add two numbers."));
    }
}

/// Returns the names in the list of the first page, sorted.
fn listed_names(page: &str) -> Vec<&str> {
    let cells = page.split("<th scope=\"row\">").skip(1);
    let links = cells.map(|cell| cell.split_once("</a>").unwrap().0);
    let mut names: Vec<&str> = links.map(|link| link.split_once('>').unwrap().1).collect();
    names.sort_unstable();
    names
}

/// Writes a run with an id that is derived from its settings, like that of a fleet's experiment.
fn make_run_of_fleet(dir: &Path) {
    make_run(dir, &[]);

    let file = dir.join("summary.json");
    let mut summary: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let id = RunId::from_digest(Digest::compute(dir.as_os_str().as_encoded_bytes()));
    summary["summary"]["run_id"] = json!(id.to_string());
    fs::write(file, summary.to_string()).unwrap();
}

#[tokio::test]
async fn first_page_has_a_line_for_each_experiment_and_single_run() {
    let temp = tempfile::tempdir().unwrap();
    for run in [
        "local/a_0123456789ab",
        "local/b_0123456789ab-2",
        "run_1",
        "fleet/run_3",
    ] {
        make_run(&temp.path().join(run), &["problem_001"]);
    }
    for run in ["fleet/run_2", "run_4"] {
        make_run_of_fleet(&temp.path().join(run));
    }
    let pages = Pages::of(temp.path());

    let (_, first) = pages.get("/?lang=en").await;
    assert_eq!(listed_names(&first), ["fleet", "local", "run_1", "run_4"]);
    assert_eq!(first.matches("2 runs, 2 problems").count(), 2, "{first}");
    let (_, filtered) = pages.get("/?filter=FLEET").await;
    assert_eq!(listed_names(&filtered), ["fleet"]);

    let experiment = pages.click(&first, "fleet").await;
    assert_eq!(experiment.matches("type=\"checkbox\"").count(), 2);
    let run = pages.click(&experiment, "run_2").await;
    assert_eq!(pages.click(&run, "fleet").await, experiment);

    let (_, alone) = Pages::of(&temp.path().join("local")).get("/").await;
    assert!(alone.contains("<h1>local</h1>"), "{alone}");
}

#[tokio::test]
async fn selected_entries_share_one_table() {
    let temp = tempfile::tempdir().unwrap();
    for run in ["study/a_0123456789ab", "study/b_0123456789ab", "run_1", "run_2"] {
        make_run(&temp.path().join(run), &["problem_001"]);
    }
    let pages = Pages::of(temp.path());
    let dir = temp.path().display();

    for (address, scores) in [
        (format!("/compare?experiment={dir}/study&run={dir}/run_1"), 3),
        (format!("/scores?experiment={dir}/study"), 2),
        ("/scores".to_owned(), 4),
        (format!("/compare?experiment={dir}/gone&run={dir}/run_1"), 0),
        (format!("/scores?experiment={dir}"), 0),
    ] {
        let (_, page) = pages.get(&address).await;
        assert_eq!(page.matches(">50.0</a>").count(), scores, "{address}");
    }
}

#[tokio::test]
async fn comparison_page_matches_compare_command() {
    let temp = tempfile::tempdir().unwrap();
    make_run(&temp.path().join("run_a"), &["problem_001"]);
    make_run(&temp.path().join("run_b"), &["problem_001", "problem_002"]);
    let pages = Pages::of(temp.path());
    let run = |name| format!("run={}", temp.path().join(name).display());
    let (_, page) = pages
        .get(&format!("/compare?{}&{}", run("run_a"), run("run_b")))
        .await;
    assert!(
        page.contains("+50.00") && page.contains("problem_002 of the source"),
        "{page}"
    );
    assert_eq!(page.matches("<pre class=\"code\"").count(), 2, "{page}");
    let other = pages.click(&page, "problem_001 of the source").await;
    assert!(other.contains("<h2>problem_001 of the source</h2>"), "{other}");
    let (_, page) = pages.get("/compare").await;
    assert!(page.contains("Select the runs"), "{page}");
}

#[tokio::test]
async fn urls_cannot_reach_unlisted_directories() {
    let temp = tempfile::tempdir().unwrap();
    let (shown, other) = (temp.path().join("shown"), temp.path().join("other/run_b"));
    make_run(&shown.join("run_a"), &[]);
    make_run(&other, &[]);
    let pages = Pages::of(&shown);
    let run = shown.join("run_a").display().to_string();
    for address in [
        format!("/run?run={}", other.display()),
        format!("/run?run={run}/../../other/run_b"),
        format!("/problem?run={run}&name=../../other/run_b/problem_002"),
        format!("/problem?run={run}&name="),
        format!("/problem?run={run}"),
        "/run".to_owned(),
        "/summary.json".to_owned(),
        "/../summary.json".to_owned(),
    ] {
        let (status, page) = pages.get(&address).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{address}: {page}");
    }
}

#[tokio::test]
async fn other_hosts_and_post_requests_are_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let pages = Pages::of(temp.path());
    let elsewhere = Request::get("/").header("host", "example.org:8000");
    let (status, ..) = pages.answer(elsewhere.body(Body::empty()).unwrap()).await;
    assert_eq!(status, StatusCode::MISDIRECTED_REQUEST);
    let post = Request::post("/").header("host", "localhost");
    let (status, ..) = pages.answer(post.body(Body::empty()).unwrap()).await;
    assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED);
}

#[tokio::test]
async fn chosen_language_overrides_browser_language() {
    let temp = tempfile::tempdir().unwrap();
    let pages = Pages::of(temp.path());
    let page = async |address: &str, cookie: &str| {
        let request = Request::get(address)
            .header("host", "localhost")
            .header("accept-language", "zh-CN,en")
            .header("cookie", cookie);
        let (_, headers, page) = pages.answer(request.body(Body::empty()).unwrap()).await;
        (
            page.contains("<html lang=\"en\">"),
            headers.contains("roundhouse_lang=en"),
        )
    };
    assert_eq!(page("/", "").await, (false, false));
    assert_eq!(page("/?lang=en", "").await, (true, true));
    assert_eq!(page("/", "a=b; roundhouse_lang=en").await, (true, false));
}

#[test]
fn html_report_marks_failing_line() {
    let temp = tempfile::tempdir().unwrap();
    let run_dir = temp.path().join("run_a");
    make_run(&run_dir, &["problem_001"]);
    let page = run_dir.join("REPORT.html");
    for (html, exists) in [(false, false), (true, true)] {
        let run_dir = run_dir.clone();
        report::run(&report::ReportArgs {
            lang: None,
            run_dir,
            html,
            files: None,
        })
        .unwrap();
        assert_eq!(page.exists(), exists);
    }
    let page = fs::read_to_string(page).unwrap();
    assert!(
        page.contains("<span id=\"problem_002-L2\" class=\"failing\">"),
        "{page}"
    );
}

#[tokio::test]
async fn run_without_results_lists_problems() {
    let temp = tempfile::tempdir().unwrap();
    let run = temp.path().join("run_a");
    make_run(&run, &[]);
    fs::remove_file(run.join("summary.json")).unwrap();
    let pages = Pages::of(&run);
    let (_, runs) = pages.get("/").await;
    let page = pages.click(&runs, "run_a").await;
    assert!(
        page.contains("problem_002") && page.contains("when the run ends"),
        "{page}"
    );
    fs::write(
        run.join("summary.json"),
        "{\"summary\": {\"schema_version\": 99}}",
    )
    .unwrap();
    let page = pages.click(&runs, "run_a").await;
    assert!(page.contains("schema version 99"), "{page}");
}

#[test]
fn overview_file_is_used_only_if_valid() {
    let temp = tempfile::tempdir().unwrap();
    let (summary_file, overview_file) = (
        temp.path().join("summary.json"),
        temp.path().join("overview.jsonl"),
    );
    make_run(temp.path(), &["problem_001"]);
    let mut summary = fs::read(&summary_file).unwrap();
    assert_eq!(overview::build(&summary, b""), None);
    summary.resize(2 << 20, b' ');
    fs::write(&summary_file, &summary).unwrap();
    let read = || {
        let library = RunLibrary::new(vec![temp.path().to_owned()]);
        library.run(&library.list()[0]).unwrap()
    };
    let of_summary = read();
    let whole = overview::build(&summary, b"").unwrap();
    for bytes in [&whole[..], &whole[..whole.len() - 9]] {
        fs::write(&overview_file, bytes).unwrap();
        assert_eq!(read(), of_summary);
    }
    fs::write(
        &overview_file,
        str::from_utf8(&whole)
            .unwrap()
            .replace("the source", "the overview"),
    )
    .unwrap();
    assert_eq!(read().rows[0].source_id, "problem_001 of the overview");
    make_run(temp.path(), &["problem_001"]);
    assert_eq!(read(), of_summary);
}
