//! Extracts and patches programs using the rules that were in effect when the run started.

use roundhouse_answers::assembly::CodeAssembler;
use roundhouse_answers::extraction::{self, SplitReply, earlier};
use roundhouse_answers::first_rules;
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_proto::{AssemblyRules, ExtractionRule, ExtractionVersion, FinishReason, ProgramRules};

use super::{GenerationSession, SessionTask};

impl SessionTask {
    /// Returns the rules for extracting and completing this task's programs.
    pub(crate) fn assembly(&self) -> CodeAssembler<'_> {
        self.assembly_with(self.settings.extraction)
    }

    /// Like [`Self::assembly`], but with another extraction rule.
    pub(crate) fn assembly_with(&self, extraction: ExtractionRule) -> CodeAssembler<'_> {
        let rules = AssemblyRules {
            language: self.settings.language,
            extraction,
            version: self.settings.extraction_version,
            preamble: &self.settings.preamble,
            adds_missing: self.settings.patch,
            has_driver: self.has_driver,
        };
        CodeAssembler::new(rules, &self.task_type, &self.statement)
    }
}

impl GenerationSession {
    /// Separates the reasoning from a reply.
    pub(super) fn without_thinking(&self, reply: &str) -> SplitReply {
        let version = self.task.settings.extraction_version;
        if self.task.completion.is_some() {
            return extraction::split_completion(reply, version);
        }

        match self.task.settings.program_rules {
            ProgramRules::First => first_rules::without_thinking(reply),
            ProgramRules::Second => extraction::without_thinking(reply, version),
        }
    }

    /// Extracts the program from a coder's reply.
    pub(super) fn program_in(&self, reply: &str, finish: FinishReason) -> Option<String> {
        let settings = &self.task.settings;
        let language = settings.language;
        let assembly = self.task.assembly();

        match (settings.program_rules, settings.extraction_version) {
            (ProgramRules::First, _) => first_rules::program(reply, language, finish),
            (ProgramRules::Second, ExtractionVersion::FIRST) => {
                earlier::program(reply, language, finish, assembly.function())
            }
            (ProgramRules::Second, _) => assembly.extract(reply, finish),
        }
    }

    /// Returns `program` as it will be run, after any patching.
    pub(super) fn patched(&self, program: &str) -> PatchedProgram {
        let settings = &self.task.settings;
        let assembly = self.task.assembly();
        if settings.extraction == ExtractionRule::Tagged {
            return assembly.assemble(program);
        }

        let function = assembly.function();
        if let Some(completion) = &self.task.completion {
            // A base model's program already begins with the task's prefix, so it needs no code from the problem
            // statement.
            let has_prefix = function.is_some() && !completion.prefix.is_empty();
            if has_prefix || assembly.joined.is_some() || settings.has_gaps {
                return assembly.with_typing(PatchedProgram::unchanged(program.to_owned()));
            }
        }

        match (settings.program_rules, function) {
            (ProgramRules::Second, _) => assembly.assemble(program),
            (ProgramRules::First, _) if !settings.patch || !settings.language.is_python() => {
                PatchedProgram::unchanged(program.to_owned())
            }
            (ProgramRules::First, Some(function)) => {
                first_rules::patch_function(program, function.name, function.signature)
            }
            (ProgramRules::First, None) => first_rules::patch(program),
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::Language;

    use super::super::tests::scripted::*;
    use super::*;

    fn task() -> SessionTask {
        Script::new(1, &[], &[])
            .with_method(roundhouse_proto::GenerationMethod::Direct)
            .task()
    }

    #[test]
    fn benchmark_preamble_replaces_patching() {
        let mut task = task();
        task.settings.preamble = "import math\n".to_owned();
        let session = GenerationSession::begin(task, prompts()).unwrap();
        let written = "from __future__ import annotations\ndef main():\n    print(math.pi, sys.argv)\n";
        let patched = session.patched(written);
        let (future, rest) = written.split_once('\n').unwrap();
        assert_eq!(patched.program, format!("{future}\nimport math\n\n{rest}"));
        assert_eq!(patched.added, Vec::<String>::new());
    }

    #[test]
    fn session_with_legacy_extraction_resumes() {
        const CPP: &str = "#include <cstdio>\nint main() {}\n\nThat is all.";
        const CUT: &str = "```python\nprint(int(input()) + 1)\n# Exam";
        let plan = Reply("A plan.", STOP);
        let cases = Reply(TWO_CASES, STOP);
        for (language, answers) in [
            (Language::Cpp, vec![plan.clone(), Reply(CPP, STOP), cases.clone()]),
            (
                Language::Python3,
                vec![plan, Reply(CUT, LENGTH), Reply(RIGHT_TOO, STOP), cases],
            ),
        ] {
            let script = Script::new(2, &answers, &[&[None, None]]);
            let mut task = script.task();
            task.settings.language = language;
            let mut earlier = task.clone();
            earlier.settings.extraction_version = ExtractionVersion::FIRST;
            let earlier = GenerationSession::begin(earlier, prompts()).unwrap();
            let whole = proceed(earlier, &script, 0);
            // The legacy and current extractions produce the same events up to the coder's first reply.
            for answer_count in 3..=answers.len() {
                let resumed = GenerationSession::resume(
                    task.clone(),
                    prompts(),
                    &whole.events[..answer_count],
                    |_| None,
                    &[],
                )
                .unwrap();
                let rest = proceed(resumed, &script, answer_count);
                assert_eq!(rest.calls, whole.calls[answer_count..], "{language}");
                assert_eq!(rest.program(), whole.program(), "{language}");
            }
        }
    }

    #[test]
    fn session_of_an_older_worker_resumes_in_a_newer_run() {
        const DRAFT: &str = "<|channel>thought\n```python\nprint(1)\n```\n<channel|>print(2)";
        let script = Script::new(1, &[Reply(DRAFT, STOP)], &[])
            .with_method(roundhouse_proto::GenerationMethod::Direct);
        let run = |version| {
            let mut task = script.task();
            task.settings.extraction_version = version;
            proceed(GenerationSession::begin(task, prompts()).unwrap(), &script, 0)
        };
        assert_eq!(run(ExtractionVersion::CURRENT).program().unwrap(), "print(2)\n");
        let older = run(ExtractionVersion::SECOND);
        assert_eq!(older.program().unwrap(), "print(1)\n");
        let resumed =
            GenerationSession::resume(script.task(), prompts(), &older.events[..2], |_| None, &[]).unwrap();
        assert_eq!(proceed(resumed, &script, 1).events, older.events[2..]);
    }

    #[test]
    fn run_keeps_its_original_program_rules() {
        let statement = "def ceil(x):\n    \"\"\" Rounds up. \"\"\"\n";
        let written = "def ceil(x):\n    return math.ceil(x)\n";
        let script = Script::new(1, &[], &[]).with_function("ceil", statement);
        let made = |program_rules| {
            let mut task = script.task();
            task.settings.program_rules = program_rules;
            let session = GenerationSession::begin(task, prompts()).unwrap();
            session.patched(&session.program_in(written, FinishReason::Stop).unwrap())
        };
        let first = made(ProgramRules::First);
        assert_eq!(
            (first.program, first.added),
            (format!("import math\n{written}"), vec!["import math".to_owned()])
        );
        let second = made(ProgramRules::Second);
        assert_eq!((second.program, second.added), (written.to_owned(), Vec::new()));
    }
}
