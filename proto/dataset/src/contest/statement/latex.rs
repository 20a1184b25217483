//! Gives a LaTeX statement its title and its included files, and removes its comments. It expands no other macro.

use roundhouse_text::quote::quoted;

use super::STATEMENT_BYTES_MAX;
use crate::contest::Refusal;
use crate::contest::description::extension;
use crate::contest::files::PackageFiles;

/// The maximum number of files that a statement includes.
const INCLUDES_MAX: usize = 100;
/// The maximum length of a command's argument, in bytes.
const ARGUMENT_BYTES_MAX: usize = 1_000;
/// The environments in which `%` and `\` are ordinary characters.
const VERBATIM: [&str; 6] = [
    "verbatim",
    "verbatim*",
    "Verbatim",
    "lstlisting",
    "minted",
    "alltt",
];
/// The extensions of included files that only draw a picture.
const DRAWINGS: [&str; 4] = ["pdf_tex", "pdf_t", "pgf", "tikz"];
/// The commands that begin with `if` and have no `\fi`.
const NO_CONDITIONALS: [&str; 2] = ["iff", "ifthenelse"];

/// Returns what a reader sees of `source`, which is the file at `path`.
pub(super) fn visible_text(files: &PackageFiles, path: &str, source: &str, title: Option<&str>) -> String {
    let mut document = Document {
        files,
        directory: path.rsplit_once('/').map_or(".", |(directory, _)| directory),
        open_paths: vec![path.to_owned()],
        include_count: 0,
        included_bytes: 0,
        text: String::new(),
    };
    document.add_source(source);

    match title {
        Some(title) => with_title(&document.text, title),
        None => document.text,
    }
}

fn with_title(text: &str, title: &str) -> String {
    let heading = format!("\\problemname{{{title}}}");
    if !text.contains("\\problemname") {
        return format!("{heading}\n{text}");
    }

    text.replacen("\\problemname{}", &heading, 1)
        .replacen("\\problemyamlname{}", title, 1)
        .replacen("\\problemyamlname", title, 1)
}

/// Collects the visible text. A method that takes the rest of a source returns what it has not consumed.
struct Document<'f> {
    files: &'f PackageFiles,
    /// The directory of the statement's main file.
    directory: &'f str,
    /// The files that are being read, with the outermost first.
    open_paths: Vec<String>,
    include_count: usize,
    included_bytes: usize,
    text: String,
}

/// How a command includes a file.
#[derive(Clone, Copy)]
enum Inclusion {
    Source,
    Listing,
}

impl Document<'_> {
    fn add_source(&mut self, mut rest: &str) {
        while let Some(start) = rest.find(['%', '\\']) {
            self.text += &rest[..start];
            rest = &rest[start..];

            rest = if rest.starts_with('%') {
                self.skip_comment(rest)
            } else {
                self.add_command(rest)
            };
        }
        self.text += rest;
    }

    /// Skips a comment, and also its line if that has nothing else.
    fn skip_comment<'s>(&mut self, rest: &'s str) -> &'s str {
        let kept_len = self.text.trim_end_matches([' ', '\t']).len();
        self.text.truncate(kept_len);

        let line_end = &rest[rest.find(['\r', '\n']).unwrap_or(rest.len())..];
        if !self.text.is_empty() && !self.text.ends_with('\n') {
            return line_end;
        }
        let line_end = line_end.trim_prefix('\r');
        line_end.trim_prefix('\n')
    }

    fn add_command<'s>(&mut self, rest: &'s str) -> &'s str {
        let (name, arguments) = split_command(rest);
        let environment = braced(arguments).map_or("", |(argument, _)| argument);

        let after_replaced = match name {
            "input" | "include" => self.include(arguments, Inclusion::Source),
            "verbatiminput" | "VerbatimInput" | "lstinputlisting" => {
                self.include(arguments, Inclusion::Listing)
            }
            "inputminted" => braced(arguments).and_then(|(_, file)| self.include(file, Inclusion::Listing)),
            "begin" if environment == "comment" => Some(after_environment(arguments, environment)),
            // `\let\ifdraft\iffalse` defines a switch, and hides nothing.
            "iffalse" if !self.is_in_definition() => Some(self.skip_false_branch(arguments)),
            "endinput" => Some(""),
            _ => None,
        };
        if let Some(after) = after_replaced {
            return after;
        }

        let after_literal = match name {
            "begin" if VERBATIM.contains(&environment) => Some(after_environment(arguments, environment)),
            "verb" => after_delimited(arguments.trim_prefix('*')),
            "url" | "href" | "lstinline" => after_delimited(without_options(arguments)),
            "mintinline" => braced(arguments).and_then(|(_, code)| after_delimited(code)),
            _ => None,
        };
        let after = after_literal.unwrap_or(arguments);
        self.text += &rest[..rest.len() - after.len()];
        after
    }

    /// Skips what an `\iffalse` hides. If its end cannot be found, the rest stays as it is, so that no text is lost.
    fn skip_false_branch<'s>(&mut self, rest: &'s str) -> &'s str {
        if let Some(after) = after_false_branch(rest) {
            return after;
        }

        self.files
            .warn("its statement has an `\\iffalse` whose end was not found".to_owned());
        self.text += "\\iffalse";
        self.text += rest;
        ""
    }

    fn is_in_definition(&self) -> bool {
        let start = self.text.len().saturating_sub(ARGUMENT_BYTES_MAX);
        let mut commands = self.text.as_bytes()[start..].rsplit(|byte| *byte == b'\\');
        commands
            .nth(1)
            .is_some_and(|command| command.trim_ascii() == b"let")
    }

    /// Adds the file that `arguments` name. Returns `None` if the command has to stay as it is.
    fn include<'s>(&mut self, arguments: &'s str, inclusion: Inclusion) -> Option<&'s str> {
        let (name, after) = braced(arguments).or_else(|| bare_word(arguments))?;
        if DRAWINGS.contains(&extension(name)) {
            return None;
        }

        match self.add_file(name.trim(), inclusion) {
            Ok(()) => Some(after),
            Err(why) => {
                self.files
                    .warn(format!("its statement lacks an included file: {why}"));
                None
            }
        }
    }

    fn add_file(&mut self, name: &str, inclusion: Inclusion) -> Result<(), Refusal> {
        self.include_count += 1;
        if self.include_count > INCLUDES_MAX || self.included_bytes > STATEMENT_BYTES_MAX {
            return Err("it includes too much".to_owned());
        }

        let beside = format!("{}/{name}", self.directory);
        let candidates = [
            format!("{beside}.tex"),
            beside,
            format!("{name}.tex"),
            name.to_owned(),
        ];
        let Some(path) = candidates.into_iter().find(|path| self.files.has(path)) else {
            return Err(format!("{} is not in the package", quoted(name)));
        };
        if self.open_paths.contains(&path) {
            return Err(format!("{} includes itself", quoted(&path)));
        }

        let content = self.files.exact_text(&path)?;
        let content = content.trim_end();
        self.included_bytes += content.len();

        match inclusion {
            Inclusion::Listing => self.text += &format!("\\begin{{verbatim}}\n{content}\n\\end{{verbatim}}"),
            Inclusion::Source => {
                self.open_paths.push(path);
                self.add_source(content);
                self.open_paths.pop();
            }
        }
        Ok(())
    }
}

