//! Turns an answer into the program that is judged. Every command and route that judges a benchmark's problem uses it.
//!
//! A resumed session compares its programs with the stored ones, so any change to this module's output requires a new
//! [`roundhouse_proto::ExtractionVersion`].

use roundhouse_proto::{AssemblyRules, CodeGap, ExtractionRule, ExtractionVersion, FinishReason, TaskType};

use crate::extraction::{self, definitions, driven};
use crate::joined::JoinedTask;
use crate::patch::{self, PatchedProgram};
use crate::signature::{ProvidedSignature, RequestedFunction};
use crate::tagged;
use crate::typing::TypingImport;

/// The rules for extracting code from the answers to one problem, and for completing that code.
#[derive(Debug)]
pub struct CodeAssembler<'a> {
    rules: AssemblyRules<'a>,
    statement: &'a str,
    /// The details of the task, if the program shares one source file with its tests (a joined task).
    pub joined: Option<JoinedTask<'a>>,
    /// For a function task, the name of the requested function and its signature from the problem statement.
    function: Option<(&'a str, ProvidedSignature)>,
    typing: Option<TypingImport>,
    /// The code around the answer, if the problem is one of infilling.
    gap: Option<CodeGap<'a>>,
}

impl<'a> CodeAssembler<'a> {
    /// Creates the rules for one problem, using the code that its statement provides.
    pub fn new<H>(rules: AssemblyRules<'a>, task: &'a TaskType<H>, statement: &'a str) -> Self {
        let gap = CodeGap::find(statement);
        let statement = gap.map_or(statement, |gap| gap.prefix);
        let joined = task
            .open_braces()
            .map(|braces| JoinedTask::new(statement, rules.language, braces, rules.version));
        let function = task
            .entry_point()
            .map(|name| (name, ProvidedSignature::parse(statement, name, rules.version)));
        let typing = match (&function, rules.extraction) {
            // Under these rules, a program gets nothing from the statement.
            (None, _) | (_, ExtractionRule::Standalone | ExtractionRule::Tagged) => None,
            (Some((_, signature)), _) => TypingImport::for_signature(signature),
        };

        Self {
            rules,
            statement,
            joined,
            function,
            typing,
            gap,
        }
    }

