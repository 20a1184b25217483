//! Turns an answer into the program that is judged. Every command and route that judges a benchmark's problem uses it.
//!
//! A resumed session compares its programs with the stored ones, so any change to this module's output requires a new
//! [`roundhouse_proto::ExtractionVersion`].

use roundhouse_proto::{AssemblyRules, CodeGap, ExtractionRule, FinishReason, TaskType};

use crate::extraction::{self, definitions, driven};
use crate::joined::JoinedTask;
use crate::patch::{self, PatchedProgram};
use crate::signature::{ProvidedSignature, RequestedFunction};
use crate::tagged;
use crate::typing::TypingImport;

/// The usual depth of one level of indentation, in blanks.
const INDENT_USUAL: usize = 4;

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
                let reply = self.without_first_blanks(reply).unwrap_or(reply);
                let code = self.code_in(reply, finish)?;
                let code = self.instead_of_quote(reply, finish, &code).unwrap_or(code);
                let code = self.without_neighbours(&code).unwrap_or(code);
                Some(self.reduced(code))
            }
        }
    }

    /// Returns a bare program without the blanks that a tokenizer, or the end of the reasoning, has left before it. Before
    /// a function's body or an infill, they may be indentation.
    fn without_first_blanks<'r>(&self, reply: &'r str) -> Option<&'r str> {
        if !self.rules.version.drops_first_blanks() || self.gap.is_some() || reply.contains("```") {
            return None;
        }

        let depth = |line: &str| line.len() - line.trim_start_matches([' ', '\t']).len();
        let lines = non_blank_lines(reply);
        let (first, later) = lines.split_first()?;
        let has_first_depth = |line: &&str| line[..depth(line)] == first[..depth(first)];
        if depth(first) == 0 {
            return None;
        }

        // If all lines are indented, one that has the first line's depth belongs beside it, unless that opens a block.
        let is_block_of_first = first.ends_with(':') && later.first().is_some_and(has_first_depth);
        let is_all_indented = later.iter().all(|line| depth(line) > 0)
            && later.iter().any(has_first_depth)
            && !is_block_of_first;

        let rest = reply.trim_start();
        let is_program = match self.function() {
            Some(function) => {
                let name = function.name.split('.').next()?;
                patch::defines(rest, name) || rest.starts_with(&format!("{name} = lambda"))
            }
            None => self.joined.is_none(),
        };
        // A method of a class, or a quoted program, may be indented as a whole.
        let is_nested = depth(first) >= INDENT_USUAL
            && !later.is_empty()
            && later.iter().all(|line| depth(line) > depth(first));
        (is_program && !is_all_indented && !is_nested).then_some(rest)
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
        if !self.rules.version.skips_quoted_statement() {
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
        (self.rules.version.drops_repeated_neighbours() && repeats_neighbours && !is_rewritten)
            .then_some(kept)
    }

    /// Returns the part of an answer's code that the extraction rule keeps. Code from a base model, including its
    /// prefix, needs no other extraction.
    pub fn reduced(&self, code: String) -> String {
        let code = self.without_prose(&code).unwrap_or(code);
        match (self.rules.extraction, self.function()) {
            (ExtractionRule::Tagged, _) => tagged::text(&code, self.rules.version).to_owned(),
            (ExtractionRule::Definitions | ExtractionRule::Standalone, Some(function)) => {
                definitions::needed(&code, function)
            }
            (ExtractionRule::Definitions | ExtractionRule::Standalone, None)
            | (ExtractionRule::Usual | ExtractionRule::LastBlock, _) => code,
        }
    }

    /// Returns `program` without the statement's prose, if it is a statement with prose followed by a completion.
    pub fn without_prose(&self, program: &str) -> Option<String> {
        let is_code = self.gap.is_none() && self.rules.extraction != ExtractionRule::Tagged;
        if !is_code || !self.rules.version.drops_statement_prose() {
            return None;
        }

        let completion = program.trim_start().strip_prefix(self.statement.trim())?;
        if let Some(task) = &self.joined {
            let code = task.beginning();
            return (code != self.statement).then(|| format!("{}{completion}", code.trim_end()));
        }

        let function = self.function()?;
        function
            .signature
            .continued(self.statement, completion, function.name)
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

        let without_prose = self.without_prose(text);
        let text = without_prose.as_deref().unwrap_or(text);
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

    /// Builds the program to judge from a saved reply. Returns `None` if the reply has no program.
    pub fn assemble_reply(&self, reply: &str) -> Option<PatchedProgram> {
        let code = self.extract(reply, FinishReason::Stop)?;
        Some(self.assemble(&code))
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
mod tests;
