//! Tests of the rules that only a protocol applies, and of the runs that began before it had them.

use super::*;

const SUBMIT_FLAGS: &str = "--benchmark apps --problems apps.jsonl --temperature none";
/// These flags give the settings of an APPS run in earlier releases.
const EARLIER_FLAGS: &str = "--time-limit 10s --comparator code-contests";

/// Creates a test directory with one problem each of APPS, HumanEval+ and MultiPL-E.
fn place() -> TestDir {
    let place = TestDir::new();
    let tests = json!({"inputs": ["\n"], "outputs": ["Yes\n"]}).to_string();
    let apps = json!({"id": 0, "question": "Print Yes.", "input_output": tests});
    let function = json!({
        "task_id": "HumanEval/0", "prompt": "\nimport math\n\n\ndef root(x):\n    \"\"\"Root.\"\"\"\n", "entry_point": "root",
        "canonical_solution": "    return math.isqrt(x)\n", "base_input": [[4]], "plus_input": [[9]],
        "test": "def check(candidate):\n    assert candidate(4) == 2\n",
    });
    let shell = json!({
        "name": "HumanEval_0_two", "language": "sh", "prompt": "#!/bin/bash\ntwo() {\n", "stop_tokens": ["\n}"],
        "tests": "}\n[[ $(two) = 2 ]]\n",
    });
    for (name, row) in [("apps", apps), ("function", function), ("shell", shell)] {
        write(&place, &format!("{name}.jsonl"), &format!("{row}\n"));
    }
    place
}

fn shouting() -> ModelServer {
    ModelServer::start(|_| ScriptedResponse::text("```python\nprint('YES')\n```"))
}

#[test]
fn chat_answer_to_humaneval_plus_is_judged_alone() {
    let place = place();
    let answer = "```python\ndef root(x):\n    return math.isqrt(x)\n```";
    let server = ModelServer::start(move |_| ScriptedResponse::text(answer));
    for (flags, passed) in [
        ("--method direct", 1),
        ("--benchmark humaneval+ --extraction definitions", 1),
        ("--benchmark humaneval+ --method chain-of-thought", 1),
        ("--benchmark humaneval+ --record calls.jsonl", 0),
    ] {
        run(&place, &server, &format!("--problems function.jsonl {flags}"));
        assert_eq!(summary(&place)["passed"], passed, "{flags}");
    }
    run_coordinator(
        &place,
        0,
        "run --problems function.jsonl --model recorded:calls.jsonl",
    );
    assert_eq!(summary(&place)["passed"], 0);
}

#[test]
fn base_prompt_is_stripped_as_in_the_harness() {
    let place = place();
    let server = ModelServer::start(|_| ScriptedResponse::text("\n    echo 2\n}"));
    let prompt_with = |flags: &str| {
        run(
            &place,
            &server,
            &format!("--problems shell.jsonl --api completions --samples 1 {flags}"),
        );
        assert_eq!(summary(&place)["passed"], 1);
        server.requests().pop().unwrap().prompt().to_owned()
    };
    let trimming = || {
        Vec::from_iter(
            departures(&place)
                .into_iter()
                .filter(|one| one.starts_with("trim")),
        )
    };
    assert_eq!(prompt_with(""), "#!/bin/bash\ntwo() {\n");
    assert_eq!(
        prompt_with("--benchmark multipl-e:humaneval-sh"),
        "#!/bin/bash\ntwo() {"
    );
    assert_eq!(trimming(), [""; 0]);
    prompt_with("--benchmark multipl-e:humaneval-sh --no-trim-prompt");
    assert_eq!(trimming(), ["trim-prompt false true"]);
    let command = run_coordinator(&place, 0, &format!("reproduce {}", run_dir(&place)));
    assert_contains(&command.stdout, " --no-trim-prompt");
}

