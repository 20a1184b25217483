//! Tests a fleet that several people share: who owns a run, who may change it, and whose budget it counts against.

mod large_runs;
mod renewing;
mod shares;

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::monitoring::page;
use roundhouse_tests::processes::KillOnDrop;
use roundhouse_tests::{ProcessOutput, coordinator, wait_until};
use serde_json::{Value, json};

use super::{KEY, assert_code, text_of, write_sums};

const SUBMIT: &str = "submit --model reference --limit 1 --json";

/// Starts a secure fleet on which `anna` and `ben` have personal credentials, beside the shared `client`.
fn lab() -> Fleet {
    let fleet = Fleet::start_with(&["--secure"]);
    for name in ["anna", "ben"] {
        assert_code(
            &credential(&fleet, &format!("new --role client --personal --name {name}")),
            0,
        );
    }
    wait_until("the credentials are valid", || {
        ask(&fleet, "ben", "status").code == Some(0)
    });
    fleet
}

fn credential(fleet: &Fleet, words: &str) -> ProcessOutput {
    fleet.place.coordinator(&Vec::from_iter(
        ["credential"].into_iter().chain(words.split(' ')),
    ))
}

/// Runs a command with the credential `who`. Everyone claims the user name `anna`, which must not matter. On a fleet
/// without credentials, `who` is the user name.
fn ask(fleet: &Fleet, who: &str, words: &str) -> ProcessOutput {
    let mut command = fleet.place.command(&coordinator());
    command.args(words.split(' '));
    if fleet.url.starts_with("https") {
        command
            .env("USER", "anna")
            .arg("--access")
            .arg(fleet.access_file(who));
    } else {
        command.env("USER", who).args(["--coordinator", &fleet.url]);
    }
    ProcessOutput::of(command.output().unwrap())
}

fn done(fleet: &Fleet, who: &str, words: &str) -> ProcessOutput {
    let ran = ask(fleet, who, words);
    assert_code(&ran, 0);
    ran
}

fn data(fleet: &Fleet, who: &str, words: &str) -> Value {
    serde_json::from_str(&done(fleet, who, words).stdout).unwrap()
}

fn submit(fleet: &Fleet, who: &str) -> String {
    data(fleet, who, SUBMIT)["run"].as_str().unwrap().to_owned()
}

