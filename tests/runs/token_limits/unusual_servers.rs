//! Tests of servers that count or limit tokens in their own way. Each runs on one machine and on a fleet.

mod ollama;

use roundhouse_tests::model_server::ReasoningVisibility;

use super::*;

const EXCEEDED: &str = "the token limit did not hold";

/// A model that `run` or `submit` measures.
struct Bench {
    server: ModelServer,
    place: Place,
    slots: u32,
}

enum Place {
    Local(TestDir),
    Fleet(Box<Fleet>),
}

impl Bench {
    /// Runs the test with `run`, and then with `submit`, each with one generation slot.
    fn in_both_places(model: fn(&Request) -> ScriptedResponse, test: impl Fn(&Self)) {
        Self::with_slots(1, model, test);
    }

    fn with_slots(slots: u32, model: fn(&Request) -> ScriptedResponse, test: impl Fn(&Self)) {
        let start_server = || {
            let server = ModelServer::start(model);
            server.set_model_entries(&[json!({"id": "m"}), json!({"id": "thinker"})]);
            server
        };

        let dir = TestDir::new();
        write_inputs(&dir);
        test(&Self {
            server: start_server(),
            place: Place::Local(dir),
            slots,
        });

        let server = start_server();
        let mut fleet = Fleet::start();
        write_inputs(&fleet.place);
        let url = server.url();
        let worker = format!(
            "--role gen,eval --slots {slots} --languages python3 --method mine.py:solve --endpoint lab={url}"
        );
        fleet.join(&worker.split(' ').collect::<Vec<_>>(), &[]);
        test(&Self {
            server,
            place: Place::Fleet(Box::new(fleet)),
            slots,
        });
    }

    fn measure(&self, flags: &str) -> String {
        output_of(self.command(flags), 0)
    }

    fn command(&self, flags: &str) -> ProcessOutput {
        match &self.place {
            Place::Local(dir) => {
                let (url, slots) = (self.server.url(), self.slots);
                dir.shell(&format!(
                    "coordinator run {FLAGS} --workers {slots} --base-url {url} {flags}"
                ))
            }
            Place::Fleet(fleet) => {
                let command = format!("submit {FLAGS} --wait {flags}");
                fleet.client(&command.split_whitespace().collect::<Vec<_>>())
            }
        }
    }

    /// Returns the `max_completion_tokens` of each sample's request. All of them must have `max_tokens`.
    fn second_limits(&self) -> Vec<Option<u64>> {
        let mut requests = self.server.requests();
        requests.retain(|request| !request.is_check());
        assert!(requests.iter().all(|request| request.body["max_tokens"].is_u64()));

        let second_limit = |request: &Request| request.body["max_completion_tokens"].as_u64();
        requests.iter().map(second_limit).collect()
    }
}

/// Thinks unseen, and is cut off in the middle of its text.
fn gemini(request: &Request) -> ScriptedResponse {
    let (thought, text) = if request.is_check() {
        (60, "Hello.".to_owned())
    } else {
        (4_000, format!("{}\n{RIGHT}", "So. ".repeat(200)))
    };
    ScriptedResponse::Reply(Reply {
        shown: ReasoningVisibility::Summary,
        dialect: UsageDialect::ReasoningInTotal,
        ..Reply::text(text).with_reasoning_tokens(thought)
    })
}

/// Only `max_completion_tokens` bounds its reasoning.
fn dashscope(request: &Request) -> ScriptedResponse {
    let thought = if request.is_check() { 50 } else { 20_000 };
    ScriptedResponse::Reply(Reply {
        obeys_limit: request.body["max_completion_tokens"].is_u64(),
        ..Reply::text(RIGHT).with_reasoning_tokens(thought)
    })
}

#[test]
fn exceeded_limit_is_enforced_and_is_a_caveat() {
    Bench::in_both_places(dashscope, |bench| {
        let output = bench.measure("--method direct --max-tokens 8192");
        assert_has(&output, "(1/3)");
        assert_has(
            &output,
            &format!("{EXCEEDED}: 1 of 3 samples have a longer answer, with up to 20,010 tokens"),
        );
        assert_has(&output, "note: calls now have `max_completion_tokens` too");
        assert_eq!(bench.second_limits(), [None, Some(8_192), Some(8_192)]);
    });
}

#[test]
fn enforced_default_limit_is_raised_for_reasoning() {
    Bench::in_both_places(dashscope, |bench| {
        assert_has(&bench.measure("--method mine.py:solve"), "(3/3)");
        assert_eq!(bench.second_limits(), [None, Some(LOW), Some(HIGH), Some(HIGH)]);
    });
}

