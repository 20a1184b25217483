//! Tests of a run that shares its slots with the runs of other coordinators.

use roundhouse_core::Event;

use crate::expected::*;
use crate::spec::*;

#[test]
fn limit_holds_back_new_sessions_until_a_restart() {
    let limit = |sessions_max| Event::SessionsLimited {
        run: run(),
        sessions_max,
    };
    let spec = spec(5, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);

    bench.on(limit(0));
    bench.join(2, 2, 4, 0);
    assert_eq!(bench.view().leased_job_count, 1);

    bench.on(limit(3));
    assert_eq!(bench.view().leased_job_count, 3);

    let mut bench = bench.restart(&spec, 0);
    bench.join(3, 3, 5, 0);
    assert_eq!(bench.view().leased_job_count, 5);
}
