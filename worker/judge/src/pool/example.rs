//! Runs a language's example program, to prove that a pool can judge that language.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::{
    Case, CaseRules, Comparator, Digest, EvaluateWork, Execution, Language, Limits, Payload, TaskType,
    TestSet, Tier, Verdict,
};

use super::SandboxPool;
use super::evaluation::LoadedEvaluation;
use crate::sandboxes::isolation::{has_own_user_on_host, refusal};

/// The example's wall-clock limit. It is long, so that a busy host is not refused.
const WALL_MS: u64 = 120_000;

impl SandboxPool {
    /// Builds and runs the example program of `language`.
    ///
    /// # Errors
    /// Returns the reason and a hint if the program does not run.
    pub async fn run_example(&self, language: Language) -> Result<(), Diagnostic> {
        self.check_scratch(language)?;

        let reason = match self.evaluate(evaluation(language)).await {
            Err(failure) => failure.message,
            Ok(report) => match report.deciding_failure() {
                // An example may print anything.
                Some(case) if case.verdict == Verdict::WrongAnswer => return Ok(()),
                Some(case) if case.verdict == Verdict::InternalError => case.stderr_tail.clone(),
                Some(case) => format!("{} {}", case.verdict, case.stderr_tail),
                None => return Ok(()),
            },
        };

        let hint = if has_own_user_on_host(&self.containment) {
            "without namespaces, programs run as a user who cannot enter private directories such as `/root`; \
             install the language where all users can read it"
        } else if language == Language::Python3 {
            "choose another interpreter with `--python PATH`"
        } else {
            "put another installation of the language first on the PATH"
        };

        let reason = reason.trim_end();
        Err(refusal(format!("the trial program in `{language}` failed: {reason}")).hint(hint))
    }
}

fn evaluation(language: Language) -> LoadedEvaluation {
    let program = Bytes::from(language.definition().example.clone());
    let cases = vec![Case {
        tier: Tier::Public,
        input: Bytes::new(),
        expected: Bytes::new(),
    }];

    let work = EvaluateWork {
        program: Payload::Inline(program.clone()),
        language,
        tests: Digest::compute(b""),
        limits: Limits {
            wall_ms: WALL_MS,
            ..Limits::default()
        },
        comparator: Comparator::Tokens,
        case_rules: CaseRules::default(),
        statement_rule: None,
        output_chars: 1_000,
        full_output: false,
        task: TaskType::Stdio,
        execution: Execution::default(),
        usual_packages: Vec::new(),
    };

    LoadedEvaluation::new(work, program, Arc::new(TestSet { cases }))
}
