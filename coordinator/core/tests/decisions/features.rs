//! Tests that sessions are only assigned to generation workers that support the features they need.

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::StallReason;
use roundhouse_proto::{Completion, CompletionPrompt, Digest, PromptSet, Work, WorkerFeature};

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
