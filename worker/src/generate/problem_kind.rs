//! Rewords the sentences of the built-in templates that are wrong for some kinds of contest problem.
//!
//! The templates cannot branch on the kind themselves: their hashes identify every stored run, so an edit would make
//! all of those pay again. A reworded set also needs nothing new of a worker.

use roundhouse_proto::PromptSet;

use super::prompts;

/// A built-in text, and what replaces it.
type Rewording = (&'static str, &'static str);

const HOW_IT_RUNS: &str = "it reads standard input and writes standard output, and it has";
const READ_AT_ONCE: &str = ", and read large inputs at once.";
const REVIEW_OF_FORMAT: &str = "it reads the input and writes the output in the exact format";
const PLAN_OF_INPUT: &str = "what is read, in which order,";
const PLAN_OF_OUTPUT: &str = "what is printed, and in which format";

const INTERACTIVE: &[Rewording] = &[
    (
        HOW_IT_RUNS,
        "it talks to the judge through standard input and standard output, and it has",
    ),
    (
        READ_AT_ONCE,
        ".\n- The problem is interactive. Flush standard output before you wait for the judge's reply. Read each reply \
         when it is due, and never read all input at once: the input does not end while the judge waits for you.",
    ),
    (
        REVIEW_OF_FORMAT,
        "it follows the protocol, flushes its output, and never waits for the end of the input",
    ),
    (PLAN_OF_INPUT, "what the judge sends, when,"),
    (
        PLAN_OF_OUTPUT,
        "what the program may send, how often, and where it has to flush",
    ),
];

/// Only the statement says whether the judge's code calls a program's functions, or starts the program as usual.
const LINKED: &[Rewording] = &[
    (
        HOW_IT_RUNS,
        "the judge combines it with code of its own, and it has",
    ),
    (
        "Write one complete program in {{ language }} that reads standard input and writes standard output, and \
         nothing besides what the problem asks for.",
        "Write one source file in {{ language }}. If the problem names functions to implement, define them exactly as \
         it declares them, write no main program, and use neither standard input nor standard output: the judge's \
         code calls them. Otherwise write a complete program.",
    ),
    (
        " If the work is done in a function, call that function at the end of the program.",
        "",
    ),
    (
        "It is one file, and uses only the standard library.",
        "It uses only the standard library and what the problem provides.",
    ),
    (
        REVIEW_OF_FORMAT,
        "it has exactly the interface that the problem describes",
    ),
    (PLAN_OF_INPUT, "what the program is given, how,"),
    (PLAN_OF_OUTPUT, "what it has to return, call or print"),
];
const LINKED_ONLY: &[Rewording] = &[(READ_AT_ONCE, ".")];
const LINKED_AND_INTERACTIVE: &[Rewording] = &[(
    READ_AT_ONCE,
    ".\n- The problem is interactive. If it has your program use standard input and output, flush before you wait for \
     a reply, and never read all input at once.",
)];

const SCORED: &[Rewording] = &[(
    "to give the right output within the limits on every one of them.",
    "to keep to the limits. The problem is scored in points, and partial solutions count: aim for full marks, and if \
     those are out of reach, for as many points as possible.",
)];

/// How a problem differs from one whose program reads an input, prints an output, and passes or fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProblemKind {
    /// Whether an interactor answers the program.
    pub is_interactive: bool,
    /// Whether the judge adds code of its own to the program.
    pub is_linked: bool,
    /// Whether the program earns points.
    pub is_scored: bool,
}

impl ProblemKind {
    /// Returns the templates for this kind in a run that has `overrides`, or `None` if the run's own ones apply.
    pub fn templates(self, overrides: &PromptSet) -> Option<PromptSet> {
        if self == Self::default() {
            return None;
        }

        let mut fitted = overrides.clone();
        for (name, built_in) in prompts::sources() {
            let source = overrides.templates.get(&name).map_or(built_in, String::as_str);
            let reworded = self.reword(source);
            if reworded != source {
                fitted.templates.insert(name, reworded);
            }
        }

        // A protocol replaces both templates that describe the task, and uses no others.
        let has_changed = |name: &str| fitted.templates.get(name) != overrides.templates.get(name);
        (has_changed("team") || has_changed("coder")).then_some(fitted)
    }

    /// Whether a program can be tested on its own, with a fixed input and an expected output.
    pub fn runs_written_cases(self) -> bool {
        !self.is_interactive && !self.is_linked
    }

    fn reword(self, source: &str) -> String {
        let mut rewordings = match (self.is_linked, self.is_interactive) {
            (false, false) => Vec::new(),
            (false, true) => INTERACTIVE.to_vec(),
            (true, false) => [LINKED, LINKED_ONLY].concat(),
            (true, true) => [LINKED, LINKED_AND_INTERACTIVE].concat(),
        };
        if self.is_scored {
            rewordings.extend(SCORED);
        }

        let mut text = source.to_owned();
        for (built_in, replacement) in rewordings {
            text = text.replace(built_in, replacement);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::prompts::PromptTemplates;

    const EVERYTHING: ProblemKind = ProblemKind {
        is_interactive: true,
        is_linked: true,
        is_scored: true,
    };

    #[test]
    fn each_reworded_text_occurs_once() {
        let all: String = prompts::sources().into_values().collect();
        for (built_in, _) in [INTERACTIVE, LINKED, LINKED_ONLY, LINKED_AND_INTERACTIVE, SCORED].concat() {
            assert_eq!(all.matches(built_in).count(), 1, "{built_in}");
        }
    }

    #[test]
    fn linked_problem_asks_for_its_functions() {
        let fitted = EVERYTHING
            .templates(&PromptSet::default())
            .expect("it is reworded");
        PromptTemplates::new(&fitted.templates).expect("the templates are valid");

        let coder = &fitted.templates["coder"];
        assert!(coder.contains("write no main program") && !coder.contains("reads standard input"));
    }

    #[test]
    fn ordinary_problem_and_own_prompt_are_not_reworded() {
        assert_eq!(ProblemKind::default().templates(&PromptSet::default()), None);

        let mut own = PromptSet::default();
        own.templates.insert("team".to_owned(), String::new());
        own.templates
            .insert("coder".to_owned(), "{{ statement }}".to_owned());
        assert_eq!(EVERYTHING.templates(&own), None);
    }
}
