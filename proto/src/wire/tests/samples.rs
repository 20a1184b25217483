//! Sample values for each message and variant, with a distinct value in every field.

pub(super) mod coordinator;
pub(super) mod worker;

use std::collections::BTreeMap;

use bytes::Bytes;
use strum::VariantArray;
use uuid::Uuid;

use crate::link::{EndpointOffer, Hello, JobGrant, JobResult, RunningLease};
use crate::work::{FailedTries, Priority};
use crate::{
    Case, CaseResult, CaseRules, Clip, Comparator, Digest, EvaluateWork, EvaluationReport, Failure,
    FailureClass, FinalChoice, FinishReason, GenerateWork, GenerationOutcome, Isolation, JobId, JobKind,
    KeyRefusal, KeyRefusalCause, Language, LeaseId, Limits, Payload, PromptSet, ReferenceMaterial, Remark,
    Role, RunId, Sampling, SessionEvent, SessionSettings, Speaker, StopReason, TestSet, TesterMode, Tier,
    TokenBound, Usage, Verdict, Work, WorkerId,
};

const FAILED_TRIES: FailedTries = FailedTries {
    count: 3,
    throttled: 2,
    waited_ms: 4_000,
    elapsed_ms: 5_000,
};

fn blob(name: &str) -> Payload {
    Payload::Blob(Digest::compute(name.as_bytes()))
}

fn run() -> RunId {
    RunId(Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef))
}

pub(super) fn lease() -> LeaseId {
    LeaseId {
        epoch: 3,
        seq: u64::MAX,
    }
}

pub(super) fn limits() -> Limits {
    Limits {
        cpu_ms: 1,
        wall_ms: 2,
        memory_bytes: u64::MAX,
        output_bytes: 4,
        processes: u32::MAX,
        call_cpu_ms: Some(4_000),
    }
}

pub(super) fn failures() -> Vec<Failure> {
    use FailureClass::{Cancelled, InfraFatal, InfraRetry, Job, MissingPackage, Model};
    [Model, Job, InfraRetry, InfraFatal, Cancelled, MissingPackage]
        .map(|class| Failure::new(class, format!("no luck with {class:?}, 中文")))
        .into()
}

pub(super) fn jobs() -> [JobId; 4] {
    let tests = JobKind::RoundTests {
        round: u32::MAX,
        program: Digest::compute(b"program"),
    };
    let round = JobKind::EvaluateRound {
        round: u32::MAX,
        program: Digest::compute(b"program"),
    };
    [JobKind::Generate, tests, JobKind::Evaluate, round].map(|kind| JobId {
        run: run(),
        problem: 165,
        kind,
    })
}

pub(super) fn test_set() -> TestSet {
    let case = |tier, input: &'static [u8]| Case {
        tier,
        input: Bytes::from_static(input),
        expected: Bytes::from_static(b"YES\r\n"),
    };
    TestSet {
        cases: vec![
            case(Tier::Public, b"1 2\n"),
            case(Tier::Private, b""),
            case(Tier::Generated, &[0xff, 0x00, 0xfe]),
        ],
    }
}

pub(super) fn reference() -> ReferenceMaterial {
    ReferenceMaterial {
        program: Some("print(input())\n".to_owned()),
        cases: test_set().cases,
    }
}

pub(super) fn report() -> EvaluationReport {
    use Verdict::{
        Accepted, CompileError, InternalError, MemoryLimit, OutputLimit, RuntimeError, TimeLimit, WrongAnswer,
    };
    let verdicts = [
        Accepted,
        WrongAnswer,
        RuntimeError,
        OutputLimit,
        TimeLimit,
        MemoryLimit,
        CompileError,
        InternalError,
    ];
    let result = |(case, verdict)| CaseResult {
        case,
        verdict,
        not_run: verdict == TimeLimit,
        cpu_ms: 17,
        wall_ms: u64::MAX,
        memory_bytes: 9 << 20,
        exit_code: (verdict == RuntimeError).then_some(i32::MIN),
        signal: (verdict == MemoryLimit).then_some(9),
        stdout: Clip {
            head: "head".to_owned(),
            left_out: 5,
            tail: "尾".to_owned(),
        },
        stderr_tail: "Traceback".to_owned(),
        assessment: crate::CheckerFeedback::new("points 0.5".to_owned(), Some("0.5".to_owned())),
        uncopied: (verdict == WrongAnswer).then(|| "an object of class `Money`".to_owned()),
        is_unofficial: verdict == Verdict::Accepted,
        call: (verdict == WrongAnswer).then(|| {
            Box::new(crate::FailedCall {
                arguments: "[1], 'a'".to_owned(),
                expected: "2".to_owned(),
            })
        }),
    };
    EvaluationReport {
        reused: true,
        audit: crate::Audit {
            audited: 7,
            mismatched: 1,
            empty_accepted: 4,
            output_unchecked: 5,
        },
        cases: (0..).zip(verdicts).map(result).collect(),
        isolation: Isolation::FullNocg,
        missing_layers: vec!["control_group".to_owned(), "own_proc".to_owned()],
        unsupported: vec!["`/dev/stdin`".to_owned()],
        points: None,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1_234,
    }
}

