//! Separates the Python code at the beginning of a problem statement from its prose.
//!
//! If all text before the requested function is code, all of it joins a program. Otherwise only the imports, the
//! definitions and their constants do, because an example such as `max = 7` or `yes` is valid Python too.

use std::collections::BTreeSet;
use std::ops::Range;

use roundhouse_proto::ExtractionVersion;
use roundhouse_proto::language::{Lexer, is_word, tokens, words};

use super::defined;
use crate::python::{self, first_word, is_listed, is_name, line};

/// The keywords that begin a statement with a block.
const BLOCKS: &str = "async, class, def, for, if, match, try, while, with";
/// The keywords that continue such a statement.
const CLAUSES: &str = "elif, else, except, finally";
/// The keywords that begin other statements, except imports.
const COMMANDS: &str = "assert, del, global, pass";
/// The built-in names that the value of a constant may use, and that it must not hide.
const BUILTINS: &str = "False, None, True, abs, all, any, bool, bytes, chr, dict, float, frozenset, int, len, list, \
    map, max, min, object, ord, pow, range, round, set, sorted, str, sum, tuple, zip";

/// Returns the statement up to the end of the function `entry_point`, without its prose. Returns `None` if the whole
/// statement is code.
pub(super) fn removed_from(statement: &str, entry_point: &str, version: ExtractionVersion) -> Option<String> {
    let lines = logical_lines(statement);
    let units: Vec<CodeUnit<'_>> = split_units(&lines).into_iter().map(CodeUnit).collect();
    let Some(position) = units.iter().position(|unit| unit.name() == Some(entry_point)) else {
        return lines.iter().any(LogicalLine::is_prose).then(String::new);
    };
    let (before, from_function) = units.split_at(position);

    let head_start = from_function[0].range().start;
    let mut later_lines = lines.iter().filter(|line| line.range.start >= head_start);
    let first_prose = later_lines.find(|line| line.is_prose());
    let is_code = |unit: &CodeUnit<'_>| unit.is_code(version) && !unit.is_example_of(entry_point);
    let begins_with_code = before.iter().all(is_code);
    if begins_with_code && first_prose.is_none() {
        return None;
    }

    let mut code = String::new();
    if begins_with_code {
        code.push_str(&statement[..head_start]);
    } else {
        let passages: Vec<&[CodeUnit<'_>]> = before.split(|unit| !is_code(unit)).collect();
        for unit in provided(&passages, &from_function[0], version) {
            code.push_str(&statement[unit.range()]);
        }
    }

    let next_statement = from_function.get(1).map(|unit| unit.range().start);
    let ends = [next_statement, first_prose.map(|line| line.range.start)];
    let head_end = ends.into_iter().flatten().min().unwrap_or(statement.len());
    Some(code + &statement[head_start..head_end])
}

/// Selects the imports, the definitions and the constants from the passages of code between prose. The last passage
/// ends at `function`.
fn provided<'u, 'l>(
    passages: &[&'u [CodeUnit<'l>]],
    function: &CodeUnit<'_>,
    version: ExtractionVersion,
) -> Vec<&'u CodeUnit<'l>> {
    let units = passages.iter().copied().flatten();
    let mut wanted: BTreeSet<&str> = units
        .filter(|unit| unit.name().is_some())
        .flat_map(CodeUnit::words)
        .collect();
    // The function's default values are needed.
    let defaults = function.0.iter().flat_map(|line| line.masked.split('=').skip(1));
    wanted.extend(defaults.filter_map(|value| words(value).next()));

    // An example assigns the function's parameters, or single letters.
    let header = function.0.iter().find(|line| !line.masked.starts_with('@'));
    let parameters: BTreeSet<&str> = header.iter().flat_map(|line| words(&line.masked)).collect();
    let is_constant = |name: &&str| wanted.contains(name) || name.len() > 1 && !parameters.contains(name);

    let mut kept = Vec::new();
    let mut bound: BTreeSet<&str> = BUILTINS.split(", ").collect();
    for (index, passage) in passages.iter().enumerate() {
        let is_program = index + 1 == passages.len()
            || passage
                .iter()
                .any(|unit| unit.name().is_some() || unit.is_import(version));

        for unit in *passage {
            if unit.is_import(version) {
                bound.extend(python::names_imported(&unit.0[0].masked, version));
            } else if let Some(name) = unit.name() {
                bound.insert(name);
            } else if let Some(names) = unit.assigned_names(&bound)
                && is_program
                && names.iter().any(is_constant)
            {
                bound.extend(names);
            } else {
                continue;
            }
            kept.push(unit);
        }
    }
    kept
}

