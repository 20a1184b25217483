//! Failures that need no second run. Pure.
//!
//! A timeout is proven if the program also used up its overtime, which covers the load of the host. A function's failure
//! is proven if its process ended by itself, since its driver is the same after every start.

use roundhouse_proto::EvaluateWork;
use roundhouse_sandbox::{Crossed, Ended, Overtime, RunEnd, RunLimits};

use crate::plan::step::SIGKILL;

/// Whether another run would end in the same way, whatever the load and the start.
pub(crate) fn is_proven(end: &RunEnd, work: &EvaluateWork) -> bool {
    match (end.crossed, end.ended) {
        (Some(crossed), _) => crossed == Crossed::Overtime,
        (None, ended) => work.task.is_function() && matches!(ended, Ended::Exit(_)),
    }
}

/// Makes a run that went into overtime end as if it had been killed at its limit: nothing that a program does in
/// overtime counts. Returns whether it went into overtime.
pub(crate) fn discount_overtime(end: &mut RunEnd, limits: &RunLimits) -> bool {
    let is_overtime = limits.overtime == Overtime::Granted
        && (end.cpu_ms > limits.cpu_ms || end.crossed == Some(Crossed::Cpu));
    if is_overtime && end.crossed != Some(Crossed::Overtime) {
        end.crossed = Some(Crossed::Cpu);
        end.ended = Ended::Signal(SIGKILL);
        end.memory_bytes = end.memory_bytes.min(limits.memory_bytes);
        // It may say that memory ran out.
        end.stderr_tail.clear();
    }
    is_overtime
}
