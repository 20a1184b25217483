//! Sample runs for tests of reports and console output.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use roundhouse_core::clock::WallTimestamp;
use roundhouse_core::run::{DataSet, ModelAt, RunSpec};
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary, RunTimes};
use roundhouse_proto::problem::problem_name;
use roundhouse_proto::{
    Case, CaseResult, Clip, Digest, EvaluationReport, EvaluationSettings, Failure, FailureClass,
    FinishReason, GenerationOutcome, Isolation, Payload, ProblemSpec, Remark, RunId, SessionEvent,
    SessionSettings, Speaker, StopReason, TaskType, TestSet, Tier, Usage, Verdict,
};

use uuid::Uuid;

/// 2026-02-09 15:30:45 in Shanghai.
pub const STARTED: WallTimestamp = WallTimestamp {
    unix_us: 1_770_622_245_000_000,
    offset_s: 8 * 3600,
};
/// 2026-02-09 15:48:11.705519 in Shanghai.
pub const FINISHED: WallTimestamp = WallTimestamp {
    unix_us: 1_770_623_291_705_519,
    offset_s: 8 * 3600,
};

/// A run and its blobs.
pub struct Fixture {
    /// The run summary, as produced by the coordinator's core.
    pub run: RunSummary,
    /// The blobs that the summary refers to.
    pub blobs: HashMap<Digest, Bytes>,
}

