//! Judges the reference solutions before a run, to find problems that fail because of this machine's environment.
//!
//! Results are stored in the user's cache, so later runs in the same environment reuse them.

use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use futures_util::{StreamExt as _, TryStreamExt as _};
use roundhouse_judge::isolation::{IsolationDecision, IsolationFlags};
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_judge::{LoadedEvaluation, SandboxPool, cache_directory};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::{Digest, EvaluationSettings, Language, Verdict};
use roundhouse_server::driver::stamp;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;
use roundhouse_worker::prepare::{PreparedProblem, ProgramInput};

use crate::console::messages::{hint, note, warning};
use crate::data::problem_cache::{ReadProblem, WantedCases};
use crate::execute::local::run::LocalRun;
use crate::host::sandboxes;
use crate::spec::build::RunDraft;

/// The cache entry for a solution that passed.
const PASSED: &str = "passed";
/// The cache entry for a solution that failed.
const FAILED: &str = "failed";

/// A reference solution that is ready to be judged.
struct ReferenceSolution {
    id: String,
    evaluation: LoadedEvaluation,
    /// The cache file for this solution's result.
    file: Option<PathBuf>,
}

/// Returns the ids of the selected problems whose first Python solution fails. Returns `None` if this host is not
/// allowed to run programs, in which case the run's workers report the reason.
///
/// # Errors
/// Fails if the sandboxes cannot be created or a solution gets no verdict.
pub(crate) async fn failing(
    draft: &RunDraft<'_>,
    interpreter: &PythonInstallation,
    run: LocalRun<'_>,
) -> anyhow::Result<Option<Vec<String>>> {
    let flags = run.isolation();
    let mut settings = draft.spec(stamp()).evaluation;
    let reuses_results = std::mem::take(&mut settings.execution).reuse;
    let conditions = conditions(interpreter, flags);

    let prepare = |problem: anyhow::Result<ReadProblem>| {
        ReferenceSolution::prepare(problem?, draft, &settings, &conditions)
    };
    let references = || {
        let all = draft.reader(WantedCases::Judged).read(draft.problems.clone());
        all.map(&prepare).filter_map(Result::transpose)
    };

    let mut failing = Vec::new();
    let mut unknown = Vec::new();
    for reference in references() {
        let reference = reference?;
        let cached = if reuses_results {
            reference.cached_result()
        } else {
            None
        };
        match cached.as_deref() {
            Some(PASSED) => {}
            Some(FAILED) => failing.push(reference.id),
            _ => unknown.push(reference.id),
        }
    }

    if !unknown.is_empty() {
        let slots = NonZeroUsize::new(draft.eval_workers as usize).unwrap_or(NonZeroUsize::MIN);
        let toolchains = Toolchain::find_all(draft.survey.checker_language.as_slice());
        let (pool, admission) = sandboxes::start(interpreter, toolchains, slots, flags)?;
        if let IsolationDecision::Refused(_) = admission {
            return Ok(None);
        }
        if let Some(directory) = run.core_locks() {
            pool.share_capacity(directory)
                .context("create the lock files of the cores")?;
        }

        note!(
            "judging {} first; later runs reuse the results, and `--skip-references` leaves this out",
            counted(unknown.len(), "reference solution")
        );

        let is_unknown = |reference: &anyhow::Result<ReferenceSolution>| match reference {
            Ok(reference) => unknown.contains(&reference.id),
            Err(_) => true,
        };
        let judgements = references()
            .filter(is_unknown)
            .map(async |reference| reference?.judge(&pool).await);
        let failed_ids: Vec<Option<String>> = futures_util::stream::iter(judgements)
            .buffer_unordered(pool.sandboxes() * 2)
            .try_collect()
            .await?;
        failing.extend(failed_ids.into_iter().flatten());
    }

    let ids = draft.problems.iter().map(|problem| problem.source_id.clone());
    let failing: Vec<String> = ids.filter(|id| failing.contains(id)).collect();
    if !failing.is_empty() {
        warning!(
            "the reference solutions of {} of {} problems fail in this environment; these problems still \
             count",
            failing.len(),
            draft.problems.len()
        );
        hint!("REPORT.txt will name them; to see why they fail, run them with `--model reference --ids ID`");
    }
    Ok(Some(failing))
}

/// Describes everything about this machine on which a cached result depends.
fn conditions(interpreter: &PythonInstallation, flags: IsolationFlags) -> String {
    // The environment file's modification time changes with every installation, even one that only adds data.
    let installed = interpreter
        .environment_file()
        .and_then(|file| file.metadata().ok()?.modified().ok());
    let version = env!("CARGO_PKG_VERSION");
    let libraries = interpreter.libraries();

    format!("{version} {interpreter:?} {libraries:?} {installed:?} {flags:?}")
}

impl ReferenceSolution {
    /// Prepares the problem's first solution, if it has one.
    fn prepare(
        read: ReadProblem,
        draft: &RunDraft<'_>,
        settings: &EvaluationSettings,
        conditions: &str,
    ) -> anyhow::Result<Option<Self>> {
        let mut unpacked = read.outline.unpacked;
        unpacked.problem.tests.cases = read.cases;
        let problem = &unpacked.problem;
        let Some(solution) = read.outline.solutions.get(&Language::Python3) else {
            return Ok(None);
        };

        let prepared = PreparedProblem::new(problem, draft.rules.rule_for(&unpacked)?, &settings.tiers);
        let rules = draft.assembly(Language::Python3);
        let evaluation = prepared
            .prepare(ProgramInput::Code(solution), rules, settings)
            .evaluation;

        let key = Digest::compute(format!("{conditions} {:?}", evaluation.work).as_bytes());
        Ok(Some(Self {
            id: problem.source_id.clone(),
            file: cache_directory().map(|cache| cache.join("checked").join(key.to_string())),
            evaluation,
        }))
    }

    fn cached_result(&self) -> Option<String> {
        fs::read_to_string(self.file.as_ref()?).ok()
    }

    /// Judges the solution and caches the result. Returns the problem's id if the solution fails.
    async fn judge(self, pool: &SandboxPool) -> anyhow::Result<Option<String>> {
        let doing = format!("judge the reference solution of {}", quoted(&self.id));
        let report = pool.evaluate(self.evaluation).await.context(doing.clone())?;
        if let Some(case) = report.unjudged() {
            let reason = one_line(&case.stderr_tail, MESSAGE_CHARS_MAX);
            bail!(
                Diagnostic::new(format!("{doing}: {reason}"))
                    .hint("to start the run anyway, use `--skip-references`")
            );
        }

        let has_passed = report.verdict() == Verdict::Accepted;
        if let Some(file) = &self.file {
            // Ignore errors: a missing cache entry only slows down the next run.
            let _ = file.parent().map(fs::create_dir_all);
            let _ = fs::write(file, if has_passed { PASSED } else { FAILED });
        }
        Ok((!has_passed).then_some(self.id))
    }
}
