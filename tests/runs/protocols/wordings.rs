//! Tests of `--wording`: with an invented file of sentences, and with EvalPlus's own package.

use std::path::PathBuf;

use roundhouse_proto::Digest;
use roundhouse_tests::hub::MockHub;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{assert_has, coordinator, workspace};

use super::*;

/// The published file. Its first sentence would be 49 if it were read as a template.
const SOURCE: &str = "ASK = 'Solve {{ 7 * 7 }} 题:'\nEXAMPLE = \"one\\ntwo\"\nBEGIN = 'Sure'\n";
const ASK: &str = "Solve {{ 7 * 7 }} 题:";
const BENCHMARK: &str = r#"
wordings = "wordings.toml"
variants.all = { default = true, files = ["p.jsonl"] }
fields = { id = "id", statement = "text", starter_code = "starter", function = "name" }
tests = [{ code = "test" }]

[protocol]
own_wording = true
system = "Ours."
prompt = "Our words: {{ statement }}"
prefill = { text = "Our beginning" }
"#;
const WORDINGS: &str = r#"
[wordings.official]
language = "python"
prompt = "{{ pieces.ask }} {{ question }}|{{ starter_code }}|{{ prefilled }}"
prefill = "{{ pieces.begin }}:"
base = "{{ pieces.example }} {{ question }}"

[wordings.other]
prompt = "{{ question }} {{ pieces.ask }}"
"#;
const OFFICIAL_PROMPT: &str = "Solve {{ 7 * 7 }} 题: Return 2.\r\n|def f():\n    |False";
const SOLUTION: &str = "```python\ndef f():\n    return 2\n```";

/// A benchmark `own` whose wordings are served on loopback, and a model that solves its only problem.
struct WordedBenchmark {
    place: TestDir,
    hub: MockHub,
    server: ModelServer,
}