impl Fixture {
    /// Returns a function that reads the fixture's blobs.
    pub fn reader(&self) -> impl Fn(&Digest) -> io::Result<Bytes> + '_ {
        |digest| {
            let found = self.blobs.get(digest).cloned();
            found.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))
        }
    }

    /// A completed run with zero problems.
    pub fn empty() -> Self {
        let data_set = DataSet {
            benchmark: Default::default(),
            name: "CodeContests".to_owned(),
            path: "data/test.parquet".to_owned(),
            paths: Vec::new(),
            sha256: Digest::compute(b"the file"),
            format: "code_contests parquet".to_owned(),
            rows: 165,
        };
        let (id, session) = (
            RunId(Uuid::from_u128(7)),
            SessionSettings::for_model("deepseek-chat"),
        );
        let spec = RunSpec {
            prompts: [("coder".to_owned(), Digest::compute(b"coder"))].into(),
            evaluation: EvaluationSettings {
                tiers: vec![Tier::Public, Tier::Generated],
                ..EvaluationSettings::default()
            },
            workers: 4,
            eval_workers: 16,
            model_at: ModelAt::Endpoint { name: None },
            ..RunSpec::new(id, STARTED, session, data_set)
        };
        let run = RunSummary {
            is_unjudged: false,
            rooms: Vec::new(),
            library_lists: Vec::new(),
            source: None,
            cost_may_be_incomplete: false,
            spec: Arc::new(spec),
            status: RunState::Complete,
            pause: None,
            times: RunTimes::default(),
            generation_slots: 4,
            evaluation_slots: 16,
            cores: 8,
            finished: Some(FINISHED),
            audit: roundhouse_proto::Audit::default(),
            problems: Vec::new(),
            endpoint: Some("deepseek".to_owned()),
        };
        Self {
            run,
            blobs: HashMap::new(),
        }
    }

    /// The published example run, with 100 problems. The odd-numbered problems up to 89 pass, and each of the others
    /// passes half of its test cases.
    pub fn sample() -> Self {
        let mut fixture = Self::empty();
        for position in 1..=100 {
            let passes = position % 2 == 1 && position < 90;
            let second = if passes {
                Verdict::Accepted
            } else {
                Verdict::WrongAnswer
            };
            let tokens = if position == 100 { 12_412 } else { 12_345 };
            let usage = Usage {
                input: tokens - 345,
                output: 345,
                ..Usage::default()
            };
            let outcome = fixture.judged(&[Verdict::Accepted, second]);
            let events = vec![reply_event(Speaker::Analyst, "plan", Some(usage))];
            fixture.add(position, outcome, events, generated("print(1)\n"));
        }
        fixture.run.times = RunTimes {
            total_ms: 1_045_770,
            generation_ms: 900_450,
            generation_busy_ms: 3_500_000,
            evaluation_busy_ms: 2_000_500,
        };
        fixture
    }

    /// A run with one problem of each kind: passed after a repair, failed, no program, infrastructure error, no tests,
    /// and unfinished.
    pub fn mixed() -> Self {
        let mut fixture = Self::empty();
        let counted = Usage {
            input: 1_000,
            cached_input: 200,
            output: 50,
            reasoning: 10,
            ..Usage::NONE
        };
        let passed = fixture.judged(&[Verdict::Accepted, Verdict::Accepted]);
        let code = fixture.blob("print(0)  # 第一轮\n".into());
        let used = "Test Case 1:\nInput:\n1\n";
        let events = vec![
            reply_event(Speaker::Analyst, "", Some(counted)),
            retry_reply_event(Speaker::Analyst, "先读 \"n\"", Some(counted)),
            round_end(
                0,
                code,
                "The compilation output of the preceding code is: …",
                "tests",
                Some(used),
            ),
            reply_event(Speaker::Coder, "```python\nprint(1)\n```", None),
            round_end(
                1,
                Payload::text("print(1)\n"),
                "no test ran: the round limit was reached",
                "",
                None,
            ),
        ];
        fixture.add(1, passed, events, generated("import sys\nprint(1)\n"));

        let failed = fixture.judged(&[Verdict::Accepted, Verdict::TimeLimit]);
        fixture.add(2, failed, Vec::new(), generated("while 1: pass\n"));

        let nothing = GenerationOutcome {
            program: None,
            stop_reason: StopReason::NoCode,
            patched: Vec::new(),
            notes: vec![Remark::other("no program: asked again\r\nimport os")],
            unaccounted: 0,
        };
        let no_program = ProblemOutcome::NoProgram(StopReason::NoCode);
        fixture.add(3, no_program, Vec::new(), Some(nothing));

        let failure = Failure::new(
            FailureClass::Model,
            "model unreachable: Pass@1 \x1b[31m总耗时\n# coding: utf-7\nimport os",
        );
        fixture.add(4, ProblemOutcome::Error(failure), Vec::new(), None);

        let no_tests = ProblemOutcome::Judged {
            passed: 0,
            total: 0,
            report: None,
        };
        fixture.add(5, no_tests, Vec::new(), generated("print(5)\n"));
        fixture.add(6, ProblemOutcome::Open, Vec::new(), None);
        fixture.run.status = RunState::incomplete("1 error, 1 open");
        fixture.run.times = RunTimes {
            total_ms: 12_344,
            generation_ms: 10_006,
            generation_busy_ms: 30_000,
            evaluation_busy_ms: 1_234,
        };
        fixture
    }

    /// Adds a problem with one public and one generated case.
    pub fn add(
        &mut self,
        position: u32,
        outcome: ProblemOutcome,
        events: Vec<SessionEvent>,
        generation: Option<GenerationOutcome>,
    ) {
        let case = |tier, input: String| Case {
            tier,
            input: input.into(),
            expected: Bytes::from_static(b"\xff 1\n"),
        };
        let cases = vec![
            case(Tier::Public, "1\n".to_owned()),
            case(Tier::Generated, "题".repeat(200)),
        ];
        let has_tests = !matches!(outcome, ProblemOutcome::Judged { total: 0, .. });
        let tests = has_tests.then(|| self.keep(TestSet { cases }.to_bytes()));
        let tiers = vec![(Tier::Public, 1), (Tier::Generated, 1)];
        let problem = ProblemSpec {
            sample: 0,
            position,
            name: problem_name(position),
            source_id: format!("1575_{position}. Sorting?"),
            statement: self.keep(format!("statement {position}\n").into()),
            tests,
            tiers: if has_tests { tiers } else { Vec::new() },
            public_cases: None,
            reference: None,
            time_limit_ms: None,
            memory_limit_bytes: None,
            task: TaskType::Stdio,
            recording: None,
            given: None,
            comparator: None,
            statement_rule: None,
            lacks_interactor: false,
            parts: None,
            points_max: None,
            package: None,
            interaction: Default::default(),
            completion: None,
        };
        Arc::make_mut(&mut self.run.spec).problems.push(problem);
        self.run.problems.push(ProblemSummary {
            outcome,
            counts_as_failed: false,
            events,
            callers: Vec::new(),
            senders: Vec::new(),
            workers: Default::default(),
            generation,
            attempts: 1,
            calls_unaccounted: 0,
            broken: roundhouse_core::record::LostCalls::default(),
            has_long_break: false,
            lost: Default::default(),
            test_runs: Vec::new(),
            rounds: Vec::new(),
            examples: None,
        });
    }

    /// Gives the sample at `index` two separate tests that both failed on `value`, which could not be copied.
    pub fn fail_uncopied(&mut self, index: usize, value: &str) {
        let mut report = self.report(&[Verdict::WrongAnswer; 2]);
        for case in &mut report.cases {
            case.uncopied = Some(value.to_owned());
        }
        self.run.problems[index].outcome = self.outcome(&report);
        Arc::make_mut(&mut self.run.spec).problems[index].task = roundhouse_proto::TaskType::function("f")
            .with_separation(roundhouse_proto::TestSeparation::Separate);
    }

    fn keep(&mut self, bytes: Bytes) -> Digest {
        let digest = Digest::compute(&bytes);
        self.blobs.insert(digest, bytes);
        digest
    }

    fn blob(&mut self, bytes: Bytes) -> Payload {
        Payload::Blob(self.keep(bytes))
    }

    fn judged(&mut self, verdicts: &[Verdict]) -> ProblemOutcome {
        self.outcome(&self.report(verdicts))
    }

    fn report(&self, verdicts: &[Verdict]) -> EvaluationReport {
        let case = |(case, verdict): (u32, &Verdict)| CaseResult {
            case,
            verdict: *verdict,
            not_run: *verdict == Verdict::TimeLimit,
            cpu_ms: 11,
            wall_ms: 12,
            memory_bytes: 1 << 20,
            exit_code: Some(0),
            signal: None,
            stdout: Clip {
                head: "1\n".to_owned(),
                left_out: 7,
                tail: "x".repeat(100),
            },
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        };
        EvaluationReport {
            reused: false,
            audit: roundhouse_proto::Audit::default(),
            cases: (0..).zip(verdicts).map(case).collect(),
            missing_layers: Vec::new(),
            unsupported: Vec::new(),
            points: None,
            isolation: if self.run.problems.is_empty() {
                Isolation::FullNocg
            } else {
                Isolation::Full
            },
            interpreter: "CPython 3.11.7".to_owned(),
            busy_ms: 25,
        }
    }

    fn outcome(&mut self, report: &EvaluationReport) -> ProblemOutcome {
        ProblemOutcome::Judged {
            passed: report.passed(),
            total: report.cases.len() as u32,
            report: Some(self.blob(report.to_bytes())),
        }
    }
}

