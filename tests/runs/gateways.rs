//! Tests the headers of `OPENAI_CUSTOM_HEADERS` and `ANTHROPIC_CUSTOM_HEADERS`: where they go, and where they do not.

use std::fs;

use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, json, printed_command};

const OPENAI: &str = "OPENAI_CUSTOM_HEADERS";
const ANTHROPIC: &str = "ANTHROPIC_CUSTOM_HEADERS";
const KEY: (&str, &str) = ("OPENAI_API_KEY", "made-up-key");

const SECRET: &str = "made-up-7f3a9c51e2";
const HEADERS: &str = "X-Team: evaluation\r\nX-Debug: 1\n\nX-Gateway-Key: made-up-7f3a9c51e2\n";
/// This program, and the name of the model that writes it, contain the ordinary values of [`HEADERS`].
const PROGRAM: &str = "evaluation = int(input()) + 1\nprint(evaluation)";
const SNAPSHOT: &str = "m-evaluation-1";

fn gateway_key(request: &Request) -> Option<&str> {
    request.headers.get("x-gateway-key").map(String::as_str)
}

/// Starts a server that needs [`SECRET`] and no key, and that repeats a wrong value in its refusal.
fn start_gateway() -> ModelServer {
    ModelServer::start(|request| match gateway_key(request) {
        Some(SECRET) => {
            let mut reply = Reply::text(format!("```python\n{PROGRAM}\n```"));
            reply.snapshot = Some(SNAPSHOT);
            ScriptedResponse::Reply(reply)
        }
        other => ScriptedResponse::refusal(401, "", &format!("no entry for {}", other.unwrap_or("you"))),
    })
}

/// Asserts that the only run has the model's program and name as they were sent.
#[track_caller]
fn assert_solved(place: &TestDir) {
    let summary = json(&place.run_dir().join("summary.json"));
    assert_eq!(summary["summary"]["passed"], 1);
    assert_has(&summary.to_string(), SNAPSHOT);

    let programs = place.shell("find baseline_outputs -name '*.py' -exec cat {} +");
    assert_has(&programs.stdout, PROGRAM);
}

#[track_caller]
fn assert_not_stored(place: &TestDir, value: &str) {
    let found = place.shell(&format!("grep -rla {value} ."));
    assert_eq!(found.stdout, "");
}

/// One problem and a gateway.
struct Office {
    place: TestDir,
    gateway: ModelServer,
}

impl Office {
    /// The gateway lists `models` for everyone. The check before a run calls only a model that is not listed.
    fn new(models: &[&str]) -> Self {
        let place = TestDir::new();
        write_sums(&place, 1);
        let gateway = start_gateway();
        gateway.set_models(models);
        Self { place, gateway }
    }

    /// Starts a new run, and returns its output. `URL` stands for the gateway's address.
    #[track_caller]
    fn run(&self, flags: &str, environment: &[(&str, &str)], code: i32) -> String {
        let line = format!("coordinator run --problems sums.jsonl --model m {flags}");
        let method = if flags.contains("--method") {
            ""
        } else {
            " --method direct"
        };
        self.command(&(line + method), environment, code)
    }

    #[track_caller]
    fn command(&self, line: &str, environment: &[(&str, &str)], code: i32) -> String {
        let line = line.replace("URL", &self.gateway.url());
        let mut command = self.place.command(&coordinator());
        command.args(line.split_whitespace().skip(1));
        command.envs(environment.iter().copied());

        let ran = ProcessOutput::of(command.output().unwrap());
        assert_eq!(ran.code, Some(code), "{line}\n{}", ran.stderr);
        ran.stdout + &ran.stderr
    }

    fn has_received_headers(&self) -> bool {
        let requests = self.gateway.requests();
        requests.iter().any(|request| gateway_key(request).is_some())
    }
}

