//! Pure functions that derive a verdict from a finished run. Verdicts take precedence in the order defined by
//! [`Verdict`].

use roundhouse_proto::{EvaluateWork, Language, Verdict};
use roundhouse_sandbox::{CrossedLimit, ProcessTermination, RunEnd};

/// `SIGXCPU`: the kernel may enforce the CPU limit before the sandbox does.
pub(crate) const CPU_LIMIT_SIGNAL: i32 = 24;
/// `SIGVTALRM`: a function call has exceeded both its time limit and the extra time that its test allows.
pub(crate) const CALL_OVERTIME_SIGNAL: i32 = 26;
/// `SIGVTALRM`, `SIGPROF` and `SIGALRM`: the timer signals that a function's tests may use to limit each call.
const TIMER_SIGNALS: [i32; 3] = [CALL_OVERTIME_SIGNAL, 27, CALL_WALL_SIGNAL];
/// `SIGALRM`: the wall-clock timer, which keeps running while an overloaded host delays a function call.
const CALL_WALL_SIGNAL: i32 = 14;
/// The harnesses in stored runs set the wall-clock timer to a function call's time limit plus a margin of at least this
/// many milliseconds. If the host delayed the call by less than this margin, the timeout is the program's own fault.
const CALL_DELAY_MS_MAX: u64 = 17_000;

/// The result of comparing stdout with the expected output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputMatch {
    /// The output matches.
    Agrees,
    /// The output differs.
    Differs,
    /// The program exited before its function was tested.
    Unfinished,
    /// The program was stopped early, because its output had already diverged.
    StoppedAsWrong,
    /// A test that shares the program's source file ended without printing its success marker. The test's stderr
    /// determines the verdict.
    Unproven,
}

/// Whether a run ended because the host was overloaded, in which case the result says nothing about the program.
pub(crate) fn is_starved(end: &RunEnd, work: &EvaluateWork) -> bool {
    match (end.crossed, end.ended) {
        (None, ProcessTermination::Signal(CALL_WALL_SIGNAL)) => {
            work.task.is_function() && end.delay_ms >= CALL_DELAY_MS_MAX
        }
        (crossed, _) => crossed == Some(CrossedLimit::Starved),
    }
}

/// Returns the verdict for a finished run that was not cut short by host overload. Compile errors and infrastructure
/// errors are determined elsewhere, except for syntax errors in a source file that holds both the program and its test.
///
/// A program that was stopped because of incorrect output gets the verdict "wrong answer", regardless of how it ended.
/// Otherwise, the verdict would depend on a race between the program and the stop request.
pub(crate) fn verdict_of(end: &RunEnd, output: OutputMatch, work: &EvaluateWork) -> Verdict {
    if output == OutputMatch::StoppedAsWrong {
        return Verdict::WrongAnswer;
    }

    let joined_verdict =
        (output == OutputMatch::Unproven).then(|| joined_failure(&end.stderr_tail, work.language));
    let has_crashed = output == OutputMatch::Unfinished
        || (joined_verdict.is_none() && is_failed(end, work.case_rules.ignore_exit_status));
    let candidates = [
        (Verdict::MemoryLimit, is_out_of_memory(end, work)),
        (Verdict::TimeLimit, is_out_of_time(end, work)),
        (Verdict::OutputLimit, end.crossed == Some(CrossedLimit::Output)),
        (Verdict::RuntimeError, has_crashed),
        (Verdict::WrongAnswer, output == OutputMatch::Differs),
    ];

    candidates
        .into_iter()
        .filter(|(_, applies)| *applies)
        .map(|(verdict, _)| verdict)
        .chain(joined_verdict)
        .max()
        .unwrap_or(Verdict::Accepted)
}

/// Returns the verdict for a failed test that shares the program's source file.
fn joined_failure(stderr_tail: &[u8], language: Language) -> Verdict {
    let stderr = String::from_utf8_lossy(stderr_tail);
    let is_shown = |text: &String| stderr.contains(text);
    match language.joined() {
        Ok(joined) if joined.syntax_error.iter().any(is_shown) => Verdict::CompileError,
        Ok(joined) if joined.failed_checks.iter().any(is_shown) => Verdict::WrongAnswer,
        Ok(_) | Err(_) => Verdict::RuntimeError,
    }
}

fn is_out_of_memory(end: &RunEnd, work: &EvaluateWork) -> bool {
    if end.crossed == Some(CrossedLimit::Memory) || end.memory_bytes > work.limits.memory_bytes {
        return true;
    }

    match work.language {
        Language::Python3 | Language::Pypy3 => {
            matches!(end.ended, ProcessTermination::Exit(status) if status != 0)
                && ended_by_memory_error(&end.stderr_tail)
        }
        language => {
            end.ended != ProcessTermination::Exit(0) && reports_out_of_memory(&end.stderr_tail, language)
        }
    }
}

