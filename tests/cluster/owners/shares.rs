//! Tests how the owners of a fleet share its slots and its rate limits.

use super::*;

/// Joins a generation worker whose model answers at once.
fn join(fleet: &mut Fleet, slots: &str) -> ModelServer {
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(0)\n```"));
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen", "--slots", slots, "--endpoint", &endpoint],
        &[KEY],
    );
    server
}

fn submit_sums(fleet: &Fleet, who: &str, flags: &str) -> String {
    let words = format!("submit --problems sums.jsonl --method direct --new --json {flags}");
    data(fleet, who, &words)["run"].as_str().unwrap().to_owned()
}

fn generated(fleet: &Fleet, run: &str) -> Value {
    data(fleet, "admin", &format!("status {run} --json"))["generated_n"].take()
}

#[test]
fn owners_take_turns_on_one_slot() {
    let mut fleet = lab();
    write_sums(&fleet.place, 2);
    for (who, model) in [
        ("anna", "a"),
        ("anna", "b"),
        ("anna", "c"),
        ("ben", "x"),
        ("client", "y"),
    ] {
        submit_sums(&fleet, who, &format!("--model {model}"));
    }
    let server = join(&mut fleet, "1");
    wait_until("all calls are made", || server.calls_n() == 10);
    let models = server
        .valid_requests()
        .into_iter()
        .map(|request| request.body["model"].as_str().unwrap().to_owned());
    assert_eq!(String::from_iter(models), "axybxycabc");
}

#[test]
fn clients_rate_limit_slows_only_its_owner() {
    let mut fleet = lab();
    write_sums(&fleet.place, 8);
    let server = join(&mut fleet, "3");
    let of_anna = submit_sums(&fleet, "anna", "--model m --rpm 1");
    let reason = "calls to `m` are delayed by `--rpm 1`, which this run or another of its owner's sets";
    wait_until("the limit is named, and all slots wait for it", || {
        let explained = done(&fleet, "anna", &format!("explain {of_anna} 4")).stdout;
        explained.contains(reason)
    });
    assert!(
        done(&fleet, "anna", &format!("status {of_anna}"))
            .stdout
            .contains(reason)
    );
    let overview = done(&fleet, "ben", "status").stdout;
    assert!(
        overview.contains(&format!("run {} waits: {reason}", &of_anna[..8])),
        "{overview}"
    );

    let others = ["ben", "client"].map(|who| submit_sums(&fleet, who, "--model m"));
    wait_until("the others have all answers", || {
        others.iter().all(|run| generated(&fleet, run) == 8)
    });
    let status = data(&fleet, "anna", &format!("status {of_anna} --json"));
    assert!(
        status["generated_n"].as_u64().unwrap() < 8 && server.calls_n() < 24,
        "{status}"
    );
    assert_eq!([&status["errors_n"], &status["calls_unaccounted_n"]], [0, 0]);
}

#[test]
fn limits_of_an_admin_and_of_start_apply_to_everyone() {
    for (of_start, of_admin) in [(&["--secure", "--rpm", "1"][..], ""), (&["--secure"], " --rpm 1")] {
        let mut fleet = Fleet::start_with(of_start);
        write_sums(&fleet.place, 8);
        submit_sums(&fleet, "admin", &format!("--model m{of_admin}"));
        let run = submit_sums(&fleet, "client", "--model m");
        let _server = join(&mut fleet, "2");
        wait_until("the limit is named", || {
            let status = done(&fleet, "client", &format!("status {run}")).stdout;
            status.contains("`--rpm 1`, which an admin's run or `coordinator start` sets for everyone")
        });
    }
}

#[test]
fn owner_changes_one_limit_and_keeps_the_others() {
    let mut fleet = lab();
    write_sums(&fleet.place, 4);
    let run = submit_sums(&fleet, "anna", "--model m --rpm 1 --max-connections 1");
    let server = join(&mut fleet, "4");
    let wait_for = |limit: &str| {
        wait_until(limit, || done(&fleet, "anna", "status").stdout.contains(limit));
    };
    wait_for("`--rpm 1`");
    assert_code(&ask(&fleet, "ben", &format!("resume {run} --rpm 2")), 1);
    done(&fleet, "anna", &format!("resume {run} --rpm 2"));
    done(&fleet, "anna", &format!("resume {run} --tpm 1000000000"));
    wait_for("`--rpm 2`");
    done(&fleet, "anna", &format!("resume {run} --rpm 60000"));
    wait_until("all answers have arrived", || generated(&fleet, &run) == 4);
    assert_eq!((server.calls_n(), server.in_flight_max()), (4, 1));
}
