//! Tests of `submit` beside other commands that have the same name.

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{assert_has, wait_until};

use super::{assert_code, text_of, write_sums};

const FLAGS: &str = "--problems sums.jsonl --method direct --model m --name paper --lang en";

fn server() -> ModelServer {
    ModelServer::start(|_| ScriptedResponse::text("```python\nprint(int(input()) + 1)\n```"))
}

#[test]
fn commands_that_plan_at_the_same_moment_pay_once() {
    let (server, mut fleet) = (server(), Fleet::start());
    write_sums(&fleet.place, 3);

    // A comparison lists the stored runs, and then waits for a worker to check its model.
    let clients = ["2", "3"].map(|limit| {
        let line = format!("submit --wait {FLAGS} --against-sampling --baseline-samples 2 --limit {limit}");
        let client = fleet.spawn_client(limit, &Vec::from_iter(line.split(' ')));
        wait_until("the command has listed the runs", || {
            text_of(&fleet, &format!("{limit}.err")).contains("waits for a generation worker")
        });
        client
    });
    assert_eq!(fleet.runs().len(), 0);

    fleet.join(
        &["--role=gen,eval", &format!("--endpoint=lab={}", server.url())],
        &[],
    );
    for mut client in clients {
        let status = client.wait().unwrap();
        assert!(
            status.success(),
            "{}{}",
            text_of(&fleet, "2.err"),
            text_of(&fleet, "3.err")
        );
    }

    let requests = server.requests();
    let paid = requests
        .iter()
        .filter(|request| request.prompt().contains("Read one number"));
    // The sample of `direct` is also the first of its baseline.
    assert_eq!(paid.count(), 3 * 2);
}

#[test]
fn submit_says_that_it_cannot_use_local_runs() {
    let (server, fleet) = (server(), Fleet::start());
    write_sums(&fleet.place, 1);
    let estimate = || {
        let line = format!("submit --dry-run {FLAGS}");
        fleet.client(&Vec::from_iter(line.split(' '))).stderr
    };
    assert!(!estimate().contains("local run"));

    let line = format!("run {FLAGS} --base-url {}", server.url());
    assert_code(&fleet.place.coordinator(&Vec::from_iter(line.split(' '))), 0);
    assert_has(
        &estimate(),
        "cannot reuse the 1 local run in `baseline_outputs/paper`",
    );
}