fn is_out_of_time(end: &RunEnd, work: &EvaluateWork) -> bool {
    // A program that has exceeded its CPU limit may exit on its own before it is killed.
    has_crossed_time_limit(end)
        || end.cpu_ms > work.limits.cpu_ms
        || end.ended == ProcessTermination::Signal(CPU_LIMIT_SIGNAL)
        || work.task.is_function() && TIMER_SIGNALS.map(ProcessTermination::Signal).contains(&end.ended)
}

/// Whether the sandbox saw the run exceed its CPU or wall-clock limit.
pub(crate) fn has_crossed_time_limit(end: &RunEnd) -> bool {
    matches!(
        end.crossed,
        Some(CrossedLimit::Overtime | CrossedLimit::Cpu | CrossedLimit::Wall)
    )
}

/// Whether the process failed. Being killed by a signal is a failure even if the exit status is ignored, because no
/// program ends that way deliberately.
fn is_failed(end: &RunEnd, ignore_exit_status: bool) -> bool {
    match end.ended {
        ProcessTermination::Exit(status) => status != 0 && !ignore_exit_status,
        ProcessTermination::Signal(_) => true,
    }
}

/// Whether stderr contains the language runtime's out-of-memory message.
fn reports_out_of_memory(stderr_tail: &[u8], language: Language) -> bool {
    let message = language.definition().out_of_memory.as_ref();
    message.is_some_and(|message| String::from_utf8_lossy(stderr_tail).contains(message))
}