#[test]
fn first_calls_keep_to_a_budget_although_their_limit_is_ignored() {
    Bench::with_slots(16, dashscope, |bench| {
        bench.command("--method direct --samples 6 --max-tokens 1000 --budget-tokens 20000");
        assert_eq!(limits_sent(&bench.server), [1_000]);
    });
}

#[test]
fn refused_second_limit_is_left_out() {
    let gateway = |request: &Request| {
        if request.body["max_completion_tokens"].is_u64() {
            let message = "The request is not valid.";
            return ScriptedResponse::refusal(400, "InvalidParameter", message);
        }
        dashscope(request)
    };

    Bench::in_both_places(gateway, |bench| {
        let output = bench.measure("--method direct --max-tokens 8192 --limit 2");
        assert_has(&output, &format!("{EXCEEDED}: 2 of 2"));
        assert_has(&output, "`max_completion_tokens` is left out");
        assert_eq!(bench.second_limits(), [None, Some(8_192), None]);
    });
}

#[test]
fn server_that_takes_one_limit_gets_the_one_that_holds() {
    let volcengine = |request: &Request| {
        if request.body["max_tokens"].is_u64() && request.body["max_completion_tokens"].is_u64() {
            let message = "max_tokens and max_completion_tokens cannot be set at the same time";
            return ScriptedResponse::refusal(400, "InvalidParameter", message);
        }
        dashscope(request)
    };
    let lab = Lab::new(volcengine);

    let output = lab.run("--method direct --max-tokens 8192", 0);

    assert_has(&output, &format!("{EXCEEDED}: 1 of 3"));
    assert_eq!(limit_fields(&lab.server), ["first", "both", "second", "second"]);
}

#[test]
fn refusal_of_another_parameter_drops_no_limit() {
    let model = |request: &Request| {
        let prompt = request.prompt();
        if prompt.contains("2. Double") && request.body["temperature"].is_number() {
            return ScriptedResponse::refusal(400, "InvalidParameter", "temperature is not supported");
        }
        if prompt.contains("3. Double") {
            return ScriptedResponse::refusal(400, "InvalidParameter", "top_k is out of range");
        }
        dashscope(request)
    };
    let lab = Lab::new(model);

    lab.run("--method direct --max-tokens 8192 --model-option top_k=500", 3);

    let fields = limit_fields(&lab.server);
    assert_eq!(fields[..4], ["first", "both", "both", "both"]);
    assert!(!fields[4..].contains(&"first"), "{fields:?}");
}

/// Says which of `max_tokens` and `max_completion_tokens` each sample's request has.
fn limit_fields(server: &ModelServer) -> Vec<&'static str> {
    let mut requests = server.requests();
    requests.retain(|request| !request.is_check());

    let describe = |request: &Request| {
        let has = |field: &str| request.body[field].is_u64();
        match (has("max_tokens"), has("max_completion_tokens")) {
            (true, true) => "both",
            (true, false) => "first",
            (false, true) => "second",
            (false, false) => "neither",
        }
    };
    requests.iter().map(describe).collect()
}

#[test]
fn highest_limit_for_the_text_does_not_cut_the_reasoning() {
    let model = |request: &Request| {
        if request.body["max_tokens"].as_u64() > Some(8_192) {
            return ScriptedResponse::refusal(
                400,
                "InvalidParameter",
                "Range of max_tokens should be [1, 8192]",
            );
        }
        dashscope(request)
    };

    Bench::in_both_places(model, |bench| {
        let output = bench.measure("--method direct");
        assert_has(&output, "(3/3)");
        assert_has(&output, &format!("{EXCEEDED}: 1 of 3"));
    });
}

fn low_credit(request: &Request) -> ScriptedResponse {
    if request.token_limit() > Some(50_000) {
        let error =
            json!({"code": 402, "message": "Too dear.", "metadata": {"reason": "weight_exceeds_budget"}});
        return ScriptedResponse::Status {
            code: 402,
            headers: Vec::new(),
            body: json!({"error": error}).to_string(),
        };
    }
    ScriptedResponse::Reply(Reply::text(RIGHT).with_reasoning_tokens(9_000))
}

#[test]
fn credit_without_a_number_lowers_a_raised_limit() {
    Bench::in_both_places(low_credit, |bench| {
        assert_has(&bench.measure("--method direct"), "(3/3)");
        assert_eq!(
            limits_sent(&bench.server),
            [LOW, HIGH, 65_536, FORMER, FORMER, FORMER]
        );
    });
}