    /// The requested function, or `None` for a program that reads stdin.
    pub fn function(&self) -> Option<RequestedFunction<'_>> {
        let (name, signature) = self.function.as_ref()?;
        Some(RequestedFunction { name, signature })
    }

    /// Extracts the code, or the tagged answer, from a chat model's reply.
    pub fn extract(&self, reply: &str, finish: FinishReason) -> Option<String> {
        let reply = &extraction::without_thinking(reply, self.rules.version).text;
        match self.rules.extraction {
            ExtractionRule::Tagged => tagged::answer(reply, finish, self.rules.version),
            ExtractionRule::LastBlock => extraction::last_block(reply),
            ExtractionRule::Usual | ExtractionRule::Definitions | ExtractionRule::Standalone => {
                let reply = self.without_first_blank(reply).unwrap_or(reply);
                let code = self.code_in(reply, finish)?;
                let code = self.instead_of_quote(reply, finish, &code).unwrap_or(code);
                let code = self.without_neighbours(&code).unwrap_or(code);
                Some(self.reduced(code))
            }
        }
    }

    /// Returns a bare program without the one blank that some tokenizers put before a reply. Before a function's body
    /// or an infill, that blank may be indentation.
    fn without_first_blank<'r>(&self, reply: &'r str) -> Option<&'r str> {
        if self.rules.version <= ExtractionVersion::SIXTH || self.gap.is_some() || reply.contains("```") {
            return None;
        }

        let has_one_blank = |line: &str| line.starts_with(' ') && line.trim_start().len() + 1 == line.len();
        let reply = reply.trim_start_matches(['\r', '\n']);
        let lines = non_blank_lines(reply);
        let (first, later) = lines.split_first()?;
        if !has_one_blank(first) {
            return None;
        }

        // If all lines are indented, one that has the first line's depth belongs beside it, unless that opens a block.
        let is_block_of_first = first.ends_with(':') && later.first().is_some_and(|line| has_one_blank(line));
        let is_all_indented = later.iter().all(|line| line.starts_with(' '))
            && later.iter().any(|line| has_one_blank(line))
            && !is_block_of_first;

        let rest = &reply[1..];
        let is_program = match self.function() {
            Some(function) => {
                let name = function.name.split('.').next()?;
                patch::defines(rest, name) || rest.starts_with(&format!("{name} = lambda"))
            }
            None => self.joined.is_none(),
        };
        (is_program && !is_all_indented).then_some(rest)
    }

    fn code_in(&self, reply: &str, finish: FinishReason) -> Option<String> {
        let AssemblyRules {
            language, version, ..
        } = self.rules;
        if self.rules.has_driver
            && let Some(code) = driven::code(reply, language, version, finish)
        {
            return Some(code);
        }

        match &self.joined {
            Some(task) => extraction::joined_code(reply, language, version, finish, task),
            None => extraction::program(reply, language, version, finish, self.function()),
        }
    }

    /// Returns the reply's other program if `code` only quotes the statement. A reply to a repair task may show the
    /// faulty program after its fix.
    fn instead_of_quote(&self, reply: &str, finish: FinishReason, code: &str) -> Option<String> {
        if self.rules.version <= ExtractionVersion::THIRD {
            return None;
        }

        let statement_text = non_blank_lines(self.statement).join("\n");
        let code_text = non_blank_lines(code).join("\n");
        if !statement_text.contains(&code_text) {
            return None;
        }

        let (before, after) = reply.rsplit_once(code.trim_end())?;
        let other = self.code_in(&[before, after].concat(), finish)?;
        let is_program = match (&self.joined, self.function()) {
            (Some(task), _) => task.is_defined_in(&other),
            (None, Some(function)) => patch::defines(&other, function.name),
            // A much shorter block is the changed line, or an example.
            (None, None) => 2 * other.len() >= code.len(),
        };
        is_program.then_some(other)
    }

    /// Returns the lines that belong into the gap, if `code` repeats some of the lines around it.
    fn without_neighbours(&self, code: &str) -> Option<String> {
        let gap = self.gap?;
        if !gap.prefix.ends_with('\n') || gap.is_filled_in(code) {
            return None;
        }

        let before = non_blank_lines(gap.prefix);
        let lines = non_blank_lines(code);
        let after = non_blank_lines(gap.suffix);

        // At least one line remains.
        let start = (0..lines.len()).rfind(|&start| before.ends_with(&lines[..start]))?;
        let end = (start + 1..=lines.len()).find(|&end| after.starts_with(&lines[end..]))?;
        let repeats_neighbours = end - start < lines.len();

        let offset = |line: &str| line.as_ptr().addr() - code.as_ptr().addr();
        let last_line = lines[end - 1];
        let kept_range = offset(lines[start])..offset(last_line) + last_line.len();
        let kept = format!("{}\n", &code[kept_range]);

        // A whole function may also have been rewritten before or after the gap.
        let is_rewritten =
            self.redefines_function(code) && (self.redefines_function(&kept) || kept.contains("return"));
        (self.rules.version > ExtractionVersion::FOURTH && repeats_neighbours && !is_rewritten)
            .then_some(kept)
    }

    /// Returns the part of an answer's code that the extraction rule keeps. Code from a base model, including its
    /// prefix, needs no other extraction.
    pub fn reduced(&self, code: String) -> String {
        match (self.rules.extraction, self.function()) {
            (ExtractionRule::Tagged, _) => tagged::text(&code, self.rules.version).to_owned(),
            (ExtractionRule::Definitions | ExtractionRule::Standalone, Some(function)) => {
                definitions::needed(&code, function)
            }
            (ExtractionRule::Definitions | ExtractionRule::Standalone, None)
            | (ExtractionRule::Usual | ExtractionRule::LastBlock, _) => code,
        }
    }

    /// Builds the program to judge from an entry in a samples file. As in the benchmarks' own harnesses, no extraction
    /// is applied to code. Programs that come from a run or its export are already assembled and stay unchanged.
    pub fn assemble_sample(&self, text: &str) -> PatchedProgram {
        if self.rules.extraction == ExtractionRule::Tagged {
            if tagged::is_program(text) {
                return PatchedProgram::unchanged(text.to_owned());
            }
            return self.assemble(tagged::text(text, self.rules.version));
        }

        if let Some(typing) = &self.typing {
            let without_import = text.replacen(&typing.line(), "", 1);
            let restored = self.add_missing_code(&without_import);
            if restored.program == text {
                return restored;
            }
        }
        self.add_missing_code(text)
    }

    /// Like [`Self::assemble_sample`], for the finished program of a run. If that run has judged it without the import
    /// from `typing`, it does not get one now.
    pub fn assemble_run_program(&self, program: &str) -> PatchedProgram {
        let assembled = self.assemble_sample(program);
        if let Some(typing) = &self.typing
            && assembled.program.replacen(&typing.line(), "", 1) == program
        {
            return PatchedProgram::unchanged(program.to_owned());
        }
        assembled
    }

    /// Like [`Self::assemble`], but does not add the statement's code a second time.
    fn add_missing_code(&self, text: &str) -> PatchedProgram {
        let is_assembled = if let Some(gap) = self.gap {
            gap.answer_in(text).is_some()
        } else if let Some(task) = &self.joined {
            task.is_open(text)
        } else {
            self.has_beginning(text)
        };

        if is_assembled {
            self.with_typing(PatchedProgram::unchanged(text.to_owned()))
        } else {
            self.assemble(text)
        }
    }

    /// Builds the program to judge from a saved reply. A reply without a program gives one that fails in every language.
    pub fn assemble_reply(&self, reply: &str) -> PatchedProgram {
        match self.extract(reply, FinishReason::Stop) {
            Some(code) => self.assemble(&code),
            None => PatchedProgram::unchanged(") The reply has no program.\n".to_owned()),
        }
    }

    /// Builds the program to judge from extracted code. Depending on the task, this puts the code into the statement's
    /// gap, prepends the beginning of the problem statement to a function, prepends the benchmark's preamble, patches the
    /// program, or adapts the code to tests that share its source file.
    pub fn assemble(&self, code: &str) -> PatchedProgram {
        self.with_typing(self.completed(code))
    }

    /// Adds the import from `typing` that the statement lacks. Like the statement's own imports, it is not a patch.
    pub fn with_typing(&self, mut assembled: PatchedProgram) -> PatchedProgram {
        if let Some(typing) = &self.typing {
            typing.add_to(&mut assembled.program);
        }
        assembled
    }

    fn completed(&self, code: &str) -> PatchedProgram {
        if let Some(gap) = self.gap
            && !gap.is_filled_in(code)
            && !self.redefines_function(code)
        {
            return PatchedProgram::unchanged(gap.filled(code));
        }
        if let Some(task) = &self.joined {
            return task.fit(code);
        }
        if self.rules.extraction == ExtractionRule::Tagged {
            return PatchedProgram::unchanged(tagged::program(code));
        }
        if !self.rules.language.is_python() {
            return PatchedProgram::unchanged(code.to_owned());
        }

        match self.function() {
            Some(_) if self.rules.extraction == ExtractionRule::Standalone => {
                PatchedProgram::unchanged(code.to_owned())
            }
            Some(function) => PatchedProgram::unchanged(function.signature.complete(code, function.name)),
            None if !self.rules.preamble.is_empty() => {
                let preamble = format!("{}\n", self.rules.preamble);
                PatchedProgram::unchanged(patch::with_inserted_at_top(code, &preamble))
            }
            None if self.rules.adds_missing => patch::patch(code),
            None => PatchedProgram::unchanged(code.to_owned()),
        }
    }

    /// Whether `code` defines the function that the statement begins.
    fn redefines_function(&self, code: &str) -> bool {
        self.function().is_some_and(|function| {
            !function.signature.head.is_empty() && patch::defines(code, function.name)
        })
    }

    /// Whether `program` already contains the text that [`Self::assemble`] would insert (the beginning of the problem
    /// statement, or the preamble), in exactly the same place.
    fn has_beginning(&self, program: &str) -> bool {
        let beginning = self.completed("").program;
        !beginning.is_empty() && self.completed(&program.replacen(&beginning, "", 1)).program == program
    }
}

