//! A batch: the small test cases of a function in one process, since a fork takes longer than most of them.
//!
//! A batch can only pass test cases. It ends at the first one that fails, takes long or might leave state behind
//! (`batch.py`), and all that it has not passed get a process of their own. Its limits are at most those of one test case.

use std::os::fd::AsFd;

use roundhouse_proto::{CaseResult, EvaluateWork, TestSet, Verdict};
use roundhouse_sandbox::{self as sandbox, Crossed, Flow, Run, RunLimits, Start};

use super::{Judge, run_limits};
use crate::evaluate::audit::OutputHasher;
use crate::evaluate::function;
use crate::evaluate::gate::Entry;
use crate::evaluate::language::Driver;
use crate::evaluate::runner::{RunError, SandboxFailure, SandboxSlot};
use crate::evaluate::step::{Ran, Suspect};
use crate::evaluate::test_plan::not_run;

/// Fewer test cases are not worth a batch.
const CASES_MIN: usize = 3;
/// Most test cases of a batch.
const CASES_MAX: usize = 256;
/// A longer test case, with its prelude, is likely to take longer than a fork.
const CASE_BYTES_MAX: usize = 4 << 10;
/// CPU time of a batch, and so the most that it can waste.
const CPU_MS_MAX: u64 = 50;
/// Elapsed time of a batch.
const WALL_MS_MAX: u64 = 1_000;
/// Output of a batch: more than a line for each test case.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;

impl Judge<'_> {
    /// Runs the batch of a function, if it has one, and returns the test cases that it has passed.
    pub(super) fn run_batch(&self, slot: &mut SandboxSlot) -> Result<Vec<Ran>, RunError> {
        let (Some(name), Some((driver, cases))) = (&self.work.entry_point, members(self.tests)) else {
            return Ok(Vec::new());
        };
        let mut input = b"batch".to_vec();
        for (_, code) in &cases {
            input.push(0);
            input.extend(function::input(self.program.bytes, name, code));
        }
        let stdin = sandbox::seal(&input).and_then(|sealed| sandbox::reopen(sealed.as_fd()));
        let stdin = stdin.map_err(SandboxFailure::from)?;
        let run = Run {
            start: Start::Fork(driver.server()),
            stdin: stdin.as_fd(),
            limits: limits(self.work),
        };
        let mut output = Vec::new();
        let _pass = self.resources.gate.enter(Entry::Shared);
        let end = slot.run(self.program, &run, &mut |chunk| {
            output.extend_from_slice(chunk);
            Flow::Continue
        })?;
        // It is unknown which test case has written a warning or needed the memory.
        if !end.stderr_tail.is_empty() || !matches!(end.crossed, None | Some(Crossed::Cpu | Crossed::Wall)) {
            return Ok(Vec::new());
        }
        let output = String::from_utf8_lossy(&output);
        let lines = cases.iter().zip(output.split_inclusive('\n'));
        let passed = lines.map_while(|((case, code), line)| {
            let token = function::token(self.program.bytes, code);
            let (cpu_ms, wall_ms) = times(line.strip_prefix(&token)?)?;
            let result = CaseResult {
                not_run: false,
                cpu_ms,
                wall_ms,
                memory_bytes: end.memory_bytes,
                exit_code: Some(0),
                ..not_run(*case, Verdict::Accepted)
            };
            // An audit compares the output with that of a driver for one test case.
            let mut output = OutputHasher::default();
            output.feed(&function::passed(&token));
            (cpu_ms < run.limits.cpu_ms).then(|| Ran {
                result,
                crossed: None,
                output: Some(output.finish()),
                suspect: Suspect::Program,
                looks_uncompiled: false,
            })
        });
        Ok(passed.collect())
    }
}

/// The number and the code of a test case.
type Member<'t> = (u32, &'t [u8]);

/// The test cases of the batch, and their driver. None if there are too few.
fn members(tests: &TestSet) -> Option<(Driver, Vec<Member<'_>>)> {
    let driver = Driver::of(&tests.cases.first()?.input);
    let fits = |code: &[u8]| code.len() <= CASE_BYTES_MAX && !code.contains(&0) && Driver::of(code) == driver;
    let cases = (0..).zip(tests.cases.iter().map(|case| &*case.input));
    let cases: Vec<_> = cases.filter(|(_, code)| fits(code)).take(CASES_MAX).collect();
    (cases.len() >= CASES_MIN).then_some((driver, cases))
}

fn limits(work: &EvaluateWork) -> RunLimits {
    RunLimits {
        cpu_ms: work.limits.cpu_ms.min(CPU_MS_MAX),
        wall_ms: work.limits.wall_ms.min(WALL_MS_MAX),
        output_bytes: work.limits.output_bytes.min(OUTPUT_BYTES_MAX),
        ..run_limits(work)
    }
}

/// The CPU time and the elapsed time in a line behind its token, in milliseconds.
fn times(rest: &str) -> Option<(u64, u64)> {
    let (cpu, wall) = rest.strip_prefix(' ')?.strip_suffix('\n')?.split_once(' ')?;
    let ms = |us: &str| Some(us.parse::<u64>().ok()?.div_ceil(1000));
    ms(cpu).zip(ms(wall))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_line_has_times() {
        assert_eq!(times(" 40 2001\n"), Some((1, 3)));
        for rest in [
            "",
            " 40 2001",
            " 40\n",
            " passed\n",
            "40 1\n",
            " -1 1\n",
            " 1 2 3\n",
        ] {
            assert_eq!(times(rest), None, "{rest}");
        }
    }
}