/// Whether stderr ends with an uncaught `MemoryError`, including numpy's variant.
fn ended_by_memory_error(stderr_tail: &[u8]) -> bool {
    let text = String::from_utf8_lossy(stderr_tail);
    let last = text.trim_end().lines().next_back().unwrap_or_default();
    let exception = last.split(':').next().unwrap_or_default();
    let name = exception.rsplit('.').next().unwrap_or_default();
    matches!(name, "MemoryError" | "_ArrayMemoryError")
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::CaseRules;

    use super::*;
    use crate::tests::fake::{ended, work};

    fn verdict(end: &RunEnd, output: OutputMatch) -> Verdict {
        verdict_of(end, output, &work())
    }

    #[test]
    fn successful_exit_is_judged_by_output() {
        assert_eq!(
            verdict(&ended(ProcessTermination::Exit(0)), OutputMatch::Agrees),
            Verdict::Accepted
        );
        assert_eq!(
            verdict(&ended(ProcessTermination::Exit(0)), OutputMatch::Differs),
            Verdict::WrongAnswer
        );
    }

    #[test]
    fn ignoring_exit_status_does_not_ignore_signals() {
        let ignoring = EvaluateWork {
            case_rules: CaseRules {
                ignore_exit_status: true,
                ..work().case_rules
            },
            ..work()
        };
        for (end, counted, ignored) in [
            (
                ProcessTermination::Exit(3),
                Verdict::RuntimeError,
                Verdict::Accepted,
            ),
            (
                ProcessTermination::Signal(11),
                Verdict::RuntimeError,
                Verdict::RuntimeError,
            ),
        ] {
            assert_eq!(verdict(&ended(end), OutputMatch::Agrees), counted);
            assert_eq!(verdict_of(&ended(end), OutputMatch::Agrees, &ignoring), ignored);
        }
    }

    #[test]
    fn exit_before_test_is_a_runtime_error() {
        let ignoring = EvaluateWork {
            case_rules: CaseRules {
                ignore_exit_status: true,
                ..work().case_rules
            },
            ..work()
        };
        for work in [work(), ignoring] {
            for status in [0, 1] {
                let end = ended(ProcessTermination::Exit(status));
                let found = verdict_of(&end, OutputMatch::Unfinished, &work);
                assert_eq!(found, Verdict::RuntimeError);
            }
        }
    }

    #[test]
    fn exceeded_limit_overrides_signal_and_output() {
        for (crossed, expected) in [
            (CrossedLimit::Memory, Verdict::MemoryLimit),
            (CrossedLimit::Cpu, Verdict::TimeLimit),
            (CrossedLimit::Wall, Verdict::TimeLimit),
            (CrossedLimit::Output, Verdict::OutputLimit),
        ] {
            let end = RunEnd {
                crossed: Some(crossed),
                ..ended(ProcessTermination::Signal(9))
            };
            assert_eq!(verdict(&end, OutputMatch::Differs), expected);
        }
    }

    #[test]
    fn only_timer_and_cpu_signals_mean_timeout() {
        let function = EvaluateWork {
            task: roundhouse_proto::TaskType::function("f"),
            ..work()
        };
        for signal in TIMER_SIGNALS {
            let end = ended(ProcessTermination::Signal(signal));
            assert_eq!(
                verdict_of(&end, OutputMatch::Unfinished, &function),
                Verdict::TimeLimit
            );
            assert_eq!(verdict(&end, OutputMatch::Differs), Verdict::RuntimeError);
        }
        let by_kernel = ended(ProcessTermination::Signal(CPU_LIMIT_SIGNAL));
        assert_eq!(verdict(&by_kernel, OutputMatch::Differs), Verdict::TimeLimit);
    }

    #[test]
    fn long_host_delay_is_blamed_on_overload() {
        let function = EvaluateWork {
            task: roundhouse_proto::TaskType::function("f"),
            ..work()
        };
        let end = |signal, delay_ms| RunEnd {
            delay_ms,
            ..ended(ProcessTermination::Signal(signal))
        };
        assert!(is_starved(&end(CALL_WALL_SIGNAL, 20_000), &function));
        assert!(!is_starved(&end(CALL_WALL_SIGNAL, 15_000), &function));
        assert!(!is_starved(&end(CALL_OVERTIME_SIGNAL, 20_000), &function));
        assert!(!is_starved(&end(CALL_WALL_SIGNAL, 20_000), &work()));
    }

    #[test]
    fn memory_limit_outranks_time_which_outranks_output() {
        let limits = work().limits;
        let end = |crossed, cpu_ms, memory_bytes| RunEnd {
            crossed,
            cpu_ms,
            memory_bytes,
            ..ended(ProcessTermination::Exit(0))
        };
        let (cpu, memory) = (limits.cpu_ms + 1, limits.memory_bytes + 1);
        assert_eq!(
            verdict(&end(Some(CrossedLimit::Cpu), cpu, memory), OutputMatch::Agrees),
            Verdict::MemoryLimit
        );
        assert_eq!(
            verdict(&end(Some(CrossedLimit::Output), cpu, 0), OutputMatch::Agrees),
            Verdict::TimeLimit
        );
        assert_eq!(
            verdict(
                &end(None, limits.cpu_ms, limits.memory_bytes),
                OutputMatch::Agrees
            ),
            Verdict::Accepted
        );
    }

    #[test]
    fn uncaught_memory_error_gives_memory_limit_verdict() {
        let end = |status, stderr: &str| RunEnd {
            stderr_tail: stderr.as_bytes().to_vec(),
            ..ended(ProcessTermination::Exit(status))
        };
        for (status, stderr, expected) in [
            (1, "Traceback …\nMemoryError\n", Verdict::MemoryLimit),
            (1, "MemoryError: no room\n", Verdict::MemoryLimit),
            (
                1,
                "numpy.core._exceptions._ArrayMemoryError: Unable to allocate\n",
                Verdict::MemoryLimit,
            ),
            (1, "MemoryError\nValueError: after it\n", Verdict::RuntimeError),
            (1, "NotAMemoryError\n", Verdict::RuntimeError),
            (0, "MemoryError\n", Verdict::Accepted),
        ] {
            assert_eq!(
                verdict(&end(status, stderr), OutputMatch::Agrees),
                expected,
                "{stderr}"
            );
        }
    }

    #[test]
    fn out_of_memory_message_is_language_specific() {
        let cpp = EvaluateWork {
            language: Language::Cpp,
            ..work()
        };
        let end = |ended_by| RunEnd {
            stderr_tail: b"terminate called after throwing an instance of 'std::bad_alloc'\n  what():  no\n"
                .to_vec(),
            ..ended(ended_by)
        };
        for (end, work, expected) in [
            (end(ProcessTermination::Signal(6)), &cpp, Verdict::MemoryLimit),
            (end(ProcessTermination::Exit(0)), &cpp, Verdict::Accepted),
            (end(ProcessTermination::Signal(6)), &work(), Verdict::RuntimeError),
        ] {
            assert_eq!(verdict_of(&end, OutputMatch::Agrees, work), expected);
        }
    }

    #[test]
    fn program_stopped_early_gets_wrong_answer_verdict() {
        for end in [
            ProcessTermination::Exit(0),
            ProcessTermination::Exit(1),
            ProcessTermination::Signal(9),
        ] {
            assert_eq!(
                verdict(&ended(end), OutputMatch::StoppedAsWrong),
                Verdict::WrongAnswer
            );
        }
    }
}
