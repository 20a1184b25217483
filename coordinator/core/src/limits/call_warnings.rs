//! Warns a run's user about the first begun answer that is discarded, and about the first long silence.

use std::collections::BTreeSet;

use roundhouse_proto::RunId;
use roundhouse_proto::link::{CallEnd, CallProgress, OutputVisibility};

use crate::effects::{Effects, ProgressEvent};
use crate::limits::health::RunModel;

/// The wait for a first token that causes a warning.
const LONG_SILENCE_MINUTES: u64 = 30;
/// The advice for a broken answer whose cause names no flag.
const BROKEN_ADVICE: &str = "if a gateway ends long calls, raise its time limit or lower `--max-tokens`";

/// The warnings that each run has had since the coordinator started.
#[derive(Debug, Default)]
pub(crate) struct CallWarnings {
    discarded: BTreeSet<RunId>,
    silent: BTreeSet<RunId>,
}

impl CallWarnings {
    pub(super) fn progressed(&mut self, model: &RunModel, progress: CallProgress, effects: &mut Effects) {
        let may_be_reasoning = progress.chunks_n == 0 || progress.visibility == OutputVisibility::Hidden;
        let is_long = progress.silent_ms >= LONG_SILENCE_MINUTES * 60_000;

        if may_be_reasoning && is_long && self.silent.insert(model.run) {
            let warning = format!(
                "a call to `{}` has received no token for {LONG_SILENCE_MINUTES} minutes; it keeps waiting, because \
                 the model may be reasoning in silence; `--first-token-timeout` limits this wait",
                model.name
            );
            effects.notify(model.run, ProgressEvent::Warning(warning.into()));
        }
    }

    /// Warns if a try has failed after its answer began.
    pub(super) fn ended(&mut self, run: RunId, end: &CallEnd, effects: &mut Effects) {
        let Some(cause) = &end.error else { return };
        if end.visibility.is_none() && end.answer_tokens.is_none() {
            return;
        }

        if end.is_broken && !end.has_remedy {
            self.warn_of_discard(run, &format!("{cause}; {BROKEN_ADVICE}"), effects);
        } else {
            self.warn_of_discard(run, cause, effects);
        }
    }

    /// Warns that a begun answer is given up, so that its session can leave a hung replica.
    pub(super) fn abandoned(&mut self, run: RunId, effects: &mut Effects) {
        self.warn_of_discard(
            run,
            "its server hangs, so the call moves to another replica of `--endpoint`",
            effects,
        );
    }

    /// Forgets the runs that have ended.
    pub(super) fn retain_runs(&mut self, is_open: impl Fn(RunId) -> bool) {
        self.discarded.retain(|run| is_open(*run));
        self.silent.retain(|run| is_open(*run));
    }

    fn warn_of_discard(&mut self, run: RunId, cause: &str, effects: &mut Effects) {
        if self.discarded.insert(run) {
            let warning = format!("an unfinished answer was discarded, and may still be billed: {cause}");
            effects.notify(run, ProgressEvent::Warning(warning.into()));
        }
    }
}