/// Returns the lines that are not blank, without their trailing whitespace.
fn non_blank_lines(text: &str) -> Vec<&str> {
    text.lines()
        .map(str::trim_end)
        .filter(|line| !line.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::Language;

    use super::*;

    const RULES: AssemblyRules<'_> = AssemblyRules {
        language: Language::Python3,
        extraction: ExtractionRule::Usual,
        version: roundhouse_proto::ExtractionVersion::CURRENT,
        preamble: "",
        adds_missing: true,
        has_driver: false,
    };

    #[test]
    fn one_blank_before_a_bare_program_changes_nothing() {
        let statement = "def size(x):\n    \"\"\"The distance of x from 0.\"\"\"\n";
        let judged = |task: &TaskType, version, reply: &str| {
            let assembler = CodeAssembler::new(AssemblyRules { version, ..RULES }, task, statement);
            let code = assembler.extract(reply, FinishReason::Stop)?;
            Some(assembler.assemble(&code).program)
        };
        let function = TaskType::function("size");

        for (task, program) in [
            (&function, "def size(x):\n    return abs(x)\n"),
            (
                &function,
                "from operator import neg\n\ndef size(x):\n    return max(x, neg(x))\n",
            ),
            (&function, "def size(x):\n return abs(x)\n"),
            (&function, "size = lambda x: abs(x)\n"),
            (&TaskType::Stdio, "n = int(input())\nprint(n)\n"),
        ] {
            let expected = judged(task, RULES.version, program);
            let with_blank = format!(" {program}");
            assert_eq!(judged(task, RULES.version, &with_blank), expected);
            assert_eq!(judged(task, RULES.version, &format!("\n{with_blank}")), expected);
            assert_ne!(judged(task, ExtractionVersion::SIXTH, &with_blank), expected);
        }

        for (task, indented) in [
            (&function, " return abs(x)\n"),
            (&function, "    return abs(x)\n"),
            (&TaskType::Stdio, " n = int(input())\n print(n)\n"),
        ] {
            let earlier = judged(task, ExtractionVersion::SIXTH, indented);
            assert_eq!(judged(task, RULES.version, indented), earlier);
        }
    }

    #[test]
    fn extraction_rule_selects_the_part_to_judge() {
        let task: TaskType = TaskType::function("f");
        let reply = "<think>\n```\nno\n```\n</think>\n```python\ndef f(): pass\nf()\n```\n```text\n[ANSWER]1[/ANSWER]\n```\n";
        for (rule, program) in [
            (ExtractionRule::Usual, "def f(): pass\nf()\n"),
            (ExtractionRule::Definitions, "def f(): pass\n"),
            (ExtractionRule::LastBlock, "[ANSWER]1[/ANSWER]\n"),
            (ExtractionRule::Tagged, "ANSWER = \"1\"\n"),
        ] {
            let assembly = CodeAssembler::new(
                AssemblyRules {
                    extraction: rule,
                    ..RULES
                },
                &task,
                "",
            );
            let code = assembly.extract(reply, FinishReason::Stop).unwrap_or_default();
            assert_eq!(assembly.assemble(&code).program, program, "{rule}");
            assert_eq!(assembly.assemble_sample(program).program, program, "{rule}");
        }
    }

    const FIFTH: AssemblyRules<'_> = AssemblyRules {
        version: ExtractionVersion::FIFTH,
        ..RULES
    };

    #[test]
    fn bare_program_keeps_its_first_statement() {
        let task: TaskType = TaskType::function("f");
        let extracted =
            |rules, reply: &str| CodeAssembler::new(rules, &task, "").extract(reply, FinishReason::Stop);

        for (first, is_found_in_prose) in [
            ("import re  # patterns", true),
            ("import re; import os", true),
            ("from math import*", true),
            ("def g(\n    a,\n):\n    return a", true),
            ("class A(\n    int,\n):\n    pass", true),
            (
                "try:  # optional\n    import re\nexcept ImportError:\n    pass",
                true,
            ),
            ("[a, b] = 1, 2", false),
            ("*a, = range(3)", false),
            ("for a in range(3): pass", false),
            ("r\"\"\"Solves\nx = this task.\"\"\"", false),
        ] {
            let program = format!("{first}\ndef f():\n    return 1\n");
            assert_eq!(extracted(RULES, &program).as_ref(), Some(&program));
            assert_ne!(extracted(FIFTH, &program).as_ref(), Some(&program));

            let in_prose = extracted(RULES, &format!("Here it is:\n{program}That is all."));
            assert_eq!(in_prose == Some(program), is_found_in_prose, "{first}");
        }

        for label in [
            "python",
            "[PYTHON]",
            "solution.py (fixed)",
            "(Python)",
            "[code=python]",
            "try this:",
            "with recursion:",
            "Answer =",
            "f(1) == 3",
            "assert f(1) == 3",
            "import this first # please",
        ] {
            assert_eq!(
                extracted(RULES, &format!("{label}\ndef f(): pass")).as_deref(),
                Some("def f(): pass\n")
            );
        }
    }

    #[test]
    fn untidy_import_reaches_the_function() {
        let task: TaskType = TaskType::function("f");
        for extraction in [ExtractionRule::Usual, ExtractionRule::Definitions] {
            let assembler = CodeAssembler::new(AssemblyRules { extraction, ..RULES }, &task, "");
            for import in [
                "import m  # a module",
                "from importlib import util as m",
                "import re; import m",
            ] {
                let reply = format!("```python\n{import}\n```\nThen:\n```python\ndef f(): return m\n```");
                assert_eq!(
                    assembler.assemble_reply(&reply).program,
                    format!("{import}\ndef f(): return m\n")
                );
            }
        }
    }

    #[test]
    fn signature_gets_its_names_from_typing() {
        let task: TaskType = TaskType::function("f");
        let head = "def f(xs: List[int]) -> Optional[int]:\n    \"\"\"Any Set.\"\"\"\n";
        let import = "from typing import List, Optional\n";

        for (preamble, answer, is_added) in [
            ("", "HEAD    return 1\n", true),
            ("", "    return 1\n", true),
            ("", "HEAD    from typing import List, Optional\n", true),
            ("import re\n", "HEAD    return 1\n", true),
            ("import re\n", "    return 1\n", true),
            (
                "def g(xs: List): pass\n",
                "from typing import *\ndef f(xs): return 1\n",
                true,
            ),
            ("", "def f(xs): return 1\n", false),
            ("", "from typing import *\nHEAD    return 1\n", false),
            ("from typing import *\n", "HEAD    return 1\n", false),
            ("class List: pass\nOptional = list\n", "HEAD    return 1\n", false),
        ] {
            let statement = format!("{preamble}{head}");
            let answer = answer.replace("HEAD", head);
            let [earlier, current] = [FIFTH, RULES].map(|rules| CodeAssembler::new(rules, &task, &statement));

            let before = earlier.assemble(&answer).program;
            let expected = if is_added {
                format!("{import}{before}")
            } else {
                before.clone()
            };
            assert_eq!(current.assemble(&answer).program, expected);
            for finished in [&before, &expected] {
                assert_eq!(&current.assemble_run_program(finished).program, finished);
            }
            for saved in [&answer, &before, &expected] {
                assert_eq!(current.assemble_sample(saved).program, expected, "{saved}");
            }
        }
    }

    #[test]
    fn infill_loses_the_lines_that_it_repeats() {
        let (before, gap, after) = (
            "def f(xs):\n    s = 0\n",
            "    for x in xs:\n",
            "        s += x\n    return s\n",
        );
        let (task, statement): (TaskType, _) = (
            TaskType::function("f"),
            [before, roundhouse_proto::GAP_MARK, after].concat(),
        );
        let judged = |version, code: &str| {
            let assembler = CodeAssembler::new(AssemblyRules { version, ..RULES }, &task, &statement);
            assembler.assemble_reply(&format!("```python\n{code}```")).program
        };
        let whole = [before, gap, after].concat();
        for code in [
            [gap, "        s += x\n"],
            [gap, after],
            [before, gap],
            ["    s = 0\n", gap],
        ] {
            assert_eq!(judged(RULES.version, &code.concat()), whole);
            assert_ne!(judged(ExtractionVersion::FOURTH, &code.concat()), whole);
        }
        let rewritten = [before, "    return sum(xs)\n"].concat();
        assert_eq!(
            judged(RULES.version, &rewritten),
            judged(ExtractionVersion::FOURTH, &rewritten)
        );
    }

    #[test]
    fn quote_of_the_statement_does_not_replace_the_fix() {
        let block = |code: &str| format!("Text.\n```python\n{code}```\n");
        for (task, faulty) in [
            (TaskType::<()>::function("f"), "def f(x):\n\n    return x - 1\n"),
            (TaskType::Stdio, "x = int(input())\nprint(x - 1)\n"),
        ] {
            let (fixed, statement) = (faulty.replace('-', "+"), block(&faulty.replace("\n\n", " \n")));
            let extract = |version, blocks: [&str; 2]| {
                let assembly = CodeAssembler::new(AssemblyRules { version, ..RULES }, &task, &statement);
                assembly.extract(&blocks.map(block).concat(), FinishReason::Stop)
            };
            for (version, blocks, program) in [
                (RULES.version, [&fixed, faulty], &*fixed),
                (RULES.version, [faulty, &fixed], &fixed),
                (RULES.version, ["print(1)\n", faulty], faulty),
                (ExtractionVersion::THIRD, [&fixed, faulty], faulty),
            ] {
                assert_eq!(extract(version, blocks).as_deref(), Some(program), "{blocks:?}");
            }
        }
    }

    #[test]
    fn standalone_answer_gets_nothing_from_the_statement() {
        let task: TaskType = TaskType::function("f");
        let statement = "import math\ndef f(x):\n";
        for (extraction, added) in [
            (ExtractionRule::Definitions, "import math\n\n\n"),
            (ExtractionRule::Standalone, ""),
        ] {
            let assembly = CodeAssembler::new(AssemblyRules { extraction, ..RULES }, &task, statement);
            let code = assembly.extract(
                "```python\ndef f(x): return math.pi\nf(1)\n```",
                FinishReason::Stop,
            );
            let program = assembly.assemble(&code.unwrap_or_default()).program;
            assert_eq!(program, format!("{added}def f(x): return math.pi\n"));
        }
    }

    #[test]
    fn only_a_fragment_is_put_into_the_gap() {
        let task: TaskType = TaskType::function("f");
        let (prefix, suffix) = (
            "import math\n\ndef f(xs):\n    s = 0\n",
            "        s += x\n    return s\n",
        );
        let statement = [prefix, roundhouse_proto::GAP_MARK, suffix].concat();
        let whole = [prefix, "    for x in xs:\n", suffix].concat();
        let assembly = CodeAssembler::new(RULES, &task, &statement);
        let rewritten = "def f(xs):\n    return sum(xs)\n";
        for (code, program) in [
            ("    for x in xs:\n", whole.clone()),
            (&whole, whole.clone()),
            (rewritten, format!("import math\n\n\n{rewritten}")),
        ] {
            let extracted = assembly.extract(&format!("```python\n{code}```"), FinishReason::Stop);
            assert_eq!(assembly.assemble(&extracted.unwrap_or_default()).program, program);
            assert_eq!(assembly.assemble_sample(code).program, program);
        }
    }

    #[test]
    fn answer_to_joined_task_needs_no_entry_point() {
        let task: TaskType = TaskType::Joined { open_braces: 1 };
        let assembly = CodeAssembler::new(
            AssemblyRules {
                language: Language::Cpp,
                ..RULES
            },
            &task,
            "long add(long a) {\n",
        );
        let open = "long add(long a) {\n    return a;\n";
        for reply in [
            format!("```cpp\n{open}}}\n```\nUse it so:\n```cpp\nint main() {{\n    add(1);\n}}\n```"),
            format!("Here it is:\n\n{open}}}\n\nThat is all."),
            "```java\n    return a;\n}\n```".to_owned(),
        ] {
            let code = assembly.extract(&reply, FinishReason::Stop).unwrap_or_default();
            assert_eq!(assembly.assemble(&code).program, open, "{reply}");
        }
        assert_eq!(
            assembly.extract(&format!("```cpp\n{open}"), FinishReason::Length),
            None
        );
        let sample = format!("{open}}}\nint main() {{");
        assert_eq!(assembly.assemble_sample(&sample).program, sample);
    }

    #[test]
    fn repaired_function_survives_tests_that_call_its_helper() {
        let task: TaskType = TaskType::Joined { open_braces: 0 };
        let program = "const half = (x) => {\n  return x / 2\n}\n\nconst findTwice = (x) => {\n  return x / half(1)\n}\n";
        let tests = "const testTwice = () => {\n  let found = findTwice(2)\n  console.assert(half(found) == 2)\n}\ntestTwice()";
        let statement = format!(
            "```javascript\n{program}\n{tests}\n```\n\nThe function `findTwice` fails these tests.\n"
        );
        let rules = AssemblyRules {
            language: Language::JavaScript,
            ..RULES
        };
        let assembly = CodeAssembler::new(rules, &task, &statement);
        assert_eq!(assembly.assemble(program).program, program);
    }

    #[test]
    fn repaired_function_gets_the_helpers_of_its_program() {
        let task: TaskType = TaskType::Joined { open_braces: 0 };
        let (helper, function) = (
            "func Half(x int) int {\n    return x / 2\n}",
            "func Quarter(x int) int {\n    return Half(Half(x))\n}\n",
        );
        let statement =
            format!("```go\n{helper}\n{function}```\n\nThe function `Quarter` fails these tests.\n");
        let rules = AssemblyRules {
            language: Language::Go,
            ..RULES
        };
        assert_eq!(
            CodeAssembler::new(rules, &task, &statement)
                .assemble(function)
                .program
                .matches(helper)
                .count(),
            1
        );
    }

    #[test]
    fn assembled_programs_are_recognised() {
        let statement = "\n\nimport math\n\n\ndef f(x):\n    \"\"\"Root.\"\"\"\n";
        let rules = AssemblyRules {
            preamble: "import math\n",
            ..RULES
        };
        let tasks: [TaskType; 2] = [TaskType::Stdio, TaskType::function("f")];
        for task in &tasks {
            let assembly = CodeAssembler::new(rules, task, statement);
            for code in [
                "",
                "def f(x): return 1\n",
                "# A comment.\n\ndef f(x): return 1\n",
                "from __future__ import annotations\ndef f(x): return 1\n",
                "x = math.pi\n\nimport math\n\n\ndef f(x): return 1\n",
            ] {
                assert!(!assembly.has_beginning(code), "{code}");
                assert!(assembly.has_beginning(&assembly.assemble(code).program), "{code}");
            }
        }
    }
}