/// A line of prose, or a statement's line together with those that continue it.
struct LogicalLine {
    range: Range<usize>,
    indent: usize,
    /// The text as one line, masked by [`Lexer::read`] and trimmed.
    masked: String,
    /// Whether the text closes its brackets and strings.
    is_closed: bool,
    /// Whether the text has a quotation mark that its line does not close.
    has_stray_quote: bool,
}

impl LogicalLine {
    fn is_prose(&self) -> bool {
        let is_stray_at_sign = self.masked.starts_with('@') && !is_name(first_word(&self.masked[1..]));
        if self.has_stray_quote || is_stray_at_sign || self.masked == "\"" {
            return true;
        }

        // A class may declare a field such as `Size: int`.
        if let Some((field, annotation)) = self.masked.split_once(':')
            && self.indent > 0
            && is_name(field)
            && !annotation.is_empty()
        {
            return line::is_prose(&format!("_ = {annotation}").replace("...", "_"));
        }

        match self.masked.strip_suffix("...") {
            Some(before) => line::is_prose(&format!("{before}_")),
            None => line::is_prose(&self.masked),
        }
    }

    /// Whether the line begins something that has an effect at the top level of a program.
    fn begins_statement(&self, version: ExtractionVersion) -> bool {
        let masked = self.masked.as_str();
        let word = first_word(masked);
        let callee = masked.split(['(', '[']).next().unwrap_or("");

        if is_listed("from, import", word) {
            // An import that ends with a semicolon is Java's.
            return python::is_import_statement(masked, version) && !masked.ends_with(';');
        }
        if is_listed(BLOCKS, word) && masked.contains(':') {
            return true;
        }

        let is_text = masked.trim_start_matches(['b', 'f', 'r', 'u']).starts_with('"');
        let is_call = callee.split('.').all(is_name) && masked.ends_with(')');
        is_listed(COMMANDS, word) || masked.starts_with('@') || is_text || is_call || self.assignments() > 0
    }

    /// Counts the signs `=` that assign, outside of brackets.
    fn assignments(&self) -> usize {
        let assigns = |&(at, sign): &(usize, char)| {
            sign == '='
                && !self.masked[..at].ends_with(['=', '!', '<', '>'])
                && !self.masked[at + 1..].starts_with(['=', '>'])
        };
        self.top_level_signs().filter(assigns).count()
    }

    fn top_level_commas(&self) -> usize {
        self.top_level_signs().filter(|(_, sign)| *sign == ',').count()
    }

    /// Returns the characters outside brackets, with their offsets.
    fn top_level_signs(&self) -> impl Iterator<Item = (usize, char)> {
        let mut depth = 0;
        self.masked.char_indices().filter(move |(_, sign)| {
            match sign {
                '(' | '[' | '{' => depth += 1,
                ')' | ']' | '}' => depth -= 1,
                _ => {}
            }
            depth == 0
        })
    }
}

/// Splits a text into its logical lines, without blank lines and comments. A bracket or a quote that prose leaves open
/// does not reach into the code after it.
fn logical_lines(text: &str) -> Vec<LogicalLine> {
    let mut lines: Vec<LogicalLine> = Vec::new();
    let mut lexer = Lexer::python();
    let mut end = 0;

    for written in text.split_inclusive('\n') {
        let range = end..end + written.len();
        end = range.end;
        if !lexer.is_in_text() && is_listed("class, def, from, import", first_word(written)) {
            lexer = Lexer::python();
        }

        let is_continuation = lexer.is_open();
        let masked = lexer.read(written.trim_end_matches(['\r', '\n']));
        let ends_in_string = masked.ends_with('"') && !lexer.is_open();
        let has_stray_quote = ends_in_string && !written.trim_end().ends_with(['"', '\'', '\\']);
        let masked = masked.trim().trim_end_matches('\\').trim_end();
        if is_continuation && let Some(line) = lines.last_mut() {
            line.range.end = end;
            line.masked.push(' ');
            line.masked.push_str(masked);
            line.is_closed = !lexer.is_open();
        } else if !masked.is_empty() {
            let line = LogicalLine {
                range,
                indent: written.len() - written.trim_start().len(),
                masked: masked.to_owned(),
                is_closed: !lexer.is_open(),
                has_stray_quote,
            };
            if line::has_two_operands(masked) {
                lexer = Lexer::python();
            }
            lines.push(line);
        }
    }
    lines
}

/// Groups lines into top-level statements. Each line of prose outside a block is a group of its own.
fn split_units(lines: &[LogicalLine]) -> Vec<&[LogicalLine]> {
    let mut units = Vec::new();
    let mut start = 0;
    let mut has_block = false;

    for (index, line) in lines.iter().enumerate() {
        let is_decorated = index > 0 && {
            let previous = &lines[index - 1];
            previous.masked.starts_with('@') && !previous.is_prose()
        };
        let is_in_block = has_block && (line.indent > 0 || is_listed(CLAUSES, first_word(&line.masked)));
        if index > 0 && !is_decorated && !is_in_block {
            units.push(&lines[start..index]);
            start = index;
        }
        if !is_in_block {
            has_block = line.indent == 0 && is_listed(BLOCKS, first_word(&line.masked));
        }
    }

    units.extend(lines.get(start..).filter(|rest| !rest.is_empty()));
    units
}

