//! Run specifications for simulated worlds.

use std::sync::Arc;

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::{DataSet, ModelAt, ReportLanguage, RunSpec};
use roundhouse_proto::{
    Comparator, Digest, EvaluationSettings, ProblemSpec, RunId, SessionSettings, TaskType, Tier, WorkerId,
};

/// Number of test cases in every test set.
pub(crate) const CASES: u32 = 4;

pub(crate) fn run_id(n: usize) -> RunId {
    format!("00000000-0000-4000-8000-{n:012x}")
        .parse()
        .expect("the UUID is valid")
}

pub(crate) fn worker_id(n: usize) -> WorkerId {
    format!("00000000-0000-4000-9000-{n:012x}")
        .parse()
        .expect("the UUID is valid")
}

/// Converts simulated time, in milliseconds, to a wall-clock timestamp.
pub(crate) fn stamp(ms: u64) -> WallTimestamp {
    WallTimestamp {
        unix_us: 1_700_000_000_000_000 + i64::try_from(ms).expect("simulated times fit") * 1_000,
        offset_s: 3_600,
    }
}

pub(crate) fn spec_blob(spec: &RunSpec) -> Digest {
    Digest::compute(format!("spec of {}", spec.run).as_bytes())
}

pub(crate) fn round_cases(problem: u32, round: u32) -> Digest {
    // No blob is ever read, so the digests need not match any real content.
    let mut address = [7; 32];
    address[..4].copy_from_slice(&problem.to_be_bytes());
    address[4..8].copy_from_slice(&round.to_be_bytes());
    Digest(address)
}

/// The settings that vary between simulated runs.
#[derive(Clone, Debug)]
pub(crate) struct RunRequest {
    /// The run's 1-based number. Runs with higher numbers are newer.
    pub(crate) n: usize,
    pub(crate) problems: u32,
    /// The 1-based positions of problems that have no test cases.
    pub(crate) untested: Vec<u32>,
    pub(crate) parallel: bool,
    pub(crate) staged: bool,
    pub(crate) attempts_max: u32,
    pub(crate) model_at: ModelAt,
    pub(crate) mixed_versions: bool,
    pub(crate) evaluate_rounds: bool,
}

impl RunRequest {
    pub(crate) fn spec(&self) -> Arc<RunSpec> {
        let problem = |position| {
            let is_tested = !self.untested.contains(&position);
            problem(position, is_tested)
        };
        let session = SessionSettings {
            max_rounds: 4,
            comparator: Comparator::Lines,
            ..SessionSettings::for_model("m")
        };
        let data_set = DataSet {
            benchmark: Default::default(),
            name: "small".to_owned(),
            path: "small.jsonl".to_owned(),
            paths: Vec::new(),
            sha256: Digest([1; 32]),
            format: "jsonl".to_owned(),
            rows: self.problems,
        };
        let started = stamp(u64::try_from(self.n).expect("the run number fits"));
        Arc::new(RunSpec {
            model_at: self.model_at.clone(),
            lang: ReportLanguage::En,
            evaluation: EvaluationSettings {
                mixed_versions: self.mixed_versions,
                ..EvaluationSettings::default()
            },
            parallel: self.parallel,
            staged: self.staged,
            workers: 2,
            eval_workers: 2,
            evaluate_rounds: self.evaluate_rounds,
            attempts_max: self.attempts_max,
            problems: (1..=self.problems).map(problem).collect(),
            ..RunSpec::new(run_id(self.n), started, session, data_set)
        })
    }
}

fn problem(position: u32, is_tested: bool) -> ProblemSpec {
    ProblemSpec {
        sample: 0,
        position,
        name: format!("problem_{position:03}"),
        source_id: format!("source {position}"),
        statement: Digest([2; 32]),
        tests: is_tested.then_some(Digest([3; 32])),
        tiers: if is_tested {
            vec![(Tier::Private, CASES)]
        } else {
            Vec::new()
        },
        public_cases: None,
        reference: None,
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
        task: TaskType::Stdio,
        time_limit_ms: Some(2_000),
        memory_limit_bytes: None,
    }
}
