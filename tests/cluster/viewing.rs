//! Tests that `coordinator view` and `watch` show the progress of a run on a fleet, and then its results.

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::monitoring::page;
use roundhouse_tests::processes::{KillOnDrop, terminate};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{TestDir, host, json, wait_until};

use super::{assert_code, run_dir, text_of, write_sums};

#[test]
fn run_page_shows_progress_then_results() {
    let mut fleet = Fleet::start();
    let problems = write_sums(&fleet.place, 3);
    let problems = problems.to_str().unwrap();
    // Without workers, the run makes no progress.
    let submitted = fleet.client(&["submit", "--problems", problems, "--model", "reference"]);
    assert_code(&submitted, 0);
    let run = run_dir(&fleet);
    let run = run.strip_prefix(fleet.place.path()).unwrap().display();
    let mut view = KillOnDrop(vec![fleet.spawn_client("view", &["view"])]);
    let mut address = String::new();
    wait_until("the address is printed", || {
        let printed = text_of(&fleet, "view.out");
        address = printed.split('/').nth(2).unwrap_or_default().to_owned();
        !address.is_empty()
    });
    let show = |path: &str| {
        let (status, text) = page(&address, path);
        assert_eq!(status, 200, "{text}");
        text
    };
    let of_run = format!("/run?run={run}");
    let text = show(&of_run);
    let progress = "<progress max=\"3\" value=\"0\"";
    assert!(text.contains(progress) && text.contains("data-live"), "{text}");
    assert!(show("/").contains(progress));

    let watched = fleet.client(&["watch", "last", "--once"]).stdout;
    for part in [
        "active   0/3",
        "Generation (3 waiting): no generation worker",
        "hint: start a worker",
    ] {
        assert!(watched.contains(part), "{part} in {watched}");
    }

    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    wait_until("the results are shown", || show(&of_run).contains("100.0%"));
    wait_until("the run is no longer in progress", || {
        !show(&of_run).contains("data-live")
    });
    assert!(show("/workers").contains("python3"));
    fleet.kill_coordinator();
    wait_until("the outage is shown", || {
        show(&of_run).contains("No answer from the coordinator")
    });
    let view = &mut view.0[0];
    terminate(view.id());
    assert_eq!(view.wait().unwrap().code(), Some(0));
}

/// Waits for `start --view` to print the URL of its web pages, and returns the URL.
pub(super) fn pages_of(fleet: &Fleet) -> String {
    let mut address = None;
    wait_until("the web UI's address is printed", || {
        let printed = fleet.coordinator_output();
        let after = printed.split_once("runs in a browser: ");
        address = after.and_then(|(_, after)| Some(after.split_once([' ', '\n'])?.0.to_owned()));
        address.is_some()
    });
    address.unwrap()
}

#[test]
fn failures_are_visible_during_run() {
    let mut fleet = Fleet::start_with(&["--view", "127.0.0.1:0"]);
    let problems = super::sums(2)
        .replace("print(int(input()) + 1)", "print(1 // 0)")
        .replace("print(int(input()) + 2)", "import time; time.sleep(600)");
    std::fs::write(fleet.place.path().join("p.jsonl"), problems).unwrap();
    assert_code(
        &fleet.client(&[
            "submit",
            "--problems",
            "p.jsonl",
            "--model",
            "reference",
            "--method",
            "direct",
            "--sequential",
        ]),
        0,
    );
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    let address = pages_of(&fleet).split('/').nth(2).unwrap().to_owned();
    let run = run_dir(&fleet).display().to_string();
    wait_until("one problem has failed, and the other is evaluated", || {
        let (_, text) = page(&address, &format!("/run?run={run}"));
        [
            "data-live",
            "RE (1)",
            "OPEN (1)",
            ">evaluating<",
            "Round 0, coder",
        ]
        .iter()
        .all(|part| text.contains(part))
    });
    wait_until("the failing line is shown", || {
        let (_, text) = page(&address, &format!("/problem?run={run}&name=problem_001"));
        text.contains("class=\"failing\">print(1 ")
    });
}

#[test]
fn remote_viewing_requires_tls_and_client_credential() {
    let start = ["start", "--listen", "127.0.0.1:0", "--view", "0.0.0.0:0"];
    for flags in [&[][..], &["--insecure", "--credentials", "c.json"]] {
        let refused = TestDir::new().coordinator(&[&start, flags].concat());
        assert_code(&refused, 2);
        assert!(refused.stderr.contains("--secure"), "{}", refused.stderr);
    }
    if !host::has_program(Need::SYSTEM_TOOLS, "curl") {
        return;
    }
    let fleet = Fleet::start_with(&["--secure", "--view", "0.0.0.0:0"]);
    let site = pages_of(&fleet);
    assert!(site.starts_with("https://127.0.0.1:"), "{site}");
    let get = |url: &str, flags: &[&str]| {
        let mut curl = fleet.place.command("curl".as_ref());
        curl.args([
            "-si",
            "--max-time",
            "30",
            "--noproxy",
            "*",
            "--cacert",
            "roundhouse_data/security/ca.pem",
            url,
        ]);
        String::from_utf8_lossy(&curl.args(flags).output().unwrap().stdout).into_owned()
    };
    let [client, worker] = ["client", "worker"].map(|role| {
        format!(
            "me:{}",
            json(&fleet.access_file(role))["credential"].as_str().unwrap()
        )
    });
    let shown = get(&site, &["-u", &client]);
    assert!(
        shown.starts_with("HTTP/2 200")
            && shown.contains("default-src 'none'")
            && !shown.contains("No answer"),
        "{shown}"
    );
    for flags in [&[][..], &["-u", "me:wrong"], &["-u", &worker]] {
        let refused = get(&site, flags);
        assert!(
            refused.starts_with("HTTP/2 401") && refused.contains("www-authenticate: Basic"),
            "{refused}"
        );
    }
    assert_eq!(get(&site.replace("https", "http"), &["-u", &client]), "");
    assert_code(&fleet.place.coordinator(&["credential", "revoke", "client"]), 0);
    wait_until("the credential is refused", || {
        get(&site, &["-u", &client]).starts_with("HTTP/2 401")
    });
}