fn generated(program: &str) -> Option<GenerationOutcome> {
    Some(GenerationOutcome {
        program: Some(Payload::text(program)),
        stop_reason: StopReason::RoundLimit,
        patched: Vec::new(),
        notes: Vec::new(),
        unaccounted: 0,
    })
}

/// Builds the session event for a model reply.
pub fn reply_event(speaker: Speaker, reply: &str, usage: Option<Usage>) -> SessionEvent {
    SessionEvent::Said {
        reused: false,
        parameters: String::new(),
        system: None,
        speaker,
        round: 0,
        ask: 0,
        prompt: Payload::text("prompt"),
        reply: Payload::text(reply),
        reasoning: None,
        finish: FinishReason::Stop,
        usage,
        duration_ms: 1_500,
        remarks: Vec::new(),
        unaccounted: 0,
        exchange: None,
        role: None,
        paid_by: None,
        estimated_tokens: None,
        answered_by: None,
    }
}

fn retry_reply_event(speaker: Speaker, reply: &str, usage: Option<Usage>) -> SessionEvent {
    let mut event = reply_event(speaker, reply, usage);
    if let SessionEvent::Said { ask, reasoning, .. } = &mut event {
        *ask = 1;
        *reasoning = Some(Payload::text("hm"));
    }
    event
}

fn round_end(round: u32, code: Payload, report: &str, tests: &str, used: Option<&str>) -> SessionEvent {
    SessionEvent::RoundEnd {
        round,
        code,
        report: Payload::text(report),
        tests_raw: Payload::text(tests),
        tests_used: used.map(Payload::text),
        program: None,
        passed: used.map(|_| false),
        gave_up: None,
    }
}