fn method() -> crate::MethodId {
    crate::MethodId {
        function: Some("solve".to_owned()),
        name: "mine.py".to_owned(),
        sha256: Digest::compute(b"method"),
    }
}

pub(super) fn settings() -> SessionSettings {
    SessionSettings {
        external: Some(crate::ExternalMethod {
            id: method(),
            timeout_ms: 5,
            calls_max: 6,
            arguments: [("rounds".to_owned(), 3.into())].into(),
        }),
        sampling: Sampling {
            temperature: Some(0.1),
            top_p: Some(0.95),
            max_tokens: u32::MAX,
        },
        max_rounds: 5,
        tester: TesterMode::Public,
        comparator: Comparator::Float { abs: 0.1, rel: 1e-9 },
        limits: limits(),
        final_choice: FinalChoice::Public,
        preamble: "import sys\n".to_owned(),
        extraction: crate::ExtractionRule::LastBlock,
        model_for: BTreeMap::from([(crate::Speaker::Tester, "other".to_owned())]),
        options: r#"{"reasoning_effort":"high"}"#.to_owned(),
        ..SessionSettings::for_model("reference")
    }
}

pub(super) fn response_event() -> SessionEvent {
    SessionEvent::Said {
        reused: true,
        parameters: r#"{"api":"chat"}"#.to_owned(),
        system: Some(blob("system")),
        speaker: Speaker::Coder,
        round: 1,
        ask: 2,
        prompt: blob("prompt"),
        reply: Payload::text("```python\n```"),
        reasoning: Some(blob("reasoning")),
        finish: FinishReason::Length,
        usage: Some(Usage {
            input: 1,
            cached_input: 2,
            output: 3,
            reasoning: u64::MAX,
            cache_write: 5,
        }),
        duration_ms: 4,
        remarks: remarks(),
        unaccounted: 3,
        exchange: Some(Digest::compute(b"exchange")),
        role: Some("planner".to_owned()),
        paid_by: Some(crate::RunId::from_digest(Digest([41; 32]))),
        estimated_tokens: Some(70_000),
        answered_by: Some(Box::new(crate::ReportedModel {
            replica: "lab/1".to_owned(),
            model: "m".to_owned(),
            root: "step-100".to_owned(),
            parent: "base".to_owned(),
            weight_version: "7".to_owned(),
            system_fingerprint: "fp_1".to_owned(),
        })),
    }
}

/// Returns one remark of each kind.
pub(super) fn remarks() -> Vec<Remark> {
    let name = || "top_p".to_owned();
    vec![
        Remark::UnknownFinish {
            reason: "tired".to_owned(),
        },
        Remark::IgnoredParameter { name: name() },
        Remark::UnsupportedParameter { name: name() },
        Remark::LoweredToFit {
            bound: TokenBound::RateLimit,
        },
        Remark::LoweredForModel {
            wanted: 2,
            allowed: 1,
        },
        Remark::LoweredForMethod { tokens: 3 },
        Remark::RaisedLimit { tokens: 4 },
        Remark::RaisedForLongAnswer { tokens: 4 },
        Remark::ExceededLimit,
        Remark::SecondLimit,
        Remark::OutgrownContext { tokens: 5 },
        Remark::SpoiledByContext { tokens: 8 },
        Remark::SmallContext { tokens: 6 },
        Remark::AnsweringModel {
            asked: "a".to_owned(),
            reported: "b".to_owned(),
        },
        Remark::CutPrompt { tokens: 7 },
        Remark::Redrawn,
        Remark::SeveralPrograms,
        Remark::OlderExtraction,
        Remark::other("the answer came in one piece"),
    ]
}

pub(super) fn test_request() -> SessionEvent {
    SessionEvent::TestRequest {
        round: 1,
        program: blob("program"),
        cases: Digest::compute(b"cases"),
        cases_n: 7,
        full_output: true,
    }
}

pub(super) fn round_end() -> SessionEvent {
    SessionEvent::RoundEnd {
        round: 1,
        code: blob("code"),
        report: Payload::text("Code Test Passed."),
        tests_raw: Payload::Inline(Bytes::from_static(&[0xff])),
        tests_used: Some(blob("used")),
        program: Some(blob("patched")),
        passed: Some(false),
        gave_up: Some(StopReason::ContextLimit),
    }
}