#[test]
fn experiment_finds_the_directories_of_the_last_release() {
    let place = place();
    let file = "model = 'm'\nsamples = 2\nbenchmark = [{ name = 'apps', problems = 'apps.jsonl' }, \
                { name = 'humaneval+', problems = 'function.jsonl' }, \
                { name = 'multipl-e:humaneval-sh', problems = 'shell.jsonl', api = 'completions' }]";
    // These keys give the settings of release 165e0f1, except that it had no neutral sampling.
    let earlier = file
        .replace(
            "'apps',",
            "'apps', time-limit = '10s', comparator = 'code-contests',",
        )
        .replace("'humaneval+',", "'humaneval+', extraction = 'definitions',")
        .replace("'completions'", "'completions', no-trim-prompt = true");
    write(&place, "paper.toml", &earlier);
    let server = shouting();
    run_coordinator(
        &place,
        0,
        &format!(
            "run --config paper.toml --generate-only --base-url {}",
            server.url()
        ),
    );
    let dir = place.path().join("baseline_outputs/paper");
    let names = roundhouse_tests::entries(&dir);
    assert_eq!(names.len(), 3);
    for name in &names {
        let state = dir.join(name).join(".state");
        let path_of = |digest: roundhouse_proto::Digest| digest.path_in(&state.join("blobs"));
        let submitted = fs::read_to_string(state.join("submitted")).unwrap();
        let spec = fs::read_to_string(path_of(submitted.trim().parse().unwrap())).unwrap();
        let spec = spec.replace(",\"neutral_sampling\":true", "");
        let digest = roundhouse_proto::Digest::compute(spec.as_bytes());
        fs::write(path_of(digest), spec).unwrap();
        fs::write(state.join("submitted"), digest.to_string()).unwrap();
    }
    write(&place, "paper.toml", file);
    let ran = run_coordinator(
        &place,
        0,
        "run --config paper.toml --dry-run --base-url http://127.0.0.1:9/v1",
    );
    let changes = [
        "comparator=code-contests (now float:abs=5e-4,rel=1e-9), time-limit=10s (now 4s)",
        "extraction=definitions (now standalone)",
        "trim-prompt=false (now true)",
    ];
    for (name, changes) in names.iter().zip(changes) {
        assert_contains(
            &ran.stderr,
            &format!("  - {name}: neutral-sampling=false (now true), {changes}\n"),
        );
    }
}

#[test]
fn run_under_the_earlier_protocol_is_not_paid_again() {
    let (place, server) = (place(), shouting());
    write(&place, "paper.toml", "model = 'm'");
    let mut fleet = Fleet::start();
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--slots",
            "1",
            "--endpoint",
            &format!("lab={}", server.url()),
        ],
        &[],
    );
    let local = format!("run --config paper.toml --base-url {}", server.url());
    for (calls, command) in (1..).zip([
        &local,
        "submit --config paper.toml --wait",
        "submit --model m --wait",
    ]) {
        let stderr_of = |flags: &str| {
            let words = format!("{command} {SUBMIT_FLAGS} {flags}");
            let words = Vec::from_iter(words.split_whitespace());
            let ran = match words[0] {
                "run" => place.coordinator(&words),
                _ => fleet.client_in(place.path(), &words),
            };
            assert_eq!((ran.code, server.calls_n()), (Some(0), calls), "{ran:#?}");
            ran.stderr
        };
        assert!(!stderr_of(EARLIER_FLAGS).contains("has changed"));
        assert_contains(&stderr_of(""), "time-limit=10s (now 4s)\nhint: to measure again");
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn time_limit_of_a_protocol_needs_the_benchmark_flag() {
        let (place, server) = (place(), shouting());
        for (flags, passed, time_limit) in [
            ("--method direct --comparator code-contests", 1, "10s"),
            ("--method direct", 0, "10s"),
            ("--benchmark apps", 0, "4s"),
        ] {
            run(&place, &server, &format!("--problems apps.jsonl {flags}"));
            let summary = summary(&place);
            assert_eq!(
                json!([summary["passed"], summary["provenance"]["time_limit"]]),
                json!([passed, time_limit])
            );
        }
        run(&place, &server, &format!("{SUBMIT_FLAGS} {EARLIER_FLAGS}"));
        assert!(departures(&place).contains(&"time-limit 10s 4s".to_owned()));
    }
}
