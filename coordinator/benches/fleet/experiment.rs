//! Compares the time of a whole experiment with the least time that its calls need. Their lengths are log-normal, so each
//! run ends with a few slow ones.

use std::f64::consts::TAU;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, wait_until};

use crate::{problems, scaled};

/// Each model has one run, which makes one call for each problem.
const MODELS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const PROBLEMS: usize = 50;
const MEDIAN_CALL: Duration = Duration::from_secs(2);
/// The standard deviation of the logarithm of a call's length.
const SIGMA: f64 = 0.8;
const SEEDS: [u64; 5] = [1, 2, 3, 4, 5];

/// How the experiment is carried out.
enum Way {
    /// With `run` and these further flags.
    Run(&'static [&'static str]),
    Submit,
}

/// Prints the time over the bound for each number of slots and each way.
pub(crate) fn measure() {
    let ways = [
        ("run", Way::Run(&[])),
        ("submit", Way::Submit),
        ("run --staged", Way::Run(&["--staged"])),
    ];

    for slots in [50, 16] {
        for (name, way) in &ways {
            let mut ratios = SEEDS.map(|seed| time_over_bound(way, slots, seed));
            ratios.sort_by(f64::total_cmp);

            let [least, _, median, _, most] = ratios;
            println!(
                "experiment: `{name}` with {slots} slots takes {median:.2} times the bound, in the median of five seeds \
                 ({least:.2} to {most:.2})"
            );
        }
    }
}

/// The bound is the calls' total time divided by the slots, or the longest call if that is more.
fn time_over_bound(way: &Way, slots: u32, seed: u64) -> f64 {
    let mut rng = SeededRng::new(seed);
    let call_count = MODELS.len() * scaled(PROBLEMS);
    let lengths: Vec<Duration> = (0..call_count).map(|_| call_length(&mut rng)).collect();
    let total: Duration = lengths.iter().sum();
    let bound = lengths.iter().copied().fold(total / slots, Duration::max);

    let server = start_model(lengths);
    let took = match way {
        Way::Run(flags) => time_run(flags, &server, slots),
        Way::Submit => time_submit(&server, slots),
    };

    assert_eq!(server.calls_n(), call_count);
    took.div_duration_f64(bound)
}

/// Draws a length with the Box-Muller transform.
fn call_length(rng: &mut SeededRng) -> Duration {
    let mut uniform = || rng.number().max(1) as f64 / u64::MAX as f64;
    let normal = (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos();
    MEDIAN_CALL.mul_f64((SIGMA * normal).exp())
}

/// The calls get the `lengths` in the order of their arrival, so every way meets the slow ones equally late.
fn start_model(lengths: Vec<Duration>) -> ModelServer {
    let next = AtomicUsize::new(0);
    let server = ModelServer::start(move |request| ScriptedResponse::Slow {
        reply: Reply::text(format!("```python\nprint(input())  # {}\n```", request.number)),
        comments: 0,
        pause: lengths[next.fetch_add(1, Ordering::Relaxed)],
    });
    server.set_models(&MODELS);
    server
}

fn time_run(flags: &[&str], server: &ModelServer, slots: u32) -> Duration {
    let place = TestDir::new();
    write_experiment(&place);

    let mut command = place.command(&coordinator());
    command.args([
        "run",
        "--config=six.toml",
        "--base-url",
        &server.url(),
        "--workers",
        &slots.to_string(),
    ]);
    timed(|| ProcessOutput::of(command.args(flags).output().unwrap()))
}

fn time_submit(server: &ModelServer, slots: u32) -> Duration {
    let mut fleet = Fleet::start();
    write_experiment(&fleet.place);

    let endpoint = format!("lab={}", server.url());
    let generating = fleet.join(
        &[
            "--role=gen",
            "--slots",
            &slots.to_string(),
            "--endpoint",
            &endpoint,
        ],
        &[],
    );
    let judging = fleet.join(&["--role=eval"], &[]);
    for worker in [generating, judging] {
        wait_until("the worker has joined", || {
            fleet.worker_output(worker).contains("joined")
        });
    }

    timed(|| fleet.client(&["submit", "--config=six.toml", "--wait"]))
}

fn write_experiment(place: &TestDir) {
    let problems = problems::write(place.path(), scaled(PROBLEMS));
    let text = format!(
        "model = {MODELS:?}\nmethod = 'direct'\nproblems = {:?}\n",
        problems.file_name().unwrap()
    );
    std::fs::write(place.path().join("six.toml"), text).unwrap();
}

fn timed(command: impl FnOnce() -> ProcessOutput) -> Duration {
    let started = Instant::now();
    let output = command();
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    started.elapsed()
}
