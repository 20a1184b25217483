//! Tests that large transfers finish through a slow tunnel, in which a ping waits behind them.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::proxy::{Network, Proxy};
use roundhouse_tests::{ProcessOutput, coordinator};
use serde_json::json;

use super::{assert_code, run_dir, write_sums};

/// More than HTTP/2 sends ahead (2 MiB), plus what the tunnel carries in the ten seconds after which an unanswered ping ends
/// an idle connection.
const LARGE_BYTES: usize = 3_200_000;

#[test]
fn upload_finishes_through_slow_tunnel() {
    let fleet = Fleet::start();
    // Short tests are sent in one request, which cannot be resumed.
    let test = |number: usize| json!({"input": number.to_string().repeat(LARGE_BYTES / 40), "output": "0"});
    let tests: Vec<_> = (10..30).map(test).collect();
    let problem = json!({"name": "long", "description": "Print 0.", "all_test_cases": tests});
    fs::write(fleet.place.path().join("long.jsonl"), problem.to_string()).unwrap();

    let submitted = through_tunnel(&fleet, &["submit", "--problems=long.jsonl", "--model=some-model"]);

    assert_code(&submitted, 0);
    assert_eq!(fleet.runs().len(), 1);
}

fn through_tunnel(fleet: &Fleet, args: &[&str]) -> ProcessOutput {
    let tunnel = Proxy::in_front_of(fleet.address().trim_start_matches("http://").parse().unwrap());
    tunnel.set(Network::Slow);

    let mut command = fleet.place.command(&coordinator());
    command
        .args(args)
        .arg(format!("--coordinator=http://{}", tunnel.address()));
    ProcessOutput::of(command.output().unwrap())
}

mod sweeps {
    use super::*;

    #[test]
    fn download_finishes_through_slow_tunnel() {
        let fleet = Fleet::start();
        let problems = write_sums(&fleet.place, 1);
        let submit = [
            "submit",
            "--problems",
            problems.to_str().unwrap(),
            "--model=reference",
        ];
        assert_code(&fleet.client(&submit), 0);
        let original = run_dir(&fleet);
        fs::write(original.join("large.txt"), vec![b'x'; LARGE_BYTES]).unwrap();

        let fetched = through_tunnel(&fleet, &["fetch", "last", "--output-dir=copies"]);

        assert_code(&fetched, 0);
        let copy = fleet.place.path().join(fetched.stdout.trim_end());
        assert_eq!(fs::read(copy.join("large.txt")).unwrap().len(), LARGE_BYTES);
    }
}