pub(super) fn outcome() -> GenerationOutcome {
    GenerationOutcome {
        program: Some(blob("program")),
        stop_reason: StopReason::Passed,
        patched: vec!["import sys".to_owned(), "main()".to_owned()],
        notes: vec![Remark::other("empty plan: asked again")],
        unaccounted: 4,
    }
}

pub(super) fn events() -> Vec<SessionEvent> {
    let mut events = vec![response_event(), test_request(), round_end()];
    for (speaker, finish) in [
        (Speaker::Analyst, FinishReason::Stop),
        (Speaker::Tester, FinishReason::ContentFilter),
    ] {
        events.push(SessionEvent::Said {
            reused: false,
            parameters: String::new(),
            system: None,
            speaker,
            round: 0,
            ask: 0,
            prompt: Payload::text(""),
            reply: Payload::text(""),
            reasoning: None,
            finish,
            usage: None,
            duration_ms: 0,
            remarks: Vec::new(),
            unaccounted: 0,
            exchange: None,
            role: None,
            paid_by: None,
            estimated_tokens: None,
            answered_by: None,
        });
    }
    events.push(SessionEvent::RoundEnd {
        round: 0,
        code: Payload::text(""),
        report: Payload::text(""),
        tests_raw: Payload::text(""),
        tests_used: None,
        program: None,
        passed: None,
        gave_up: None,
    });
    events.extend(StopReason::VARIANTS.iter().map(|&stop_reason| {
        SessionEvent::Finished(GenerationOutcome {
            program: None,
            stop_reason,
            patched: vec![],
            notes: vec![],
            unaccounted: 0,
        })
    }));
    events.push(SessionEvent::CallsInFlight { n: 3 });
    events.push(SessionEvent::FilesRead {
        files: Digest([42; 32]),
    });
    events.push(SessionEvent::MethodEnded(crate::MethodEnding {
        refused: 2,
        refusal: "no such model".to_owned(),
        is_shut_out: true,
        interrupted_log: Some(Payload::text("so far")),
        crash: Some(crate::MethodCrash {
            log: Payload::text("log"),
            tests: Payload::text("tests"),
        }),
    }));
    events.push(SessionEvent::Finished(outcome()));
    events
}

pub(super) fn generate() -> GenerateWork {
    GenerateWork {
        statement: Digest::compute(b"statement"),
        public_cases: Some(Digest::compute(b"public")),
        reference: Some(Digest::compute(b"reference")),
        time_limit_ms: Some(1),
        memory_limit_bytes: Some(2),
        settings: settings(),
        resume: events(),
        reports: vec![(1, Digest::compute(b"program"), blob("report"))],
        prompts: Some(Digest::compute(b"prompts")),
        endpoint: Some("openai".to_owned()),
        task: crate::TaskType::function("f"),
        sample: u32::MAX,
        skip_cached_answers: true,
        records_files: true,
        source: Some(Digest([41; 32])),
        file_records: vec![Digest([42; 32])],
        failed_tries: Some(FAILED_TRIES),
        raised_models: vec!["m".to_owned()],
        pauses_for_context: true,
        outgrown_contexts: [("m".to_owned(), 4_096)].into(),
        long_answer_models: vec!["n".to_owned()],
        has_driver: true,
        has_statement_rule: true,
        parts: Some(Box::new(crate::ProblemParts {
            question: Digest::compute(b"question"),
            starter_code: Digest::compute(b""),
            difficulty: Some("easy".to_owned()),
        })),
        earlier_replies: Some(Digest([40; 32])),
        completion: Some(crate::CompletionPrompt {
            prompt: Digest::compute(b"prompt"),
            prefix: Some(Digest::compute(b"prefix")),
            stop: vec!["\n}".to_owned()],
        }),
        recording: Some(Digest::compute(b"recording")),
    }
}

pub(super) fn prompt_set() -> PromptSet {
    let template = |(name, text): (&str, &str)| (name.to_owned(), text.to_owned());
    PromptSet {
        templates: [("coder", "{{ plan }}"), ("tester", "")].map(template).into(),
    }
}

pub(super) fn evaluate(comparator: Comparator) -> EvaluateWork {
    EvaluateWork {
        execution: crate::Execution {
            start: crate::StartMode::Natural,
            audit_per_mille: 1000,
            reuse: false,
        },
        program: blob("program"),
        language: Language::Python3,
        tests: Digest::compute(b"tests"),
        limits: limits(),
        comparator,
        case_rules: CaseRules {
            ignore_exit_status: true,
            timeouts_max: 3,
            stop_on_first_failure: true,
        },
        statement_rule: None,
        output_chars: 100_000,
        full_output: true,
        task: crate::TaskType::from_entry_point(Some("f".to_owned()), Some(Digest::compute(b"harness")))
            .with_separation(crate::TestSeparation::Separate),
        usual_packages: vec!["numpy".to_owned()],
    }
}