/// Returns one field of each listed run, newest first.
fn listed(fleet: &Fleet, who: &str, words: &str, field: &str) -> Vec<Value> {
    let list = data(fleet, who, words);
    Vec::from_iter(
        list["runs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|run| run[field].clone()),
    )
}

#[test]
fn plan_names_the_id_that_a_personal_run_gets() {
    let fleet = lab();
    let command = "submit --model reference --limit 1 --name paper";
    let plan = done(&fleet, "anna", &format!("{command} --dry-run")).stdout;
    let submitted = done(&fleet, "anna", command).stdout;

    assert!(plan.contains(&submitted[..8]), "{plan}{submitted}");
}

#[test]
fn same_command_gives_each_owner_their_own_run() {
    let mut fleet = lab();
    let people = ["anna", "ben", "client"];
    let runs = people.map(|who| submit(&fleet, who));
    fleet.wait_for_output(", owner ben (personal credential)", 1);
    fleet.kill_coordinator();
    fleet.restart_coordinator();

    assert_eq!(people.map(|who| submit(&fleet, who)), runs);
    assert_eq!(submit(&fleet, "admin"), runs[2]);
    assert_eq!(
        listed(&fleet, "anna", "status --json", "owner"),
        [
            json!({"name": "client", "kind": "shared"}),
            json!({"name": "ben", "kind": "personal"}),
            json!({"name": "anna", "kind": "personal"}),
        ]
    );
    for (who, run) in people.iter().zip(&runs) {
        for list in ["status", "runs list"] {
            assert_eq!(
                listed(&fleet, who, &format!("{list} --mine --json"), "run"),
                [run.as_str()]
            );
            assert!(done(&fleet, "admin", list).stdout.contains(&format!("  {who}  ")));
        }
    }
    assert_eq!(data(&fleet, "anna", "status last --json")["run"], runs[0]);
    assert_eq!(data(&fleet, "admin", "status last --json")["run"], runs[2]);
    let chosen = done(&fleet, "ben", "runs delete --mine --state active --dry-run").stdout;
    assert!(
        chosen.lines().count() == 1 && chosen.contains(&runs[1][..8]),
        "{chosen}"
    );

    let _view = KillOnDrop(vec![fleet.spawn_client("view", &["view"])]);
    wait_until("the address is printed", || {
        text_of(&fleet, "view.out").ends_with('\n')
    });
    let address = text_of(&fleet, "view.out").split('/').nth(2).unwrap().to_owned();
    let (_, list) = page(&address, "/");
    assert!(
        people.iter().all(|who| list.contains(&format!("Owner: {who}"))),
        "{list}"
    );
}

#[test]
fn only_personal_owner_and_admin_change_a_run() {
    let fleet = lab();
    let [of_anna, of_client] = ["anna", "client"].map(|who| submit(&fleet, who));
    let calls = [
        "pause",
        "resume",
        "resume --budget-tokens 5",
        "cancel",
        "retry",
        "runs delete --force",
    ];
    let refused = |who: &str, call: &str, run: &str| {
        let before = data(&fleet, "admin", &format!("status {run} --json"));
        let ran = ask(&fleet, who, &format!("{call} {run}"));
        assert_code(&ran, 1);
        let reasons = ["may not change it", "only allowed for admins"];
        assert!(
            reasons.iter().any(|why| ran.stderr.contains(why)),
            "{who} {call}: {}",
            ran.stderr
        );
        let after = data(&fleet, "admin", &format!("status {run} --json"));
        assert_eq!(
            [&after["state"], &after["pause"]],
            [&before["state"], &before["pause"]]
        );
    };
    for call in calls {
        refused("ben", call, &of_anna);
        refused("client", call, &of_anna);
        done(&fleet, "anna", &format!("{call} {of_anna}"));

        // A shared credential keeps its one right.
        refused("anna", call, &of_client);
        let who = if call == "retry" {
            "client"
        } else {
            refused("client", call, &of_client);
            "admin"
        };
        done(&fleet, who, &format!("{call} {of_client}"));
    }
    assert_eq!(data(&fleet, "admin", "runs list --json")["runs"], json!([]));
    for call in [
        "priority last 1".to_owned(),
        format!("{SUBMIT} --new --priority 1"),
    ] {
        submit(&fleet, "anna");
        let ran = ask(&fleet, "anna", &call);
        assert!(
            ran.code == Some(1) && ran.stderr.contains("admins"),
            "{}",
            ran.stderr
        );
    }
}

#[test]
fn reused_name_gains_runs_only_on_request() {
    let fleet = lab();
    let run = submit(&fleet, "anna");
    let renew = |flags: &str| {
        assert_code(
            &credential(&fleet, &format!("new --role client --name anna{flags}")),
            0,
        );
        wait_until("the credential is valid", || {
            ask(&fleet, "anna", "status").code == Some(0)
        });
    };
    submit(&fleet, "ben");
    let revoked = credential(&fleet, "revoke anna");
    assert_code(&revoked, 0);
    let named = Vec::from_iter(revoked.stderr.lines().filter(|line| line.contains("is still")));
    assert_eq!(
        named,
        [format!("warning: run {} of `anna` is still active", &run[..8])]
    );
    renew("");
    assert_code(&ask(&fleet, "anna", &format!("retry {run}")), 1);
    assert_code(&credential(&fleet, "revoke anna"), 0);

    let ran = credential(&fleet, "new --role client --name anna --personal");
    assert!(
        ran.code == Some(1) && ran.stderr.contains("`--take-over`"),
        "{}",
        ran.stderr
    );
    renew(" --personal --take-over");
    done(&fleet, "anna", &format!("cancel {run}"));
    assert_code(&credential(&fleet, "new --role worker --name w --personal"), 2);
}

#[test]
fn experiments_of_different_owners_have_separate_budgets() {
    let mut fleet = lab();
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(0)\n```"));
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen,eval", "--slots", "1", "--endpoint", &endpoint],
        &[KEY],
    );
    write_sums(&fleet.place, 1);
    // The first call uses up the budget.
    let experiment = |who: &str, models: &str, flags: &str| {
        let file =
            format!("model = [{models}]\nproblems = 'sums.jsonl'\nmethod = 'direct'\nbudget-tokens = 1");
        fs::write(fleet.place.path().join("experiment.toml"), file).unwrap();
        let ran = ask(
            &fleet,
            who,
            &format!("submit --config experiment.toml --wait{flags}"),
        );
        let joins = ran.stderr.contains("joins the budget") && ran.stderr.contains("`--name NAME`");
        (ran.code.unwrap(), server.calls_n(), joins)
    };
    assert_eq!(experiment("anna", "'a'", ""), (0, 1, false));
    assert_eq!(experiment("ben", "'a'", ""), (0, 2, false));
    assert_eq!(experiment("client", "'a'", ""), (0, 3, false));
    assert_eq!(experiment("client", "'a'", ""), (0, 3, false));
    // A second person with the shared credential.
    assert_eq!(experiment("client", "'b'", ""), (3, 3, true));
    assert_eq!(experiment("client", "'b'", " --name second"), (0, 4, false));
    // An admin continues the shared experiment within its budget, and pays for nothing twice.
    assert_eq!(experiment("admin", "'a', 'b', 'c'", ""), (3, 4, true));
    assert_eq!(
        experiment("admin", "'a', 'b', 'c'", " --budget-tokens 99999"),
        (0, 6, false)
    );
    // A personal credential raises its own budget.
    assert_eq!(experiment("anna", "'a', 'b'", ""), (3, 6, true));
    assert_eq!(
        experiment("anna", "'a', 'b'", " --budget-tokens 99999"),
        (0, 7, false)
    );

    let usage = data(&fleet, "admin", "runs usage --json");
    let usage = usage.as_array().unwrap();
    let calls = Vec::from_iter(
        usage
            .iter()
            .map(|sum| json!([sum["owner"]["name"], sum["calls_n"]])),
    );
    assert_eq!(
        json!(calls),
        json!([["admin", 1], ["anna", 2], ["ben", 1], ["client", 3]])
    );
    let one_call = usage[2]["tokens"].as_u64().unwrap();
    assert!(one_call > 0 && usage[3]["tokens"] == 3 * one_call, "{usage:?}");
}

#[test]
fn user_names_label_runs_without_credentials() {
    let fleet = Fleet::start();
    let hostile = "be\x1b[2J\nn";
    let [of_anna, of_ben] = ["anna", hostile].map(|who| submit(&fleet, who));
    assert_ne!(of_anna, of_ben);
    assert_eq!(
        listed(&fleet, hostile, "status --mine --json", "run"),
        [of_ben.as_str()]
    );
    fleet.wait_for_output(", owner be [2J n (unverified user name)", 1);
    done(&fleet, "anna", &format!("cancel {of_ben}"));
}

#[test]
fn admin_controls_an_experiment_from_before_the_credentials() {
    let mut fleet = Fleet::start();
    let submit = "coordinator submit --model reference --limit 1 --name old";
    let without_name = format!("env -u USER -u LOGNAME {submit} --coordinator {}", fleet.url);
    assert_code(&fleet.place.shell(&without_name), 0);

    fleet.kill_coordinator();
    fleet.restart_with(&["--secure"]);
    assert_code(&fleet.client(&["pause", "old"]), 0);
    assert_code(&fleet.client(&["cancel", "last"]), 0);
}
