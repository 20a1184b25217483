//! Handles a run's lost or corrupt blobs.
//!
//! A run still finishes if blobs are lost. Lost text is replaced by a note. A problem whose evaluation report is lost
//! has no verdict and counts as an infrastructure error.

use bytes::Bytes;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::file_marks::LOST;
use roundhouse_proto::{Failure, FailureClass, Payload, ProblemSpec};
use roundhouse_storage::store::format_error_chain;

use super::blobs::{BlobReader, content};
use super::error::ReportError;
use super::judged::{JudgedProblem, report_of};

/// Log filters name this target, so it does not follow the module's path.
const LOG_TARGET: &str = "roundhouse_results::report::losses";

/// Returns a payload's content, or a placeholder note if it is lost.
pub(crate) fn content_or_note(
    payload: &Payload,
    problem: &str,
    what: &'static str,
    blobs: &dyn BlobReader,
) -> Result<Bytes, ReportError> {
    match content(payload, problem, what, blobs) {
        Err(error) if error.is_loss() => {
            let error = format_error_chain(&error);
            tracing::error!(
                target: LOG_TARGET,
                error,
                "a stored text is lost; its file in the run directory gives the reason"
            );
            Ok(format!("{LOST}{error}\n").into())
        }
        found => found,
    }
}

/// Returns a copy of the summary. In the copy, a problem whose evaluation report is lost has an infrastructure error
/// instead of a verdict.
///
/// # Errors
/// Fails if a blob is temporarily unreadable, in which case a retry may succeed.
pub(crate) fn with_losses(run: &RunSummary, blobs: &dyn BlobReader) -> Result<RunSummary, ReportError> {
    let mut run = run.clone();
    for (spec, problem) in run.spec.problems.iter().zip(&mut run.problems) {
        match check_evaluation(&run.spec, spec, problem, blobs) {
            Ok(()) => {}
            Err(error) if error.is_loss() => {
                let message = format_error_chain(&error);
                tracing::error!(target: LOG_TARGET, problem = spec.name, message, "a verdict is lost");
                problem.outcome = ProblemOutcome::Error(Failure::new(FailureClass::InfraFatal, message));
            }
            Err(error) => return Err(error),
        }
    }

    if run.status == RunState::Complete {
        run.status = RunState::incomplete("verdicts are lost");
    }
    Ok(run)
}

/// Checks that a problem's evaluation report and its tests can be read.
fn check_evaluation(
    run: &RunSpec,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<(), ReportError> {
    if let Some(report) = report_of(spec, problem, blobs)? {
        JudgedProblem::read(run, spec, &report, blobs)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::Digest;
    use roundhouse_storage::blobs::BlobStore;

    use super::*;
    use crate::files::judged::report_of;
    use crate::files::run_dir::RunDir;
    use roundhouse_tests::run_fixture::Fixture;

    #[test]
    fn lost_verdict_becomes_infrastructure_error() {
        let mut fixture = Fixture::mixed();
        let passed = |run: &RunSummary| {
            run.problems
                .iter()
                .filter(|problem| problem.outcome.is_pass())
                .count()
        };
        let is_judged =
            |outcome: &ProblemOutcome| matches!(outcome, ProblemOutcome::Judged { report: Some(_), .. });
        let lost = fixture
            .run
            .problems
            .iter()
            .position(|problem| is_judged(&problem.outcome));
        let lost = lost.unwrap();
        let ProblemOutcome::Judged {
            report: Some(Payload::Blob(digest)),
            ..
        } = fixture.run.problems[lost].outcome
        else {
            panic!("its report is stored as a blob");
        };
        fixture.blobs.remove(&digest);
        let others = {
            let mut run = fixture.run.clone();
            run.problems.remove(lost);
            passed(&run)
        };
        let temp = tempfile::tempdir().unwrap();
        let run_dir = RunDir::open(temp.path()).unwrap();
        run_dir.write_reports(&fixture.run, &fixture.reader()).unwrap();
        let summary = std::fs::read(temp.path().join("summary.json")).unwrap();
        let summary: serde_json::Value = serde_json::from_slice(&summary).unwrap();
        let result = &summary["results"][lost];
        assert_eq!(result["outcome"], "error");
        let message = result["error"]["message"].as_str().unwrap();
        assert!(
            message.starts_with("read the evaluation report of `"),
            "{message}"
        );
        assert_eq!(summary["summary"]["passed"], others);
        assert!(temp.path().join("REPORT.txt").exists());
    }

    #[test]
    fn damaged_test_set_is_a_loss_wherever_the_damage_is() {
        let fixture = Fixture::sample();
        let (run, fixture_blobs) = (&fixture.run, fixture.reader());
        let (spec, temp) = (&run.spec.problems[0], tempfile::tempdir().unwrap());
        let report = report_of(spec, &run.problems[0], &fixture_blobs)
            .unwrap()
            .unwrap();
        let tests = fixture_blobs.read_blob(&spec.tests.unwrap()).unwrap();
        let blobs = BlobStore::open(temp.path()).unwrap();
        let digest = blobs.put(&tests).unwrap();
        let judge = |blobs: &dyn BlobReader| JudgedProblem::read(&run.spec, spec, &report, blobs);
        assert_eq!(
            judge(&blobs).unwrap().evaluation,
            judge(&fixture_blobs).unwrap().evaluation
        );
        for at in 0..tests.len() {
            let mut damaged = tests.to_vec();
            damaged[at] ^= 0x81;
            std::fs::write(digest.path_in(&temp.path().join("blobs")), damaged).unwrap();
            let error = judge(&blobs).err().unwrap();
            assert!(
                error.is_loss() && matches!(error, ReportError::Blob { .. }),
                "{error}"
            );
        }
    }

    #[test]
    fn note_replaces_only_permanently_lost_text() {
        let digest = Digest::compute(b"gone");
        let reading = |kind: std::io::ErrorKind| {
            let read = move |_: &Digest| Err(kind.into());
            content_or_note(&Payload::Blob(digest), "problem_001", "statement", &read)
        };
        let found = reading(std::io::ErrorKind::NotFound).unwrap();
        let found = std::str::from_utf8(&found).unwrap();
        assert!(
            found.starts_with("# lost: read the statement of `problem_001`: "),
            "{found}"
        );
        assert!(reading(std::io::ErrorKind::Other).is_err());
    }
}