#[test]
fn credit_below_the_users_limit_names_the_flag() {
    let lab = Lab::new(low_credit);

    let output = lab.run("--method direct --max-tokens 60000 --api-key-file key", 3);
    assert_has(
        &output,
        "the account's credit does not cover a call's limit of 60,000 tokens",
    );
    assert_has(&output, "start a new run with a lower `--max-tokens`");
    assert!(!output.contains("fix the key"), "{output}");
}

#[test]
fn empty_balance_does_not_blame_the_key() {
    let lab = Lab::new(|_| ScriptedResponse::refusal(402, "invalid_request_error", "Insufficient Balance"));

    let output = lab.run("--method direct --api-key-file key", 3);
    assert_has(&output, "hint: add credit, then resume the run");
    assert!(!output.contains("--max-tokens"), "{output}");
}

/// Thinks about anything but a greeting. Neither its answers nor its counts name the reasoning.
fn claude_in_chat(request: &Request) -> ScriptedResponse {
    let (text, tokens) = match request.prompt() {
        "Hi" => ("Hello! How can I help?", 10),
        _ if request.is_puzzle() => ("48", 700),
        _ => (RIGHT, 2_000),
    };
    let body = json!({
        "choices": [{"message": {"content": text}, "finish_reason": "stop"}],
        "usage": {"prompt_tokens": 100, "completion_tokens": tokens},
    });
    ScriptedResponse::Raw {
        content_type: "application/json".to_owned(),
        body: body.to_string().into_bytes(),
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn reasoning_that_only_the_total_counts_gets_room() {
        Bench::in_both_places(gemini, |bench| {
            assert_has(&bench.measure("--method direct"), "(3/3)");
            assert_eq!(limits_sent(&bench.server), [LOW, HIGH, HIGH, HIGH]);

            assert_has(&bench.measure(COMPARISON), "both sides get up to 131,072 tokens");
        });
    }

    #[test]
    fn comparison_never_changes_its_requests() {
        Bench::in_both_places(dashscope, |bench| {
            // What a worker has learnt from another run must not reach the comparison either.
            bench.measure("--method direct --max-tokens 8000 --limit 2");

            let output = bench.measure(&format!("{COMPARISON} --max-tokens 8192"));
            assert_has(&output, EXCEEDED);
            assert_eq!(bench.second_limits(), [None, Some(8_000), None, None, None]);
        });
    }

    #[test]
    fn baseline_reserves_by_the_answers_of_its_method() {
        let comparison =
            "--limit 1 --method mine.py:solve --against-sampling --baseline-samples 8 --max-tokens 2000";

        // With `--staged`, the method's run has ended before the baseline's begins.
        for flags in ["", "--staged"] {
            Bench::with_slots(8, dashscope, |bench| {
                bench.command(&format!("{comparison} --budget-tokens 70000 {flags}"));
                assert_eq!(limits_sent(&bench.server).len(), 4, "{flags}");
            });
        }
    }

    #[test]
    fn puzzle_reveals_reasoning_that_a_greeting_does_not() {
        let with_parser = |request: &Request| match request.prompt() {
            "Hi" => ScriptedResponse::text("Hello!"),
            _ => think(request),
        };

        for model in [with_parser, claude_in_chat] {
            Bench::in_both_places(model, |bench| {
                assert_has(&bench.measure(COMPARISON), "both sides get up to 131,072 tokens");
                bench.measure(COMPARISON);

                assert_eq!(limits_sent(&bench.server), [HIGH; 3]);
                let puzzles = bench.server.requests().into_iter().filter(Request::is_puzzle);
                assert_eq!(puzzles.count(), 1);
            });
        }
    }

    #[test]
    fn comparison_remembers_its_check_by_all_its_models() {
        let model = |request: &Request| match request.model() {
            "thinker" => think(request),
            _ => ScriptedResponse::text(RIGHT),
        };
        let plain = "--limit 1 --method analyst-coder --against-sampling --baseline-samples 2 --name study";
        let with_thinker = format!("{plain} --model-for analyst=thinker");

        Bench::in_both_places(model, |bench| {
            bench.measure(plain);
            assert_has(&bench.measure(&with_thinker), "`thinker` reasons");
            let limits = [[FORMER; 4], [HIGH; 4]].concat();
            assert_eq!(limits_sent(&bench.server), limits);

            // Each comparison finds its own limit again, although the baselines have the same model.
            let call_count = bench.server.calls_n();
            bench.measure(plain);
            bench.measure(&with_thinker);
            assert_eq!(bench.server.calls_n(), call_count);
        });
    }
}
