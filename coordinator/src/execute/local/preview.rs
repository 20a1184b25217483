//! `--dry-run` and `--confirm-cost`: shows the steps and what they would cost, before any of them starts.

use roundhouse_core::run::ModelAt;
use roundhouse_server::driver::stamp;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::note;
use crate::console::prompt::confirm;
use crate::console::table::print;
use crate::request::Approval;
use crate::spec::build::RunDraft;
use crate::spec::estimate::RunEstimate;

/// Shows the estimate if the user has asked for it, and returns whether the runs start.
pub(super) fn is_approved(approval: Approval, estimate: impl FnOnce() -> String) -> anyhow::Result<bool> {
    match approval {
        Approval::Given => Ok(true),
        Approval::DryRun => {
            print(&estimate())?;
            Ok(false)
        }
        Approval::Ask => confirm(&format!("{}start the run?", estimate()))?.ok_or_else(|| {
            usage("`--confirm-cost` needs a terminal to ask on").hint("print the estimate with `--dry-run`")
        }),
    }
}

/// Like [`is_approved`], for a run that is not part of an experiment.
pub(super) fn is_run_approved(approval: Approval, draft: &RunDraft<'_>) -> anyhow::Result<bool> {
    if approval != Approval::Given && draft.model_at == ModelAt::Offline {
        note!("this is an offline model; its answers cost nothing");
        return Ok(approval == Approval::Ask);
    }

    is_approved(approval, || {
        let spec = draft.spec(stamp());
        let statements = draft.statement_lengths().repeat(draft.samples() as usize);
        RunEstimate::compute(&spec.session, &spec.calls, &statements, draft.workers).text()
    })
}
