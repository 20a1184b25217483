//! Tests that sessions are only assigned to generation workers that support the features they need.

use std::sync::Arc;

use roundhouse_core::Event;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::StallReason;
use roundhouse_proto::{
    Completion, CompletionPrompt, Digest, ExtractionVersion, PromptSet, Work, WorkerFeature,
};

use crate::expected::*;
use crate::spec::*;

fn use_feature(spec: &mut RunSpec, feature: WorkerFeature) {
    match feature {
        WorkerFeature::OmittedSampling => spec.session.sampling.top_p = None,
        WorkerFeature::SystemMessage => {
            spec.prompts
                .insert(PromptSet::SYSTEM.to_owned(), Digest::compute(b"system"));
        }
        WorkerFeature::Completion => {
            spec.session.completion = Some(Completion::default());
            spec.problems[0].completion = Some(CompletionPrompt {
                prompt: Digest::compute(b"prompt"),
                prefix: None,
                stop: Vec::new(),
            });
        }
        WorkerFeature::Extraction => spec.session.extraction = roundhouse_proto::ExtractionRule::LastBlock,
        WorkerFeature::Protocols => spec.session.extraction = roundhouse_proto::ExtractionRule::Standalone,
        WorkerFeature::Infilling => spec.session.has_gaps = true,
        WorkerFeature::LongReasoning => spec.session.reasoning_max_tokens = Some(131_072),
        WorkerFeature::ProblemParts => {
            spec.prompts
                .insert(PromptSet::PIECES.to_owned(), Digest::compute(b"{}"));
        }
        WorkerFeature::Checks
        | WorkerFeature::Harness
        | WorkerFeature::Separation
        | WorkerFeature::JoinedTasks
        | WorkerFeature::Packages
        | WorkerFeature::PackagePrograms => {
            panic!("sessions do not use this feature")
        }
    }
}

#[test]
fn session_waits_for_worker_with_required_feature() {
    for feature in [
        WorkerFeature::OmittedSampling,
        WorkerFeature::SystemMessage,
        WorkerFeature::Completion,
        WorkerFeature::Extraction,
        WorkerFeature::Protocols,
        WorkerFeature::Infilling,
        WorkerFeature::ProblemParts,
    ] {
        for endpoint in [None, Some("openai")] {
            let spec = spec(1, |spec| {
                use_feature(spec, feature);
                if endpoint.is_some() {
                    use_endpoint(spec, endpoint);
                }
            });
            let mut bench = TestBench::new();
            bench.on(submitted(&spec));
            let worker = |n| hello_offering(n, 1, &[("openai", None)]);
            assert_eq!(grants(&bench.join_as(1, worker(1))).len(), 0);
            assert_eq!(bench.view().stuck, [StallReason::NoFeature { feature }]);
            let mut newer = worker(2);
            newer.features = vec![feature];
            let effects = bench.join_as(2, newer);
            let granted = grants(&effects);
            assert_eq!((granted.len(), granted[0].0), (1, 2));
            let prompt = &spec.problems[0].completion;
            assert!(matches!(&granted[0].1.work, Work::Generate(work) if work.completion == *prompt));
            assert_eq!(bench.view().stuck, []);
        }
    }
    let feature = WorkerFeature::Completion;
    assert_eq!(
        StallReason::NoFeature { feature }.to_string(),
        "no generation worker can call a base model: those that could take the job are of an older release"
    );
}

#[test]
fn sample_gets_a_note_if_its_worker_lacks_the_extraction() {
    for (version, newest_feature, has_note) in [
        (ExtractionVersion::CURRENT, WorkerFeature::ProblemParts, false),
        (ExtractionVersion::CURRENT, WorkerFeature::Checks, true),
        (ExtractionVersion::SIXTH, WorkerFeature::Checks, false),
        (ExtractionVersion::SIXTH, WorkerFeature::PackagePrograms, true),
    ] {
        let spec = spec(1, |spec| spec.session.extraction_version = version);
        let mut bench = TestBench::new();
        bench.on(submitted(&spec));
        let mut worker = hello(1, 1, 0);
        worker.features = vec![WorkerFeature::Harness, newest_feature];
        bench.join_as(1, worker);

        bench.finish(1, lease(1), 1);

        let summary = bench.restart(&spec, 0).summary();
        let outcome = summary.problems[0]
            .generation
            .as_ref()
            .expect("the session has ended");
        let is_noted = outcome
            .notes
            .iter()
            .any(|note| note == ExtractionVersion::OLDER_NOTE);
        assert_eq!(is_noted, has_note, "{version:?} {newest_feature}");
    }
}

fn raising_run() -> Arc<RunSpec> {
    spec(2, |spec| {
        use_feature(spec, WorkerFeature::LongReasoning);
        use_endpoint(spec, Some("openai"));
    })
}

#[test]
fn run_that_only_older_workers_can_begin_keeps_their_limits() {
    let spec = raising_run();
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));

    bench.join_as(1, hello_offering(1, 1, &[("openai", None)]));
    assert_eq!(granted(&bench.on(Event::Ticked), 1), [generate(1)]);

    let bench = bench.restart(&spec, 0);
    assert_eq!(bench.view().spec.session.reasoning_max_tokens, None);
}

#[test]
fn begun_run_never_goes_on_with_older_limits() {
    let feature = WorkerFeature::LongReasoning;
    let mut bench = TestBench::new();
    bench.on(submitted(&raising_run()));
    let mut newer = hello_offering(1, 1, &[("openai", None)]);
    newer.features = vec![feature];
    bench.join_as(1, newer);

    bench.on(left(1));
    bench.join_as(2, hello_offering(2, 1, &[("openai", None)]));
    assert_eq!(granted(&bench.on(Event::Ticked), 2), []);
    assert_eq!(bench.view().stuck, [StallReason::NoFeature { feature }]);
}
