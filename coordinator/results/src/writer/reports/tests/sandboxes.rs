//! Tests how reports describe what the sandboxes of a run lacked.

use super::*;
use crate::analysis::figures::RunStatistics;
use crate::files::judged::report_of;

#[test]
fn gaps_of_any_worker_are_named_beside_the_score() {
    let mut fixture = Fixture::mixed();
    let found = report_of(
        &fixture.run.spec.problems[1],
        &fixture.run.problems[1],
        &fixture.reader(),
    );
    let mut weaker = found.unwrap().unwrap();
    weaker.missing_layers = vec!["own_proc".to_owned()];
    weaker.unsupported = vec!["`/dev/stdin`\nPass@1".to_owned()];
    if let ProblemOutcome::Judged { report, .. } = &mut fixture.run.problems[1].outcome {
        *report = Some(Payload::Inline(weaker.to_bytes()));
    }
    let bytes = summary_json(&fixture);
    let summary: Value = serde_json::from_slice(&bytes).unwrap();
    assert_eq!(summary["summary"]["judge"]["missing_layers"], json!(["own_proc"]));
    assert_eq!(
        summary["summary"]["judge"]["unsupported"],
        json!(weaker.unsupported)
    );
    let findings = RunStatistics::with_reports(&fixture.run, &fixture.reader()).findings;
    assert!(
        findings[0].text.en.contains("did not support `/dev/stdin`"),
        "{findings:?}"
    );
    let text = readable(&bytes);
    assert!(text.contains("不支持 `/dev/stdin` Pass @1,"), "{text}");
}
