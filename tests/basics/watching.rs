//! Tests fleet monitoring. Metrics must match the run results, and the health check must reflect each process's state.
//! Metrics, health checks and logs must never contain an API key or problem text.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use roundhouse_tests::cluster::{KEY, assert_code, run_dir, write_sums};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::monitoring::{ScrapedMetric, address_in, figures, page, sum};
use roundhouse_tests::small_disk::SmallDisk;
use roundhouse_tests::{TestDir, json, wait_until, workspace};

/// A substring of every statement that [`write_sums`] writes.
const STATEMENT: &str = "Read one number and print its sum";
const FLAGS: [&str; 2] = ["--metrics", "127.0.0.1:0"];
/// Size of the coordinator's disk, which the test fills.
const DISK_MIB: u32 = 64;

type Figures = BTreeMap<String, ScrapedMetric>;

/// Waits for a process to print its metrics address, and returns the address.
fn metrics_address(read_log: impl Fn() -> String) -> String {
    let mut address = None;
    wait_until("the metrics address is printed", || {
        address = address_in(&read_log());
        address.is_some()
    });
    address.unwrap()
}

fn figures_at(address: &str) -> (Figures, String) {
    let (status, text) = page(address, "/metrics");
    assert_eq!(status, 200);
    (figures(&text), text)
}

/// Formats each exposed metric's name, type and labels as a row of the table in the documentation.
fn described(figures: &Figures) -> BTreeSet<String> {
    let line = |(name, figure): (&String, &ScrapedMetric)| {
        let labels = figure.labels.join(", ");
        format!("{name} | {} | {labels}", figure.kind)
    };
    figures.iter().map(line).collect()
}

/// Returns the table rows under a heading in `deploy/metrics.md`, without the descriptions.
fn documented(heading: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(workspace().join("deploy/metrics.md")).unwrap();
    let (_, below) = text.split_once(&format!("## {heading}\n")).unwrap();
    let section = below.split("\n## ").next().unwrap();
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    let row = |line: &str| {
        let cells: Vec<String> = line.split('|').map(|cell| cell.trim().replace('`', "")).collect();
        format!("{} | {} | {}", cells[1], cells[2], cells[3])
    };
    rows.map(row).collect()
}

#[test]
fn metrics_are_accurate_documented_and_free_of_secrets() {
    let quiet = ["env", "ROUNDHOUSE_LOG=info", "ROUNDHOUSE_LOG_FORMAT=json"].map(str::to_owned);
    let mut fleet = Fleet::start_in(TestDir::new(), &quiet, &FLAGS);
    let problems = write_sums(&fleet.place, 6);
    let sessions = Sessions::of_jsonl(&problems);
    let server = ModelServer::start(move |request| sessions.answer(request));
    let endpoint = format!("openai={}", server.url());
    let log = [("ROUNDHOUSE_LOG", "info"), ("ROUNDHOUSE_LOG_FORMAT", "json")];
    let generation = fleet.join(
        &[
            &["--role", "gen", "--slots", "2", "--endpoint", &endpoint],
            &FLAGS[..],
        ]
        .concat(),
        &[&log[..], &[KEY]].concat(),
    );
    let evaluation = fleet.join(&[&["--role", "eval", "--slots", "2"], &FLAGS[..]].concat(), &log);
    let at = [
        metrics_address(|| fleet.coordinator_output()),
        metrics_address(|| fleet.worker_output(generation)),
        metrics_address(|| fleet.worker_output(evaluation)),
    ];
    let problems = problems.to_str().unwrap();
    let ran = fleet.client(&["submit", "--problems", problems, "--model", "m", "--wait"]);
    assert_code(&ran, 0);

    let (coordinator, text) = figures_at(&at[0]);
    let (gen_metrics, gen_text) = figures_at(&at[1]);
    let (judge, judge_text) = figures_at(&at[2]);
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let usage = &summary["summary"]["token_usage"];
    for (name, key) in [
        ("calls", "calls"),
        ("input_tokens", "input"),
        ("cached_input_tokens", "cached_input"),
        ("output_tokens", "output"),
        ("reasoning_tokens", "reasoning"),
        ("unaccounted_calls", "calls_unaccounted"),
    ] {
        let n = sum(&coordinator, &format!("roundhouse_{name}_total"));
        assert_eq!(Some(n), usage[key].as_f64(), "{name}");
    }
    let tokens = sum(&gen_metrics, "roundhouse_worker_input_tokens_total")
        + sum(&gen_metrics, "roundhouse_worker_output_tokens_total");
    assert_eq!(Some(tokens), usage["total"].as_f64());
    let judged = &summary["summary"]["judge"];
    for (page, prefix) in [(&coordinator, ""), (&judge, "worker_")] {
        let n = |name: &str| Some(sum(page, &format!("roundhouse_{prefix}{name}_total")));
        assert_eq!(n("audits"), judged["audited"].as_f64());
        assert_eq!(n("audit_mismatches"), judged["mismatched"].as_f64());
    }
    for (name, n) in [
        ("jobs_waiting", 0.0),
        ("jobs_leased", 0.0),
        ("jobs_suspect", 0.0),
        ("slots", 4.0),
        ("slots_free", 4.0),
        ("workers", 2.0),
        ("runs", 1.0),
        ("core_answers", 1.0),
        ("store_well", 1.0),
        ("links_total", 2.0),
        ("job_errors_total", 0.0),
        ("invariant_repairs_total", 0.0),
    ] {
        assert_eq!(sum(&coordinator, &format!("roundhouse_{name}")), n, "{name}");
    }
    let complete = &coordinator["roundhouse_runs"].values["{state=\"complete\"}"];
    assert_eq!(*complete, 1.0);
    let requests = &gen_metrics["roundhouse_worker_model_requests_total"];
    let answered = requests.values["{endpoint=\"openai\",outcome=\"ok\"}"];
    assert_eq!(Some(answered), usage["calls"].as_f64());
    let cases_n = sum(&judge, "roundhouse_worker_cases_total");
    let timed = &judge["roundhouse_worker_case_seconds"].values["_count"];
    assert!(
        cases_n > 0.0 && cases_n == *timed,
        "{cases_n} cases, {timed} timings"
    );
    assert!(sum(&coordinator, "roundhouse_commit_seconds") > 0.0);

    assert_eq!(described(&coordinator), documented("Coordinator"));
    let workers = described(&gen_metrics).into_iter().chain(described(&judge));
    assert_eq!(workers.collect::<BTreeSet<String>>(), documented("Worker"));

    let logs = [
        fleet.coordinator_output(),
        fleet.worker_output(generation),
        fleet.worker_output(evaluation),
    ];
    for line in logs.iter().flat_map(|log| log.lines()) {
        assert!(
            serde_json::from_str::<serde_json::Value>(line).is_ok(),
            "not JSON: {line}"
        );
    }
    let joined = logs[0].lines().find(|line| line.contains("worker joined"));
    let joined: serde_json::Value = serde_json::from_str(joined.expect("it was logged")).unwrap();
    assert!(joined["spans"][0]["link"].is_string() && joined["spans"][0]["worker"].is_string());
    for text in logs.iter().chain([&text, &gen_text, &judge_text]) {
        assert!(!text.contains(KEY.1), "API key leaked in\n{text}");
        assert!(!text.contains(STATEMENT), "problem statement leaked in\n{text}");
    }
}

