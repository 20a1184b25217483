//! Tests a client that drives a comparison itself, as it does if it or its coordinator is of an older release.

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::older_coordinator::disguise;

use super::assert_has;
use super::study::{ALL_CALLS, BEFORE_STAGES, Study};
use crate::cluster::assert_code;

#[test]
fn driving_client_gets_no_second_driver() {
    let study = Study::on(Fleet::start());
    let older = disguise(study.fleet.address().to_owned());
    let submit = |flags: &str| {
        let ran = study.fleet.place.shell(&format!(
            "coordinator {} --coordinator http://{older}",
            Study::submit_line(flags)
        ));
        assert_code(&ran, 0);
        ran.stderr + &ran.stdout
    };

    assert_has(&submit(""), "only its first stage");
    assert_eq!(study.finish(), BEFORE_STAGES);
    let output = submit("--wait");
    assert_has(
        &study.command("fetch paper", 0),
        "the coordinator has no conclusion",
    );

    study.submit("", 0);
    assert_eq!(
        (study.finish(), study.checks(), study.fleet.runs().len()),
        (ALL_CALLS, 4, 4)
    );
    assert_has(&output, &study.fetch());
}
