//! Prepares programs for the judge in this process: for `/judge`, `dataset verify` and the check of reference solutions.
//!
//! A run calls the same functions on different hosts: [`CodeAssembler`] where the program is generated or submitted,
//! and [`EvaluationSettings::work`] in the coordinator.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_answers::assembly::CodeAssembler;
use roundhouse_dataset::judging::{self, ProblemRule};
use roundhouse_judge::LoadedEvaluation;
use roundhouse_proto::{
    AssemblyRules, Digest, EvaluationSettings, FinishReason, Harness, Language, Payload, Problem,
    ProblemSpec, TaskType, TestSet, Tier,
};

/// A problem with the tests that its programs must pass.
#[derive(Debug)]
pub struct PreparedProblem {
    /// The problem's specification, without the digests of its test sets.
    pub spec: ProblemSpec,
    task: TaskType<Harness>,
    statement: String,
    tests: Arc<TestSet>,
    tests_digest: Digest,
    checker: Option<Bytes>,
    driven_languages: Vec<Language>,
}

/// The text from which a program is made.
#[derive(Clone, Copy, Debug)]
pub enum ProgramInput<'a> {
    /// A chat model's reply, and why it ended.
    Reply(&'a str, FinishReason),
    /// Code, such as a solution that comes with the data set. It is treated like a sample of `coordinator evaluate`.
    Code(&'a str),
}

/// A program that is ready for the judge.
#[derive(Debug)]
pub struct PreparedProgram {
    /// The evaluation. Its program is empty if a reply contains none.
    pub evaluation: LoadedEvaluation,
    /// The code that was found in a reply.
    pub extracted: Option<String>,
    /// The lines that patching added to the program.
    pub patched: Vec<String>,
}

impl PreparedProblem {
    /// Selects the problem's tests in `tiers`.
    pub fn new(problem: &Problem, rule: ProblemRule, tiers: &[Tier]) -> Self {
        let tests = judging::tests_of(problem, tiers);
        Self {
            spec: judging::spec_of(problem, &rule, &tests),
            task: problem.task.clone(),
            statement: problem.statement.clone(),
            tests_digest: Digest::compute(&tests.to_bytes()),
            tests: Arc::new(tests),
            checker: rule.text,
            driven_languages: rule.driven_languages,
        }
    }

    /// Returns the problem's approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.statement.len() + self.checker.as_ref().map_or(0, Bytes::len) + self.tests.memory_bytes()
    }

    /// Assembles the program, and joins it with the problem's tests, limits, checker and harness.
    pub fn prepare(
        &self,
        input: ProgramInput<'_>,
        mut rules: AssemblyRules<'_>,
        settings: &EvaluationSettings,
    ) -> PreparedProgram {
        rules.adds_missing &= !self.spec.is_linked();
        rules.has_driver = self.driven_languages.contains(&rules.language);
        let assembler = CodeAssembler::new(rules, &self.task, &self.statement);
        let (assembled, extracted) = match input {
            ProgramInput::Reply(reply, finish) => {
                let code = assembler.extract(reply, finish);
                (code.as_deref().map(|code| assembler.assemble(code)), code)
            }
            ProgramInput::Code(code) => (Some(assembler.assemble_sample(code)), None),
        };
        let (program, patched) = match assembled {
            Some(assembled) => (Bytes::from(assembled.program), assembled.added),
            None => (Bytes::new(), Vec::new()),
        };

        let work = settings.work(
            &self.spec,
            rules.language,
            Payload::Inline(program.clone()),
            self.tests_digest,
        );
        let evaluation = LoadedEvaluation {
            checker: self.checker.clone(),
            harness: self.task.harness().cloned(),
            ..LoadedEvaluation::new(work, program, Arc::clone(&self.tests))
        };

        PreparedProgram {
            evaluation: evaluation.with_cheapest_start(),
            extracted,
            patched,
        }
    }
}
