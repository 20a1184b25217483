//! Keeps the settings of a comparison from release 0.5, in which a method and its baseline each had their own defaults.

use roundhouse_core::run::RunSpec;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::packages::OlderRuns;
use super::protocol::EarlierSettings;
use crate::message_list::MessageList;
use crate::plan::known::WantedRun;
use crate::request::{Reuse, RunPurpose, RunRequest};
use crate::spec::inputs::{RunInputs, RunProblems};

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
        let is_stored = |mut spec: RunSpec| {
            older.fit_packages(&mut spec, "", &mut MessageList::default());
            let wanted = WantedRun::new(&spec, earlier, older.purpose);
            older.stored.iter().any(|stored| wanted.repeats(&stored.run))
        };

        if older.purpose == RunPurpose::Baseline {
            let needs_shared = may_have_lower_limit(request) && !is_stored(self.own);
            if needs_shared {
                request.prepare_for_baseline();
            }
            return needs_shared;
        }

        let name = one_line(self.own.session.method_name(), NAME_CHARS_MAX);
        let may_keep =
            older.reuse == Reuse::StoredRuns && !request.has_auto_baseline() && is_old_kind(&self.own);
        if !may_keep || !is_stored(self.own) || is_stored(self.shared) {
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

/// Whether release 0.5 could run this method. It had neither Python functions nor arguments.
fn is_old_kind(spec: &RunSpec) -> bool {
    let external = spec.session.external.as_ref();
    external.is_none_or(|method| method.id.function.is_none() && method.arguments.is_empty())
}

/// Whether this is the baseline of an external method that keeps its own defaults, and so may choose a higher limit of
/// tokens. Unless such a baseline is stored, it must get the shared defaults.
fn may_have_lower_limit<Place>(request: &RunRequest<Place>) -> bool {
    let method = request.options.method.baseline_of.as_ref();
    request.options.baseline_temperature.is_none() && method.is_some_and(|method| method.external().is_some())
}