#[test]
fn cached_answers_depend_on_the_headers() {
    let office = Office::new(&["m"]);
    let calls_after = |provider: &str, flags: &str| {
        let headers = format!("{HEADERS}X-Provider: {provider}");
        let flags = format!("--base-url URL --answers cache {flags}");
        office.run(&flags, &[(OPENAI, &headers)], 0);
        office.gateway.calls_n()
    };

    assert_eq!(calls_after("first", ""), 1);
    assert_eq!(calls_after("second", ""), 2);
    assert_eq!(calls_after("first", ""), 2);

    assert_eq!(calls_after("first", "--answers-id same"), 3);
    assert_eq!(calls_after("second", "--answers-id same"), 3);
}

#[test]
fn run_sends_headers_and_stores_none() {
    let anthropic_key = ("ANTHROPIC_API_KEY", KEY.1);

    for (flags, environment) in [
        ("--base-url URL", vec![KEY, (OPENAI, HEADERS)]),
        ("--base-url URL --api responses", vec![(OPENAI, HEADERS)]),
        (
            "--endpoint openai/1=URL --api-key-file openai=key",
            vec![(OPENAI, HEADERS)],
        ),
        (
            "--base-url URL --api messages",
            vec![anthropic_key, (ANTHROPIC, HEADERS)],
        ),
    ] {
        let office = Office::new(&["other"]);
        fs::write(office.place.path().join("key"), KEY.1).unwrap();

        let output = office.run(
            flags,
            &[environment, vec![("ROUNDHOUSE_LOG", "debug")]].concat(),
            0,
        );

        assert_solved(&office.place);
        assert!(!output.contains(SECRET), "{output}");
        assert_not_stored(&office.place, SECRET);
    }
}

#[test]
fn fleet_sends_headers_and_stores_none() {
    let mut fleet = Fleet::start();
    let problems = write_sums(&fleet.place, 1).display().to_string();
    let gateway = start_gateway();
    let url = gateway.url();
    let generation = ["--role", "gen", "--slots", "1"];
    let address = ("OPENAI_BASE_URL", url.as_str());
    let submit = [
        "submit",
        "--problems",
        &problems,
        "--model",
        "m",
        "--method",
        "direct",
        "--wait",
    ];

    fleet.join(&["--role", "eval", "--slots", "1"], &[]);
    fleet.join(
        &generation,
        &[address, KEY, (OPENAI, "X-Gateway-Key: made-up-expired")],
    );
    let paused = fleet.client(&submit);
    assert_eq!(paused.code, Some(3), "{}", paused.stderr);
    assert_has(&paused.stderr, "no entry for ***");
    assert_has(&paused.stderr, OPENAI);

    fleet.join(&generation, &[address, KEY, (OPENAI, HEADERS)]);
    roundhouse_tests::wait_until("the run is complete", || fleet.runs()[0]["state"] == "complete");
    let finished = fleet.client(&submit);
    assert_eq!(finished.code, Some(0), "{}", finished.stderr);

    assert_solved(&fleet.place);
    assert_not_stored(&fleet.place, "made-up-");
}

#[test]
fn headers_go_only_where_the_key_would() {
    for (flags, variable, why) in [
        (
            "--endpoint lab=URL",
            OPENAI,
            "only for an endpoint named `openai`",
        ),
        (
            "--endpoint deepseek=URL",
            OPENAI,
            "only for an endpoint named `openai`",
        ),
        (
            "--base-url URL",
            ANTHROPIC,
            "only for an endpoint named `anthropic`",
        ),
        (
            "--base-url URL --api-key-file key",
            OPENAI,
            "a key file replaces `OPENAI_API_KEY`",
        ),
    ] {
        let office = Office::new(&["m"]);
        fs::write(office.place.path().join("key"), "another-key").unwrap();

        let output = office.run(flags, &[KEY, (variable, HEADERS)], 3);

        assert_eq!(output.matches(why).count(), 1, "{flags}\n{output}");
        assert!(!office.has_received_headers(), "{flags}");
    }
}

