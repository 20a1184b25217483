//! What follows from a check of the models that answer now.

use std::collections::BTreeMap;

use roundhouse_core::runs::sources::Answerers;
use roundhouse_proto::SessionSettings;
use roundhouse_proto::diagnostic::Diagnostic;

use super::ModelCheck;
use super::renewal::CurrentModel;
use crate::messages::list::MessageList;

/// The models that answer to a session's names at the moment.
#[derive(Default)]
pub(crate) struct CurrentModels {
    pub(crate) answerers: Answerers,
    /// For each name, the error of a server that has not identified its model.
    pub(crate) errors: BTreeMap<String, String>,
}

impl CurrentModels {
    /// Checks that every model of the `earlier` answers can be compared with one of these.
    pub(crate) fn check_comparable(
        &self,
        earlier: &Answerers,
        session: &SessionSettings,
    ) -> Result<(), Diagnostic> {
        let mut known = session.models().into_iter().filter(|model| earlier.knows(model));
        let Some(reason) = known.find_map(|model| self.why_unknown(model)) else {
            return Ok(());
        };

        Err(Diagnostic::new(format!(
            "stored answers cannot be combined with new ones, because {reason}"
        ))
        .hint("repeat the command once the server answers; to ask for all samples again, add `--new`"))
    }

    /// Says whether a later stage would get the `model` that has answered the `first` one.
    pub(crate) fn check_stage(&self, first: &Answerers, model: &str) -> ModelCheck {
        match self.why_unknown(model) {
            Some(reason) => ModelCheck::Unanswered(reason),
            None => ModelCheck::compare(first, &self.answerers),
        }
    }

    /// Describes the `model` to `--new`, which keeps only the baselines that it has answered.
    pub(crate) fn for_kept_baselines(self, model: &str, messages: &mut MessageList) -> CurrentModel {
        if let Some(reason) = self.why_unknown(model) {
            messages.warning(format!(
                "the stored baseline may come from another model, because {reason}"
            ));
        }
        CurrentModel::Identified(self.answerers)
    }

    /// Says why no server has identified `model`, or returns `None` if one has.
    fn why_unknown(&self, model: &str) -> Option<String> {
        if self.answerers.knows(model) {
            return None;
        }

        let cause = self
            .errors
            .get(model)
            .map(|error| format!(": {error}"))
            .unwrap_or_default();
        Some(format!(
            "the server has not said which model answers to `{model}`{cause}"
        ))
    }
}
