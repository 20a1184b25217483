//! Finds out whether a score rests on tests that the method could see.

use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::run::benchmark::rests_on_public_tests;
use roundhouse_proto::{ProblemSpec, SessionEvent, SessionSettings, TesterMode};

use crate::model::test_caveats::{OnlyPublicTests, TestCaveats, TestsRun};

impl TestCaveats {
    pub(super) fn for_run(run: &RunSummary) -> Self {
        // A later stage has no score of its own.
        if run.spec.stage.is_some() {
            return Self::default();
        }

        Self {
            unused: run.spec.data_set.benchmark.unused_tests.clone(),
            only_public: only_public(run),
        }
    }
}

fn only_public(run: &RunSummary) -> Option<OnlyPublicTests> {
    let spec = &run.spec;
    let without_hidden = &spec.data_set.benchmark.without_hidden_tests;
    let mut found = OnlyPublicTests {
        samples: 0,
        of: spec
            .problems
            .iter()
            .filter(|problem| problem.case_count() > 0)
            .count(),
        lacks_hidden: !without_hidden.is_empty(),
        method_ran: TestsRun::Nothing,
    };

    for (problem, result) in spec.problems.iter().zip(&run.problems) {
        if problem.has_only_public_tests() || without_hidden.contains(&problem.source_id) {
            let requests = result
                .events
                .iter()
                .map(|event| tests_run(event, problem, &spec.session));
            found.method_ran = requests.fold(found.method_ran, Ord::max);
            found.samples += 1;
        }
    }

    let is_common = rests_on_public_tests(found.samples, found.of);
    let is_doubtful = found.lacks_hidden || found.method_ran != TestsRun::Nothing;
    (is_common && is_doubtful).then_some(found)
}

fn tests_run(event: &SessionEvent, problem: &ProblemSpec, session: &SessionSettings) -> TestsRun {
    let SessionEvent::TestRequest { cases, .. } = event else {
        return TestsRun::Nothing;
    };

    let has_public_tester = session.external.is_none()
        && matches!(session.tester, TesterMode::Public | TesterMode::PublicAndCases);
    if has_public_tester || problem.public_cases == Some(*cases) {
        TestsRun::PublicTests
    } else {
        TestsRun::OwnTests
    }
}