impl WordedBenchmark {
    fn new() -> Self {
        let hub = MockHub::start();
        hub.put("them/harness", "prompts.py", SOURCE);
        let url = hub.url_elsewhere("them/harness", "prompts.py");

        let sha256 = Digest::compute(SOURCE.as_bytes());
        let file = format!(
            "files.f = {{ url = '{url}', sha256 = '{sha256}', bytes = {} }}\n",
            SOURCE.len()
        );
        let pieces = [
            piece("ask", ASK, "plain"),
            piece("example", r#""one\ntwo""#, "json"),
            piece("begin", "Sure", "plain"),
        ];

        let place = TestDir::new();
        let row = json!({"id": "a", "text": "Return 2.\r\n", "starter": "def f():\n    ", "name": "f", "test": "assert f() == 2"});
        write(&place, "own/p.jsonl", &row.to_string());
        write(&place, "own/benchmark.toml", BENCHMARK);
        write(
            &place,
            "own/wordings.toml",
            &[&file, &pieces.concat(), WORDINGS].concat(),
        );

        let server = ModelServer::start(|_| ScriptedResponse::text(SOLUTION));
        server.set_models_owned_by("vllm", &["m"]);
        Self { place, hub, server }
    }

    /// Puts the file into the cache. All other commands are offline.
    fn fetched() -> Self {
        let benchmark = Self::new();
        let mut fetch = benchmark.place.command(&coordinator());
        fetch.args(["dataset", "fetch", "own", "--wording", "official"]);
        let fetched = ProcessOutput::of(fetch.env_remove("HF_HUB_OFFLINE").output().unwrap());

        assert_eq!(fetched.code, Some(0), "{fetched:#?}");
        assert_eq!(benchmark.hub.take_downloads().len(), 1);
        benchmark
    }

    #[track_caller]
    fn run(&self, code: i32, flags: &str) -> ProcessOutput {
        let url = self.server.url();
        let command = format!("run --benchmark own --model m --base-url {url} --lang en {flags}");
        run_coordinator(&self.place, code, &command)
    }

    fn last_messages(&self) -> Vec<String> {
        let request = self.server.requests().pop().unwrap();
        let messages = request.messages().into_iter();
        messages.map(|(role, text)| format!("{role}: {text}")).collect()
    }

    fn wording_departure(&self) -> Option<String> {
        let mut all = departures(&self.place).into_iter();
        all.find(|departure| departure.starts_with("wording"))
    }

    fn remove_cache(&self) {
        fs::remove_dir_all(self.place.path().join("hf")).unwrap();
    }
}

fn piece(name: &str, text: &str, encoding: &str) -> String {
    let offset = SOURCE.find(text).unwrap();
    let sha256 = Digest::compute(text.as_bytes());
    format!(
        "pieces.{name} = {{ file = 'f', offset = {offset}, length = {}, sha256 = '{sha256}', encoding = '{encoding}' }}\n",
        text.len()
    )
}

#[test]
fn wording_replaces_our_words_and_their_departure() {
    let benchmark = WordedBenchmark::fetched();

    let ours = benchmark.run(0, "");
    assert_has(
        &ours.stderr,
        "but not its wording (add --wording official for that)",
    );

    benchmark.run(0, "--wording official --record calls.jsonl");
    assert_eq!(benchmark.last_messages(), [format!("user: {OFFICIAL_PROMPT}")]);
    assert_eq!(benchmark.wording_departure(), None);
    assert_eq!(summary(&benchmark.place)["passed"], 1);

    let reproduce = format!("reproduce {}", run_dir(&benchmark.place));
    let reproduced = run_coordinator(&benchmark.place, 0, &reproduce);
    assert_has(&reproduced.stdout, " --wording official");
    assert!(!reproduced.stderr.contains("warning"), "{reproduced:#?}");

    let replay = "run --benchmark own --model recorded:calls.jsonl";
    assert_has(
        &run_coordinator(&benchmark.place, 2, replay).stderr,
        "add `--wording official`",
    );
    run_coordinator(&benchmark.place, 0, &format!("{replay} --wording official"));

    let shown = run_coordinator(
        &benchmark.place,
        0,
        "dataset show own --prompt --wording official --json",
    );
    let shown: Value = serde_json::from_str(&shown.stdout).unwrap();
    assert_eq!(shown, json!([{"role": "user", "content": OFFICIAL_PROMPT}]));
}

#[test]
fn altered_statements_keep_their_departure() {
    let benchmark = WordedBenchmark::fetched();
    let altered = BENCHMARK.replace("fields = {", "fields = { altered = true,");
    write(&benchmark.place, "own/benchmark.toml", &altered);

    for flags in ["", "--api completions"] {
        let planned = benchmark.run(0, &format!("--wording official --dry-run {flags}"));
        assert_has(&planned.stderr, "wording: altered statements");
    }
}

#[test]
fn unusable_wording_stops_before_any_call() {
    let benchmark = WordedBenchmark::new();

    for (flags, reason) in [
        ("--wording offical", "its wordings are `official`, `other`"),
        ("--wording official --language cpp", "another language than `cpp`"),
        (
            "--wording other --api completions",
            "has no prompt for base models",
        ),
    ] {
        assert_has(&benchmark.run(2, flags).stderr, reason);
    }

    // The method does not need the wording, but it would have been paid for when its baseline fails.
    let missing = benchmark.run(1, "--wording official --method self-repair --against-sampling");
    assert_eq!(benchmark.server.requests().len(), 0);

    let hint = missing
        .stderr
        .lines()
        .find(|line| line.contains("put an exact copy of http://"));
    let path = hint.expect(&missing.stderr).rsplit('`').nth(1).unwrap();
    write(&benchmark.place, path, &SOURCE.replace("Sure", "Fine"));
    benchmark.run(1, "--wording official");

    write(&benchmark.place, path, SOURCE);
    benchmark.run(0, "--wording official");
}

#[test]
fn baseline_has_the_wording() {
    let benchmark = WordedBenchmark::fetched();
    let row = json!({"id": "a", "text": "Print 2.", "in": "", "out": "2"});
    let manifest = BENCHMARK
        .replace(r#", starter_code = "starter", function = "name""#, "")
        .replace(
            r#"{ code = "test" }"#,
            r#"{ input = "in", output = "out", tier = "public" }"#,
        );
    write(&benchmark.place, "own/p.jsonl", &row.to_string());
    write(&benchmark.place, "own/benchmark.toml", &manifest);

    let flags = "--wording official --method chain-of-thought --against-sampling --baseline-samples 2";
    let ran = benchmark.run(0, flags);

    let requests = benchmark.server.requests();
    let worded = requests
        .iter()
        .filter(|request| request.prompt().starts_with(ASK));
    assert_eq!(worded.count(), 2);
    assert!(!ran.stderr.contains("has no effect"), "{ran:#?}");
}

#[test]
fn resumed_run_and_workers_need_no_file() {
    let benchmark = WordedBenchmark::fetched();

    let mut fleet = Fleet::start();
    let mut submit = benchmark.place.command(&coordinator());
    submit.args([
        "submit",
        "--benchmark=own",
        "--model=m",
        "--wording=official",
        "--coordinator",
    ]);
    let submitted = ProcessOutput::of(
        submit
            .arg(format!("http://{}", fleet.address()))
            .output()
            .unwrap(),
    );
    assert_eq!(submitted.code, Some(0), "{submitted:#?}");

    benchmark.run(3, "--wording official --samples 2 --sequential --budget-tokens 1");
    let stopped = benchmark.place.run_dir();
    benchmark.remove_cache();

    let resume = format!("run --resume {} --budget-tokens 100000", stopped.display());
    run_coordinator(&benchmark.place, 0, &resume);
    fleet.join(
        &[
            "--role=gen",
            &format!("--endpoint=local={}", benchmark.server.url()),
        ],
        &[],
    );

    roundhouse_tests::wait_until("the worker has asked", || {
        let requests = benchmark.server.requests();
        requests
            .iter()
            .filter(|request| request.prompt() == OFFICIAL_PROMPT)
            .count()
            == 3
    });
}

#[test]
fn departure_names_the_words_that_a_replaced_prompt_keeps() {
    let benchmark = WordedBenchmark::new();
    write(&benchmark.place, "mine/coder.j2", "Mine: {{ statement }}");

    benchmark.run(0, "--prompts mine");
    let departure = benchmark.wording_departure().unwrap();
    assert_has(
        &departure,
        "Roundhouse's system message, Roundhouse's sentence before the starter code",
    );

    write(
        &benchmark.place,
        "mine/coder.j2",
        "Mine: {{ question }}{{ starter_code }}.",
    );
    write(&benchmark.place, "mine/system.j2", "");
    benchmark.run(0, "--prompts mine");
    assert_eq!(
        benchmark.last_messages(),
        ["user: Mine: Return 2.\r\ndef f():\n    ."]
    );
    assert_eq!(benchmark.wording_departure(), None);

    write(&benchmark.place, "mine/team.j2", "{{ statement }}");
    let shown = run_coordinator(&benchmark.place, 0, "dataset show own --prompt --prompts mine");
    assert_has(&shown.stderr, "the model gets it twice");
}

#[test]
fn method_gets_the_parts_of_a_problem() {
    let benchmark = WordedBenchmark::new();
    let manifest = BENCHMARK.replace(r#"id = "id","#, r#"id = "id", difficulty = "id","#);
    let method = "def solve(p): return p.ask(repr([p.question, p.starter_code, p.difficulty]))";
    write(&benchmark.place, "own/benchmark.toml", &manifest);
    write(&benchmark.place, "mine.py", method);

    benchmark.run(0, "--method mine.py:solve --name mine");

    assert_eq!(
        benchmark.last_messages(),
        [r"user: ['Return 2.\r\n', 'def f():\n    ', 'a']"]
    );

    // The statement stays the same, but the stored answer belongs to another difficulty.
    write(
        &benchmark.place,
        "own/benchmark.toml",
        &manifest.replace(r#"difficulty = "id""#, r#"difficulty = "name""#),
    );
    let rows = fs::read_to_string(benchmark.place.path().join("own/p.jsonl")).unwrap();
    write(&benchmark.place, "own/p.jsonl", &format!("{rows}\n"));
    benchmark.run(0, "--method mine.py:solve --name mine");
    assert_has(&benchmark.last_messages()[0], "'f']");
}

#[test]
fn requests_equal_those_of_evalplus() {
    let what = "Python with the packages of tests/requirements-exports.txt";
    let Some(python) = Need::EXPORT_TOOLS.variable("ROUNDHOUSE_INSPECT", what) else {
        return;
    };
    let python = PathBuf::from(python);
    let place = TestDir::new();

    let find = "import evalplus, pathlib; print(pathlib.Path(evalplus.__file__).parents[1])";
    let packages = ProcessOutput::of(place.command(&python).args(["-c", find]).output().unwrap()).stdout;

    for (benchmark, id, prompt) in [
        (
            "humaneval+",
            "HumanEval/0",
            "\n\ndef f(x):\n    \"\"\"Returns:\n\nassert f(1) == 1\n\"\"\"\n",
        ),
        (
            "mbpp+",
            "Mbpp/2",
            "\"\"\"\nReturn this:\n\nassert f(1) == 1\n\"\"\"\n",
        ),
    ] {
        let row = json!({
            "task_id": id, "prompt": prompt, "entry_point": "f", "canonical_solution": "\ndef f(x): return x",
            "base_input": [[1]], "plus_input": [[2]], "atol": 0,
        });
        write(&place, "p.jsonl", &row.to_string());

        for kind in ["chat", "prefilled", "base"] {
            let mut compare = place.command(&python);
            compare
                .arg("-B")
                .arg(workspace().join("tests/protocols/wordings.py"));
            compare.arg("--coordinator").arg(coordinator());
            compare.args(["--harness", packages.trim(), "--problems", "p.jsonl"]);
            compare.args(["--benchmark", benchmark, "--kind", kind]);

            let compared = ProcessOutput::of(compare.output().unwrap());
            assert_eq!(compared.stdout, "1 of 1 requests are equal\n", "{compared:#?}");
        }
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn each_kind_of_request_has_its_wording() {
        let benchmark = WordedBenchmark::fetched();

        benchmark.run(0, "--wording official --prefill");
        let prefilled = format!("user: {}", OFFICIAL_PROMPT.replace("False", "True"));
        assert_eq!(benchmark.last_messages(), [&prefilled, "assistant: Sure:"]);
        assert_eq!(benchmark.wording_departure(), None);

        benchmark.run(0, "--wording official --api completions");
        let request = benchmark.server.requests().pop().unwrap();
        assert_eq!(request.body["prompt"], "one\ntwo Return 2.\r\n");
        assert_eq!(benchmark.wording_departure(), None);

        benchmark.run(0, "--wording other --prefill");
        let departure = benchmark.wording_departure().unwrap();
        assert_eq!(departure, "wording other, Roundhouse's prefill original");

        let unused = benchmark.run(0, "--wording official --method chain-of-thought");
        assert_has(&unused.stderr, "`--wording` has no effect");
    }
}