#[test]
fn bad_line_stops_the_run_before_any_request() {
    let office = Office::new(&["other"]);
    let headers = format!("X-Team: evaluation\nX-Gateway-Key={SECRET}");

    let output = office.run("--base-url URL", &[(OPENAI, &headers)], 2);

    assert_has(&output, "`OPENAI_CUSTOM_HEADERS`: line 2 has no colon");
    assert!(!output.contains(SECRET), "{output}");
    assert_eq!(office.gateway.calls_n(), 0);
}

#[test]
fn refusal_names_the_variable_but_no_value() {
    let office = Office::new(&["other"]);

    let missing = office.run("--base-url URL", &[KEY], 2);
    assert_has(&missing, "a gateway's headers go into `OPENAI_CUSTOM_HEADERS`");

    let wrong = office.run("--base-url URL", &[(OPENAI, "X-Gateway-Key: 4711")], 2);
    assert_has(&wrong, "no entry for ***");
    assert_has(&wrong, "the headers came from `OPENAI_CUSTOM_HEADERS`");
}

#[test]
fn resumed_run_with_a_key_takes_new_headers() {
    let office = Office::new(&["m"]);
    let paused = office.run("--base-url URL", &[KEY], 3);
    assert_has(&paused, OPENAI);

    let resume = printed_command(&paused, "coordinator run --resume");
    office.command(resume, &[KEY, (OPENAI, HEADERS)], 0);

    assert_solved(&office.place);
}

#[test]
fn resumed_run_without_a_key_takes_no_new_headers() {
    let office = Office::new(&["m"]);
    office.run("--base-url URL", &[], 3);

    let resume = format!("coordinator run --resume {}", office.place.run_dir().display());
    let output = office.command(&resume, &[KEY, (OPENAI, HEADERS)], 3);

    assert_has(&output, "the run began without headers and without a key");
    assert!(!office.has_received_headers());
}

#[test]
fn resumed_run_needs_its_headers() {
    let office = Office::new(&["m"]);
    office.run("--base-url URL", &[(OPENAI, "X-Gateway-Key: expired")], 3);
    let resume = format!("coordinator run --resume {}", office.place.run_dir().display());

    let unset = office.command(&resume, &[], 2);
    assert_has(
        &unset,
        "`OPENAI_CUSTOM_HEADERS` is not set, but the run took its headers from there",
    );

    let emptied = office.command(&resume, &[(OPENAI, "")], 3);
    assert_has(&emptied, "no entry for you");

    office.command(&resume, &[(OPENAI, HEADERS)], 0);
}

#[test]
fn other_headers_find_the_same_run() {
    let office = Office::new(&["m"]);
    let flags = "--base-url URL --name trial";
    office.run(flags, &[(OPENAI, HEADERS)], 0);

    office.run(flags, &[(OPENAI, &format!("X-Gateway-Key: {SECRET}"))], 0);

    let requests = office.gateway.requests();
    let samples = requests
        .iter()
        .filter(|request| request.prompt().contains("Problem 1"));
    assert_eq!(samples.count(), 1);
}

#[test]
fn method_calls_with_headers_that_it_cannot_see() {
    let office = Office::new(&["m"]);
    let source = "import os\n\
                  def solve(problem):\n    \
                      assert not [name for name in os.environ if name.endswith('_CUSTOM_HEADERS')]\n    \
                      print('read', open('notes.txt').read())\n    \
                      return problem.ask('code')";
    fs::write(office.place.path().join("mine.py"), source).unwrap();
    let notes = office.place.path().join("notes.txt");
    fs::write(&notes, format!("{SECRET} for the evaluation")).unwrap();

    let environment = [(OPENAI, HEADERS), (ANTHROPIC, HEADERS)];
    office.run("--base-url URL --method mine.py:solve", &environment, 0);

    assert_solved(&office.place);
    let log = office
        .place
        .run_dir()
        .join("problem_001/round_0/report_iteration.txt");
    assert_has(&fs::read_to_string(log).unwrap(), "read *** for the evaluation");
    fs::remove_file(notes).unwrap();
    assert_not_stored(&office.place, SECRET);
}