#[test]
fn full_disk_makes_coordinator_temporarily_unhealthy() {
    let place = TestDir::new();
    let data_dir = place.path().join("data");
    fs::create_dir(&data_dir).unwrap();
    let Some(disk) = SmallDisk::at(&data_dir, DISK_MIB) else {
        return;
    };
    let flags = [&["--data-dir", data_dir.to_str().unwrap()], &FLAGS[..]].concat();
    let mut fleet = Fleet::start_in(place, &disk.prefix(), &flags);
    let address = metrics_address(|| fleet.coordinator_output());
    let well = (200, "{\"well\":true}\n".to_owned());
    assert_eq!(page(&address, "/health"), well);
    assert_code(&fleet.client(&["health"]), 0);

    let submit = ["submit", "--model", "reference", "--limit", "2"];
    assert_code(&fleet.client(&submit), 0);
    disk.fill();
    let unwell = "{\"well\":false,\"reason\":\"the disk with its state is full\"}\n";
    assert_eq!(page(&address, "/health"), (503, unwell.to_owned()));
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    let result = fleet.client(&["health"]);
    assert_code(&result, 1);
    assert!(
        result.stderr.contains("is full") && result.stderr.contains("\nhint: "),
        "{}",
        result.stderr
    );
    let (figures, _) = figures_at(&address);
    assert_eq!(sum(&figures, "roundhouse_disk_free_bytes"), 0.0);

    disk.empty();
    wait_until("it is healthy again", || page(&address, "/health") == well);
    assert_code(&fleet.client(&["health"]), 0);
    assert_code(&fleet.client(&[&submit[..], &["--wait"]].concat()), 0);
}

#[test]
fn health_command_succeeds_only_with_credentials() {
    let fleet = Fleet::start_with(&["--secure"]);
    let well = fleet.client(&["health"]);
    assert_code(&well, 0);
    assert_eq!(well.stdout.lines().count(), 1, "{}", well.stdout);
    let json = fleet.client(&["health", "--json"]);
    assert_code(&json, 0);
    let body: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(body, serde_json::json!({"well": true}));
    let stranger = fleet.place.coordinator(&["health", "--coordinator", &fleet.url]);
    assert_code(&stranger, 1);
    assert!(stranger.stderr.contains("\nhint: "), "{}", stranger.stderr);
}

#[test]
fn worker_health_tracks_coordinator_connection() {
    let mut fleet = Fleet::start();
    let worker = fleet.join(&[&["--role", "gen"], &FLAGS[..]].concat(), &[]);
    let address = metrics_address(|| fleet.worker_output(worker));
    let health = |fleet: &Fleet| fleet.place.worker(&["health", "--metrics", &address]);
    wait_until("the worker has joined", || health(&fleet).code == Some(0));
    fleet.kill_coordinator();
    wait_until("the worker reports that its coordinator is unreachable", || {
        page(&address, "/health").0 == 503
    });
    let result = health(&fleet);
    assert_code(&result, 1);
    assert!(
        result.stderr.contains("no connection to the coordinator"),
        "{}",
        result.stderr
    );
    fleet.restart_coordinator();
    wait_until("the worker has reconnected", || health(&fleet).code == Some(0));
}
