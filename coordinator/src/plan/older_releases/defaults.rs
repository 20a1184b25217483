//! Keeps the settings of a comparison from release 0.5, in which a method and its baseline each had their own defaults.
//!
//! Such a comparison keeps its temperatures and its token limits, with a warning. With another `--baseline-samples`, it pays
//! only for the missing samples. A built-in or executable method also keeps its settings if an experiment has measured it on
//! the same problems before `--against-sampling` was added, unless the command has `--method-arg` or
//! `--baseline-samples auto`. If an external method's baseline had not begun, it gets 32,768 tokens.

use roundhouse_core::run::RunSpec;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::OlderRuns;
use super::protocol::EarlierSettings;
use crate::messages::list::MessageList;
use crate::plan::known::{KnownRun, StoredRun, WantedRun};
use crate::request::{Reuse, RunPurpose, RunRequest};
use crate::spec::inputs::{RunInputs, RunProblems};
use crate::spec::presets::fix_comparison_limit;

/// One side of a comparison, under both kinds of defaults.
pub struct DefaultsChoice {
    shared: RunSpec,
    own: RunSpec,
}

impl DefaultsChoice {
    /// Returns `None` if the run `spec` has no choice, or if the choice makes no difference.
    pub fn new<Place>(
        request: &RunRequest<Place>,
        spec: &RunSpec,
        inputs: &RunInputs,
        problems: &RunProblems,
    ) -> Option<Self> {
        let baseline = request.baseline?;
        if spec.stage.is_some() {
            return None;
        }

        let with_temperature = |temperature| {
            let mut options = request.options.clone();
            options.baseline_temperature = temperature;
            let session = inputs.choices(&options, problems);

            let mut spec = spec.clone();
            spec.session.sampling = session.sampling;
            spec.session.repeat_rules = session.repeat_rules;
            spec.session.reasoning_max_tokens = session.reasoning_max_tokens;
            spec.session.long_answer_max_tokens = session.long_answer_max_tokens;
            spec.session.call_rules = session.call_rules;
            spec
        };
        let shared = with_temperature(Some(baseline.temperature));
        let own = with_temperature(None);
        (shared.session != own.session).then_some(Self { shared, own })
    }

    /// Gives `request` the defaults under which its comparison was begun, if it was. Returns whether that changes it.
    pub fn apply<Place: Clone>(
        self,
        request: &mut RunRequest<Place>,
        earlier: Option<&EarlierSettings>,
        older: &OlderRuns<'_>,
        messages: &mut MessageList,
    ) -> bool {
        let may_change = match older.purpose {
            RunPurpose::Measured => older.reuse == Reuse::StoredRuns && is_old_kind(&self.own),
            RunPurpose::Baseline => may_have_lower_limit(request),
        };
        if !may_change || older.stored.is_empty() {
            return false;
        }

        let name = one_line(self.own.session.method_name(), NAME_CHARS_MAX);
        let [own, shared] = [self.own, self.shared].map(|mut spec| {
            if let Some(limit) = older.comparison_limit(&spec) {
                fix_comparison_limit(&mut spec.session, limit);
            }
            older.fit(&mut spec, "", &mut MessageList::default());
            WantedRun::new(&spec, earlier, older.purpose)
        });

        if older.purpose == RunPurpose::Baseline {
            let needs_shared = !baseline_keeps_own(&own, &shared, older.stored);
            if needs_shared {
                request.prepare_for_baseline();
            }
            return needs_shared;
        }

        // Release 0.5 had no later stages, so such a command continues its comparison only if both sides are stored.
        let is_new_comparison = request.has_auto_baseline() && !has_baseline(&own.run, older.stored);
        if is_new_comparison || !is_stored(&own, older.stored) || is_stored(&shared, older.stored) {
            return false;
        }

        messages.warning(format!(
            "`{name}` keeps the settings of its stored run, so its temperature and its limit of tokens may differ \
             from the baseline's"
        ));
        messages.hint("to ask both sides again with the same settings, add `--new`");
        request.options.baseline_temperature = None;
        true
    }
}

/// Whether a stored run has exactly the questions of `wanted`. It need not have finished.
fn is_stored(wanted: &WantedRun, stored: &[StoredRun]) -> bool {
    stored.iter().any(|stored| wanted.repeats(&stored.run))
}

/// Whether a stored run has several plain samples for the problems of `method`, under the same limit of tokens.
fn has_baseline(method: &KnownRun, stored: &[StoredRun]) -> bool {
    stored.iter().any(|StoredRun { run, .. }| {
        run.may_be_baseline()
            && run.has_subject_of(method)
            && problem_count(run) == problem_count(method)
            && run.fingerprints.part("max-tokens") == method.fingerprints.part("max-tokens")
    })
}

/// Whether a baseline has its own defaults. Release 0.6 may have drawn it again with the shared ones, so the defaults
/// under which it has more tries count.
fn baseline_keeps_own(own: &WantedRun, shared: &WantedRun, stored: &[StoredRun]) -> bool {
    if is_stored(own, stored) {
        return true;
    }

    let own_tries = stored_tries(&own.run, stored);
    own_tries > 0 && own_tries >= stored_tries(&shared.run, stored) && !is_stored(shared, stored)
}

/// Returns the most samples of each problem that one stored run has for `wanted`, if it has all problems.
fn stored_tries(wanted: &KnownRun, stored: &[StoredRun]) -> usize {
    let tries_in = |run: &KnownRun| {
        let tries = run.samples_per_problem.min(wanted.samples_per_problem) as usize;
        let shared_count = wanted.questions.count_shared_with(&run.questions);
        (shared_count == tries * problem_count(wanted)).then_some(tries)
    };
    stored
        .iter()
        .filter_map(|stored| tries_in(&stored.run))
        .max()
        .unwrap_or(0)
}

fn problem_count(run: &KnownRun) -> usize {
    run.questions.count() / run.samples_per_problem.max(1) as usize
}

/// Whether release 0.5 could run this method. It had neither Python functions nor arguments.
fn is_old_kind(spec: &RunSpec) -> bool {
    let external = spec.session.external.as_ref();
    external.is_none_or(|method| method.id.function.is_none() && method.arguments.is_empty())
}

/// Whether this is the baseline of an external method that keeps its own defaults, and so may choose a higher limit of
/// tokens. Unless such a baseline is stored, it must get the shared defaults.
fn may_have_lower_limit<Place>(request: &RunRequest<Place>) -> bool {
    let method = request.options.method.baseline_of.as_ref();
    request.options.baseline_temperature.is_none() && method.is_some_and(|method| method.is_external())
}