/// Splits a text that begins with a backslash after the command's name, which is a word or one other character.
fn split_command(text: &str) -> (&str, &str) {
    let text = &text[1..];
    let word_len = text.bytes().take_while(u8::is_ascii_alphabetic).count();
    let first_len = text.chars().next().map_or(0, char::len_utf8);
    text.split_at(word_len.max(first_len))
}

/// Returns the first argument in braces, and what follows it.
fn braced(arguments: &str) -> Option<(&str, &str)> {
    let inside = without_options(arguments).strip_prefix('{')?;
    split_argument(inside, '}')
}

/// Returns the file name in `\input bounds`, and what follows it.
fn bare_word(arguments: &str) -> Option<(&str, &str)> {
    let text = arguments.strip_prefix(' ')?;
    let end = text.find([' ', '\r', '\n', '%', '\\', '}']).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

fn without_options(arguments: &str) -> &str {
    let arguments = arguments.trim_start_matches(' ');
    let options = arguments
        .strip_prefix('[')
        .and_then(|inside| split_argument(inside, ']'));
    options.map_or(arguments, |(_, after)| after)
}

/// Skips a literal text between braces, or between two equal characters.
fn after_delimited(text: &str) -> Option<&str> {
    let opening = text.chars().next()?;
    let closing = if opening == '{' { '}' } else { opening };
    let (_, after) = split_argument(&text[opening.len_utf8()..], closing)?;
    Some(after)
}

fn split_argument(inside: &str, closing: char) -> Option<(&str, &str)> {
    let (end, _) = inside
        .char_indices()
        .take_while(|(index, _)| *index <= ARGUMENT_BYTES_MAX)
        .find(|(_, character)| *character == closing)?;
    Some((&inside[..end], &inside[end + closing.len_utf8()..]))
}

fn after_environment<'s>(rest: &'s str, name: &str) -> &'s str {
    let end = format!("\\end{{{name}}}");
    rest.split_once(&end).map_or("", |(_, after)| after)
}

/// Skips to the `\else` or the `\fi` that belongs to an `\iffalse`.
fn after_false_branch(mut rest: &str) -> Option<&str> {
    let mut depth = 0_usize;
    while let Some(start) = rest.find(['%', '\\']) {
        rest = &rest[start..];
        if rest.starts_with('%') {
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
            continue;
        }

        let (name, after) = split_command(rest);
        rest = after;
        match name {
            "fi" | "else" if depth == 0 => return Some(rest),
            "fi" => depth -= 1,
            _ if name.starts_with("if") && !NO_CONDITIONALS.contains(&name) => depth += 1,
            _ => {}
        }
    }
    None
}