/// A top-level statement with its decorators and its blocks, or prose in the place of one. It has at least one line.
struct CodeUnit<'l>(&'l [LogicalLine]);

impl<'l> CodeUnit<'l> {
    fn range(&self) -> Range<usize> {
        self.0[0].range.start..self.0[self.0.len() - 1].range.end
    }

    fn words(&self) -> impl Iterator<Item = &'l str> + use<'l> {
        self.0.iter().flat_map(|line| words(&line.masked))
    }

    /// Returns the name of the function or class that the unit defines.
    fn name(&self) -> Option<&'l str> {
        let header = self.0.iter().find(|line| !line.masked.starts_with('@'))?;
        if header.indent > 0 {
            return None;
        }
        defined(&header.masked)
    }

    fn is_import(&self, version: ExtractionVersion) -> bool {
        python::is_import_statement(&self.0[0].masked, version)
    }

    fn is_code(&self, version: ExtractionVersion) -> bool {
        let first = &self.0[0];
        let is_complete_decorator = !first.masked.starts_with('@') || self.name().is_some();
        // A `try` may probe for a name such as `WindowsError`.
        let is_probe = |line: &LogicalLine| first.masked == "try:" && is_name(&line.masked);
        let is_valid = |line: &LogicalLine| line.is_closed && (is_probe(line) || !line.is_prose());

        first.indent == 0
            && first.begins_statement(version)
            && is_complete_decorator
            && self.0.iter().all(is_valid)
            && self.has_bodies()
    }

    /// Whether the indentation grows after each header of a block, and nowhere else. Starter code often has no bodies.
    fn has_bodies(&self) -> bool {
        let next_indents = self.0.iter().skip(1).map(|line| line.indent).chain([0]);
        let mut pairs = self.0.iter().zip(next_indents);
        pairs.all(|(line, next_indent)| line.masked.ends_with(':') == (next_indent > line.indent))
    }

    /// Whether the unit needs the function at once, although that is only defined after it.
    fn is_example_of(&self, function: &str) -> bool {
        let uses = |name| self.0.iter().any(|line| python::uses(&line.masked, name) > 0);
        let calls = |line: &LogicalLine| {
            let mut places = python::places_of(&line.masked, function);
            places.any(|at| {
                !line.masked[..at].ends_with('.') && line.masked[at + function.len()..].starts_with('(')
            })
        };
        let is_deferred = uses("def") || uses("lambda");
        let is_bound_here = uses("import");

        !is_deferred && !is_bound_here && self.0.iter().any(calls)
    }

    /// Returns the names that the unit assigns, if its value needs only the names in `bound`.
    fn assigned_names(&self, bound: &BTreeSet<&str>) -> Option<Vec<&'l str>> {
        let [line] = self.0 else { return None };
        let (target, value) = line.masked.split_once('=')?;
        let names: Vec<&str> = target.split(':').next()?.split(',').map(str::trim).collect();

        let has_value = value.ends_with(|last| is_word(last) || "\")]}".contains(last));
        let has_known_names = python::names_used(value)
            .iter()
            .all(|name| bound.contains(name.as_str()));
        let are_variables = names
            .iter()
            .all(|name| is_name(name) && !is_listed(BUILTINS, name));
        // Unpacking another number of values would end every program.
        let has_all_values = names.len() == 1 || line.top_level_commas() == 2 * (names.len() - 1);
        let is_valid = are_variables && has_all_values && line.assignments() == 1;

        (is_valid && has_value && has_known_names && has_valid_numbers(value)).then_some(names)
    }
}

/// Whether `masked` has no number such as `5cm`, `007` or `2(a + b)`.
fn has_valid_numbers(masked: &str) -> bool {
    let is_part = |sign| is_word(sign) || sign == '.';
    let mut numbers =
        tokens(masked, is_part).filter(|(token, _)| token.starts_with(|first: char| first.is_ascii_digit()));

    numbers.all(|(number, after)| {
        let digits = number.replace('_', "");
        let digits = digits.trim_end_matches(['e', 'E', 'j']);
        let is_padded = digits.len() > 1 && digits.starts_with('0') && !digits.contains('.');
        let is_decimal = digits.parse::<f64>().is_ok() && !is_padded;
        (is_decimal || number.starts_with("0x")) && !after.trim_start().starts_with(['(', '['])
    })
}
