//! What `dataset verify` adds for contest packages: it compares submissions with their labels, and derives the time
//! limits that packages do not state.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use roundhouse_dataset::UnpackedProblem;
use roundhouse_dataset::contest::submissions::{
    LimitDerivation, Submission, SubmissionLabel, TIME_LIMITS_FILE, read_time_limits, write_time_limits,
};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::{EvaluationReport, Language, Verdict};
use roundhouse_storage::new_file::NewFile;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use serde::Serialize;

use super::JudgedProgram;
use crate::console::messages::{note, warning};

/// The time limit of the submissions from which a limit is derived.
const MEASURING_LIMIT_MS: u64 = 60_000;

/// What happened to a package's submission.
#[derive(Debug, Serialize)]
pub(super) struct JudgedSubmission {
    #[serde(flatten)]
    pub(super) submission: Submission,
    pub(super) is_as_labelled: bool,
    points: Option<f64>,
    points_max: Option<f64>,
    /// The CPU time of its slowest test.
    slowest_ms: u64,
    time_limit_ms: u64,
}

/// The problems without a time limit, by id. The submissions that decide their limits are judged before all others.
#[derive(Default)]
pub(super) struct MissingLimits(BTreeMap<String, MissingLimit>);

struct MissingLimit {
    rule: LimitDerivation,
    file: PathBuf,
    derived_ms: Option<u64>,
}

/// Which of a problem's submissions are judged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VerificationPass {
    /// Those that decide a missing limit.
    Measuring,
    /// All others.
    Checking,
}

impl JudgedSubmission {
    pub(super) fn of(submission: Submission, report: &EvaluationReport, time_limit_ms: u64) -> Self {
        let (label, verdict) = (submission.label, report.verdict());
        let is_shown = report
            .cases
            .iter()
            .any(|case| !case.not_run && label.is_shown_by(case.verdict));
        Self {
            is_as_labelled: match (label, verdict) {
                (SubmissionLabel::Accepted, _) => verdict == Verdict::Accepted,
                (_, Verdict::Accepted | Verdict::InternalError) => false,
                (SubmissionLabel::PartiallyAccepted, _) => {
                    report.points.is_some_and(|it| it.earned_micros > 0)
                }
                _ => is_shown,
            },
            submission,
            points: report.points.map(Points::earned),
            points_max: report.points.map(Points::max),
            slowest_ms: report.cases.iter().map(|case| case.cpu_ms).max().unwrap_or(0),
            time_limit_ms,
        }
    }

    /// Names the submission, with its points if the problem has any.
    pub(super) fn title(&self) -> String {
        let points = self
            .points
            .zip(self.points_max)
            .map(|(points, max)| format!(" ({points} of {max} points)"));
        one_line(&self.submission.file, NAME_CHARS_MAX) + &points.unwrap_or_default()
    }
}

impl MissingLimits {
    /// Notes a problem if it needs a limit, and its format says how to derive one.
    pub(super) fn add(&mut self, unpacked: &UnpackedProblem) {
        if let Some(package) = unpacked
            .package
            .as_ref()
            .filter(|_| unpacked.problem.time_limit_ms.is_none())
            && let Some(rule) = package.derivation
        {
            let (file, derived_ms) = (package.limits_file.clone(), None);
            self.0.insert(
                unpacked.problem.source_id.clone(),
                MissingLimit {
                    rule,
                    file,
                    derived_ms,
                },
            );
        }
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// Leaves a problem the submissions and the time limit of one pass.
    pub(super) fn prepare(&self, mut unpacked: UnpackedProblem, pass: VerificationPass) -> UnpackedProblem {
        let problem = &mut unpacked.problem;
        if let Some((missing, package)) = self.0.get(&problem.source_id).zip(unpacked.package.as_ref()) {
            let is_measuring = pass == VerificationPass::Measuring;
            for programs in [&mut problem.solutions, &mut problem.incorrect_solutions] {
                programs.retain(|it| {
                    missing.rule.counts(package.submissions[it.index as usize].label) == is_measuring
                });
            }
            problem.time_limit_ms = if is_measuring {
                Some(MEASURING_LIMIT_MS)
            } else {
                missing.derived_ms
            };
        }
        unpacked
    }

    /// Derives the limits from the first pass, and adds them to their files.
    pub(super) fn derive(&mut self, measured: &mut [JudgedProgram]) -> anyhow::Result<()> {
        let (mut by_file, mut raised_by_python_n) = (BTreeMap::<_, BTreeMap<_, _>>::new(), 0);
        for (id, missing) in &mut self.0 {
            let own = measured.iter_mut().filter(|judged| judged.problem == *id);
            let own = Vec::from_iter(own.filter_map(|judged| {
                Some((
                    judged.submission.as_mut()?,
                    judged.language == Language::Python3.as_str(),
                ))
            }));
            let [all_ms, others_ms] = [true, false].map(|counts_python| {
                let counted = own
                    .iter()
                    .filter(|(it, is_python)| it.is_as_labelled && (counts_python || !is_python));
                counted.map(|(it, _)| missing.rule.limit_ms(it.slowest_ms)).max()
            });
            raised_by_python_n += usize::from(others_ms.is_some() && others_ms < all_ms);
            missing.derived_ms = all_ms;
            if let Some(limit_ms) = missing.derived_ms {
                own.into_iter().for_each(|(it, _)| it.time_limit_ms = limit_ms);
                by_file
                    .entry(&missing.file)
                    .or_default()
                    .insert(id.clone(), limit_ms);
            }
        }
        for (path, derived) in by_file {
            let derived_n = derived.len();
            let write = || {
                let mut limits = read_time_limits(path).map_err(|why| anyhow!(why))?;
                limits.extend(derived);
                let mut file = NewFile::create(path)?;
                write_time_limits(&limits, &mut file)?;
                anyhow::Ok(file.finish()?)
            };
            write().with_context(|| format!("write the time limits to `{}`", path.display()))?;
            note!(
                "wrote {} to `{}`, where runs find them",
                counted(derived_n, "time limit"),
                path.display()
            );
        }
        if raised_by_python_n > 0 {
            warning!(
                "Python submissions raised {}; most contests run them with the faster PyPy, and have lower limits\n\
                 hint: for a run in C++, delete `{TIME_LIMITS_FILE}` and verify again with `--languages cpp`",
                counted(raised_by_python_n, "time limit")
            );
        }
        Ok(())
    }
}

/// Prints a line for each package. Its slowest accepted submission shows whether this host is fast enough.
pub(super) fn print(programs: &[JudgedProgram], out: &mut impl Write) -> io::Result<()> {
    for of_problem in programs.chunk_by(|one, next| one.problem == next.problem) {
        let all = Vec::from_iter(of_problem.iter().filter_map(|judged| judged.submission.as_ref()));
        if all.is_empty() {
            continue;
        }
        let (id, agreeing_n) = (
            &of_problem[0].problem,
            all.iter().filter(|it| it.is_as_labelled).count(),
        );
        write!(
            out,
            "{}: {agreeing_n} of {} as labelled",
            one_line(id, NAME_CHARS_MAX),
            counted(all.len(), "submission")
        )?;
        let accepted = all
            .iter()
            .filter(|it| it.submission.label == SubmissionLabel::Accepted);
        if let Some(slowest) = accepted.max_by_key(|it| it.slowest_ms) {
            let [took, limit] = [slowest.slowest_ms, slowest.time_limit_ms].map(|ms| ms as f64 / 1_000.0);
            write!(out, "; the slowest accepted one took {took:.2} s of {limit} s")?;
        }
        writeln!(out)?;
    }
    Ok(())
}