pub(super) fn works() -> Vec<Work> {
    use Comparator::{CodeContests, Exact, Float, Lines, Tokens};
    let bare = GenerateWork {
        public_cases: None,
        reference: None,
        time_limit_ms: None,
        memory_limit_bytes: None,
        settings: SessionSettings {
            tester: TesterMode::Cases,
            patch: false,
            sampling: Sampling {
                temperature: None,
                top_p: None,
                max_tokens: 1,
            },
            completion: Some(crate::Completion {
                trim_prompt: true,
                infill: "suffix".to_owned(),
                stop: vec!["\nclass".to_owned()],
            }),
            has_gaps: true,
            long_answer_max_tokens: Some(2),
            call_rules: crate::CallRules {
                neutral_sampling: true,
                prefill: Some(crate::Prefill {
                    text: "Here it is:".to_owned(),
                    stop: vec!["\nprint".to_owned()],
                }),
            },
            ..settings()
        },
        resume: vec![],
        reports: vec![],
        prompts: None,
        completion: None,
        ..generate()
    };
    let float = Float { abs: 1e-6, rel: 0.0 };
    let judged = [CodeContests, Tokens, Lines, Exact, float].map(evaluate);
    let modes = Vec::from_iter(TesterMode::VARIANTS.iter().map(|&tester| GenerateWork {
        settings: SessionSettings { tester, ..settings() },
        ..bare.clone()
    }));
    [generate(), bare]
        .into_iter()
        .chain(modes)
        .map(Work::Generate)
        .chain(judged.map(Work::Evaluate))
        .collect()
}

pub(super) fn hello() -> Hello {
    let text = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    Hello {
        build: "0.1.0".to_owned(),
        worker: WorkerId(Uuid::from_u128(7)),
        name: "host-1".to_owned(),
        slots: BTreeMap::from([(Role::Gen, 8), (Role::Eval, 2)]),
        languages: vec![
            (Language::Python3, "CPython 3.11.7".to_owned()),
            (Language::Cpp, "g++ 12.2.0".to_owned()),
            (perl(), "Perl 5.36.0".to_owned()),
        ],
        isolation: Some(Isolation::Full),
        cores: 64,
        boot_id: "8f1c".to_owned(),
        cpu_limits: crate::link::CpuLimits {
            cpus: [0, 1, 70].into(),
            quotas: [(1 << 40, 2)].into(),
        },
        labels: [("rack", "b"), ("zone", "")].map(text).into(),
        endpoints: vec![
            EndpointOffer {
                name: "openai".to_owned(),
                unusable: None,
                server: Some(7),
                command: Some(8),
                checkpoint: Some(9),
                has_key: false,
            },
            EndpointOffer {
                name: "deepseek".to_owned(),
                unusable: Some(KeyRefusal {
                    cause: KeyRefusalCause::Credit,
                    reason: "402 Insufficient Balance".to_owned(),
                }),
                server: Some(7),
                command: Some(8),
                checkpoint: Some(9),
                has_key: false,
            },
        ],
        time_limit_ms: Some(3_600_000),
        test_sets: vec![Digest::compute(b"tests"), Digest::compute(b"others")],
        process: crate::ProcessId(uuid::Uuid::from_u128(9)),
        session_languages: vec![Language::Cpp, perl()],
        allows_method_arguments: true,
        libraries: Some("numpy".to_owned()),
        allows_loopback: true,
        methods: vec![method()],
    }
}

pub(super) fn running() -> RunningLease {
    RunningLease {
        job: jobs()[1],
        lease: lease(),
        last_seq: 4,
        running_ms: 5,
    }
}

pub(super) fn evaluated() -> JobResult {
    JobResult::Evaluated {
        audit: crate::Audit {
            audited: 3,
            mismatched: 2,
            empty_accepted: 4,
            output_unchecked: 5,
        },
        report: blob("report"),
        passed: 3,
        total: 4,
        busy_ms: 5,
        internal_error: Some("no space left".to_owned()),
    }
}

pub(super) fn grant(work: Work) -> JobGrant {
    JobGrant {
        job: jobs()[0],
        lease: lease(),
        attempt: 1,
        priority: Priority::URGENT,
        run_priority: -100,
        work,
    }
}

fn perl() -> Language {
    Language::Custom(
        crate::language::CustomLanguage::parse("perl.pl").expect("the name is a plain file name"),
    )
}
