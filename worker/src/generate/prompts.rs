//! The prompt set: the templates for all messages in a session, and their hashes.
//!
//! The templates are in `prompts/`. Changing a template changes the generation method, so each run stores the
//! templates' hashes.

use std::collections::BTreeMap;

use minijinja::{AutoEscape, Environment, ErrorKind, Template, UndefinedBehavior, Value};
use roundhouse_proto::{Digest, GenerationMethod, PromptSet, Speaker, TesterMode};
use roundhouse_text::template::{BoundedText, STEPS_MAX, TEXT_BYTES_MAX, TOO_MANY_STEPS};
use strum::VariantArray;

/// Declares the templates in the order in which a session first needs them. Each entry has a variant, a file name and a
/// purpose.
macro_rules! prompts {
    ($($prompt:ident $name:literal $purpose:literal,)*) => {
        /// A template in the prompt set.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Prompt {
            $($prompt,)*
        }

        impl Prompt {
            const ALL: [Self; [$($name),*].len()] = [$(Self::$prompt),*];

            fn name(self) -> &'static str {
                match self { $(Self::$prompt => $name,)* }
            }

            fn purpose(self) -> &'static str {
                match self { $(Self::$prompt => $purpose,)* }
            }

            fn source(self) -> &'static str {
                match self { $(Self::$prompt => include_str!(concat!("../../prompts/", $name, ".j2")),)* }
            }
        }
    };
}

prompts! {
    Team "team" "with what every role's first message begins: the team, the problem, its limits",
    Analyst "analyst" "asks the analyst for its plan",
    AnalystAgain "analyst_again" "asks again after an empty plan",
    Coder "coder" "asks the coder for its first program",
    CoderRepair "coder_repair" "gives the coder the report on its program's tests",
    CoderReview "coder_review" "gives the coder what the tester found (`--tester review`)",
    CoderAgain "coder_again" "asks again after an answer without a program",
    Tester "tester" "asks the tester for cases",
    TesterNext "tester_next" "asks the tester for further cases in a later round",
    TesterAgain "tester_again" "asks again after an answer without cases",
    Review "review" "asks the tester to read the program (`--tester review`)",
    ReviewNext "review_next" "asks the tester to read the changed program in a later round",
    ReviewAgain "review_again" "asks again after an answer without PASS or FAIL",
}

impl Prompt {
    /// Returns the extra variable that this template gets in addition to the [`PromptValues`].
    fn extra_variable(self) -> Option<&'static str> {
        match self {
            Self::CoderRepair | Self::CoderReview => Some("report"),
            Self::Tester | Self::TesterNext | Self::Review | Self::ReviewNext => Some("program"),
            Self::Team
            | Self::Analyst
            | Self::AnalystAgain
            | Self::Coder
            | Self::CoderAgain
            | Self::TesterAgain
            | Self::ReviewAgain => None,
        }
    }
}

/// How much longer a prompt may be than the values of its variables. A worker holds several copies of a prompt for each of its
/// slots, so the bound for a field's text would let one run exhaust its memory. No model's context takes this much.
const ADDED_BYTES_MAX: usize = 32 << 20;
/// Says that a prompt has exceeded that bound.
const TOO_LONG: &str = "its text is over 32 MiB longer than its variables, or longer than 512 MiB";

/// The description of the system message template, which has no built-in version.
const SYSTEM_PURPOSE: &str = "the system message of every call; there is none unless you add `system.j2`";
/// The extra variable that the system template gets in addition to the [`PromptValues`].
const SYSTEM_VARIABLE: &str = "speaker";
/// The values of that variable.
const SPEAKERS: [Speaker; 3] = [Speaker::Analyst, Speaker::Coder, Speaker::Tester];

/// The variables that are available in every template.
#[derive(Clone, Debug, Default)]
pub(crate) struct PromptValues<'a> {
    pub(crate) language: &'a str,
    pub(crate) tag: &'a str,
    pub(crate) method: GenerationMethod,
    pub(crate) tester: TesterMode,
    pub(crate) statement: &'a str,
    pub(crate) entry_point: Option<&'a str>,
    pub(crate) time_limit: Option<String>,
    pub(crate) memory_limit: Option<String>,
    pub(crate) plan: Option<&'a str>,
    /// The question and the starter code. A run has them only if its templates read them.
    pub(crate) parts: Option<(&'a str, &'a str)>,
}

/// The variables that a template gets from the parts of a problem.
const PART_VARIABLES: [&str; 2] = ["question", "starter_code"];

impl PromptValues<'_> {
    fn by_name(&self) -> BTreeMap<&'static str, Value> {
        let mut variables = BTreeMap::from([
            ("language", self.language.into()),
            ("tag", self.tag.into()),
            ("method", self.method.as_ref().into()),
            ("tester", self.tester.as_ref().into()),
            ("statement", self.statement.into()),
            ("entry_point", self.entry_point.into()),
            ("time_limit", self.time_limit.as_deref().into()),
            ("memory_limit", self.memory_limit.as_deref().into()),
            ("plan", self.plan.into()),
        ]);
        if let Some((question, starter_code)) = self.parts {
            variables.extend(
                PART_VARIABLES
                    .into_iter()
                    .zip([question.into(), starter_code.into()]),
            );
        }
        variables
    }
}

/// Why a template cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PromptError {
    /// No template has this name.
    #[error("no prompt is called `{name}`: expected one of {}", names().join(", "))]
    Unknown {
        /// The unknown name.
        name: String,
    },
    /// The template uses a variable that is not available to it.
    #[error("the prompt `{name}`, line {line}: unknown variable `{variable}`; expected one of {}", known.join(", "))]
    UnknownVariable {
        /// Name of the template.
        name: String,
        /// The line number, starting at 1.
        line: usize,
        /// The unknown variable.
        variable: String,
        /// The variables that are available to the template.
        known: Vec<&'static str>,
    },
    /// The template has a syntax error or failed to render.
    #[error("write the prompt `{name}`")]
    Template {
        /// Name of the template.
        name: String,
        /// The underlying template error.
        #[source]
        source: Box<minijinja::Error>,
    },
    /// The template does not end, or its text is huge.
    #[error("the prompt `{name}` exceeds its bounds: {reason}")]
    Unbounded {
        /// Name of the template.
        name: String,
        /// The bound that it exceeds.
        reason: &'static str,
    },
    /// The pieces of a published wording are damaged.
    #[error("read the pieces of the wording")]
    Pieces(#[source] serde_json::Error),
    /// The template renders to an empty message.
    #[error("the prompt `{name}` comes to an empty text")]
    Empty {
        /// Name of the template.
        name: String,
    },
}

/// The names of all templates, in the order in which a session first needs them.
pub fn names() -> Vec<&'static str> {
    let mut names = vec![PromptSet::SYSTEM];
    names.extend(Prompt::ALL.map(Prompt::name));
    names
}

/// Returns the description of the template called `name`.
pub fn purpose(name: &str) -> Option<&'static str> {
    if name == PromptSet::SYSTEM {
        return Some(SYSTEM_PURPOSE);
    }

    Prompt::ALL
        .into_iter()
        .find(|prompt| prompt.name() == name)
        .map(Prompt::purpose)
}

/// The source texts of the built-in templates, by name.
pub fn sources() -> BTreeMap<String, &'static str> {
    Prompt::ALL
        .iter()
        .map(|prompt| (prompt.name().to_owned(), prompt.source()))
        .collect()
}

/// Returns the built-in templates that take a missing `entry_point` for standard input, reworded for functions whose
/// names are not known.
pub fn for_unnamed_functions() -> impl Iterator<Item = (String, String)> {
    let name = "the function {{ '`' ~ entry_point ~ '`' if entry_point else 'that the problem describes' }}";

    sources()
        .into_iter()
        .filter(|(_, source)| source.contains("if entry_point"))
        .map(move |(template, source)| {
            let reworded = source
                .replace("if entry_point", "if true")
                .replace("exactly this name", "exactly the name")
                .replace("the function `{{ entry_point }}`", name)
                .replace("`{{ entry_point }}`", name);
            (template, reworded)
        })
}

/// Returns the hash of every template, by name. Templates in `overrides` replace built-in ones.
pub fn hashes(overrides: &BTreeMap<String, String>) -> BTreeMap<String, Digest> {
    let mut all: BTreeMap<String, &str> = sources();
    all.extend(overrides.iter().map(|(name, text)| (name.clone(), text.as_str())));

    all.into_iter()
        .map(|(name, source)| (name, Digest::compute(source.as_bytes())))
        .collect()
}

/// Compiled templates.
#[derive(Debug)]
pub struct PromptTemplates {
    templates: Environment<'static>,
}

impl PromptTemplates {
    /// Compiles the built-in templates, replacing any that have an entry of the same name in `overrides`.
    ///
    /// # Errors
    /// Fails if a name is unknown, or if a template has a syntax error, uses an undefined value, exceeds its bounds, or
    /// renders to an empty message.
    pub fn new(overrides: &BTreeMap<String, String>) -> Result<Self, PromptError> {
        let prompts = Self::compile(overrides)?;
        // A test checks the built-in templates.
        if !overrides.is_empty() {
            prompts.check()?;
        }
        Ok(prompts)
    }

    /// Like [`Self::new`], but renders nothing. The check renders each template dozens of times, which would let one run's
    /// slow templates hold up a worker at the start of each session.
    pub(crate) fn compile(overrides: &BTreeMap<String, String>) -> Result<Self, PromptError> {
        let is_known = |name: &str| name == PromptSet::PIECES || names().contains(&name);
        if let Some(name) = overrides.keys().find(|name| !is_known(name)) {
            return Err(PromptError::Unknown { name: name.clone() });
        }

        let mut templates = Environment::new();
        templates.set_undefined_behavior(UndefinedBehavior::Strict);
        templates.set_auto_escape_callback(|_| AutoEscape::None);
        templates.set_fuel(Some(STEPS_MAX));
        if let Some(json) = overrides.get(PromptSet::PIECES) {
            let pieces: BTreeMap<String, String> = serde_json::from_str(json).map_err(PromptError::Pieces)?;
            templates.add_global(PromptSet::PIECES, pieces);
        }

        let built_in = Prompt::ALL.map(|prompt| (prompt.name(), Some(prompt.source())));
        for (name, default) in built_in.into_iter().chain([(PromptSet::SYSTEM, None)]) {
            if let Some(source) = overrides.get(name).map(String::as_str).or(default) {
                templates
                    .add_template_owned(name, source.to_owned())
                    .map_err(|error| template_error(name, error))?;
            }
        }

        Ok(Self { templates })
    }

    /// Whether the template `name` reads any of `variables`. A word in its text does not count.
    pub fn reads_any(&self, name: &str, variables: &[&str]) -> bool {
        let Ok(template) = self.templates.get_template(name) else {
            return false;
        };

        let undeclared = template.undeclared_variables(false);
        if variables.iter().any(|variable| undeclared.contains(*variable)) {
            return true;
        }

        // Jinja's analysis misses a variable that is assigned to, or sliced as in `question[:80]`.
        let source = template.source();
        let is_mentioned = variables.iter().any(|variable| source.contains(variable));
        is_mentioned && renders_differently_without(&template, variables)
    }

    /// Whether any template reads the question or the starter code. The ids of stored runs depend on this.
    pub fn reads_parts(&self) -> bool {
        names()
            .into_iter()
            .any(|name| self.reads_any(name, &PART_VARIABLES))
    }

    /// Renders every template with all combinations of values, so that every branch is exercised.
    fn check(&self) -> Result<(), PromptError> {
        for sample in sample_values() {
            for speaker in SPEAKERS {
                self.system(&sample, speaker)?;
            }

            for prompt in Prompt::ALL {
                let text = self.fill(prompt, &sample, Some("text"))?;
                // The shared `team` prefix may be empty. In that case, a message consists of just the role's own
                // template.
                if text.trim().is_empty() && prompt != Prompt::Team {
                    let name = prompt.name().to_owned();
                    return Err(PromptError::Empty { name });
                }
            }
        }
        Ok(())
    }

    /// Renders a template. `extra` is the value of its extra variable (the report or the program), if it has one.
    pub(crate) fn fill(
        &self,
        prompt: Prompt,
        values: &PromptValues<'_>,
        extra: Option<&str>,
    ) -> Result<String, PromptError> {
        self.render(prompt.name(), values, prompt.extra_variable().zip(extra))
    }

    /// Renders the system message for a call by `speaker` (the analyst, coder or tester). Returns `None` if there is no
    /// system template or the rendered text is empty.
    pub(crate) fn system(
        &self,
        values: &PromptValues<'_>,
        speaker: Speaker,
    ) -> Result<Option<String>, PromptError> {
        if self.templates.get_template(PromptSet::SYSTEM).is_err() {
            return Ok(None);
        }

        let extra = Some((SYSTEM_VARIABLE, speaker.as_ref()));
        let text = self.render(PromptSet::SYSTEM, values, extra)?;
        if text.trim().is_empty() {
            return Ok(None);
        }
        Ok(Some(text))
    }

    fn render(
        &self,
        name: &str,
        values: &PromptValues<'_>,
        extra: Option<(&'static str, &str)>,
    ) -> Result<String, PromptError> {
        let mut variables = values.by_name();
        if let Some((variable, value)) = extra {
            variables.insert(variable, Value::from(value));
        }
        let known: Vec<&str> = variables.keys().copied().collect();

        let template = self
            .templates
            .get_template(name)
            .map_err(|error| template_error(name, error))?;
        render_bounded(&template, variables).map_err(|error| self.render_error(&template, error, known))
    }

    /// Converts a rendering error, and names the undefined variable, which the template engine's own error omits.
    fn render_error(
        &self,
        template: &Template<'_, '_>,
        error: minijinja::Error,
        known: Vec<&'static str>,
    ) -> PromptError {
        let line = error.line().unwrap_or(1);
        let line_text = template
            .source()
            .lines()
            .nth(line.saturating_sub(1))
            .unwrap_or_default();

        let is_global = |variable: &str| self.templates.globals().any(|(global, _)| global == variable);
        let unknown = template
            .undeclared_variables(false)
            .into_iter()
            .filter(|variable| !known.contains(&variable.as_str()) && !is_global(variable))
            .filter(|variable| line_text.contains(variable))
            .min();

        match unknown {
            Some(variable) if error.kind() == ErrorKind::UndefinedError => PromptError::UnknownVariable {
                name: template.name().to_owned(),
                line,
                variable,
                known,
            },
            _ => template_error(template.name(), error),
        }
    }
}

fn render_bounded(
    template: &Template<'_, '_>,
    variables: BTreeMap<&'static str, Value>,
) -> Result<String, minijinja::Error> {
    let given_bytes: usize = variables.values().filter_map(Value::as_str).map(str::len).sum();
    let mut text = BoundedText::new(TEXT_BYTES_MAX.min(given_bytes + ADDED_BYTES_MAX));
    template.render_captured_to(Value::from(variables), &mut text)?;
    Ok(text.into_string())
}

/// Whether any sample gives another text, or an error, once `variables` are undefined.
fn renders_differently_without(template: &Template<'_, '_>, variables: &[&str]) -> bool {
    for sample in sample_values() {
        let mut values = sample.by_name();
        for variable in Prompt::ALL.into_iter().filter_map(Prompt::extra_variable) {
            values.insert(variable, "text".into());
        }

        for speaker in SPEAKERS {
            values.insert(SYSTEM_VARIABLE, speaker.as_ref().into());
            let mut remaining = values.clone();
            remaining.retain(|variable, _| !variables.contains(variable));

            let with_all = render_bounded(template, values.clone());
            let with_remaining = render_bounded(template, remaining);
            if with_all.ok() != with_remaining.ok() {
                return true;
            }
        }
    }
    false
}

/// Returns values for every method and tester mode, with and without the optional variables.
fn sample_values() -> Vec<PromptValues<'static>> {
    const OPTIONAL: [Option<&str>; 2] = [None, Some("value")];

    let mut samples = Vec::new();
    for &method in GenerationMethod::VARIANTS {
        for &tester in TesterMode::VARIANTS {
            for value in OPTIONAL {
                for entry_point in OPTIONAL {
                    samples.push(PromptValues {
                        language: "Python 3",
                        tag: "python",
                        method,
                        tester,
                        statement: "statement",
                        entry_point,
                        time_limit: value.map(str::to_owned),
                        memory_limit: value.map(str::to_owned),
                        plan: value,
                        parts: Some(("question", value.unwrap_or_default())),
                    });
                }
            }
        }
    }
    samples
}

fn template_error(name: &str, source: minijinja::Error) -> PromptError {
    let name = name.to_owned();
    let reason = match source.kind() {
        ErrorKind::OutOfFuel => TOO_MANY_STEPS,
        ErrorKind::WriteFailure => TOO_LONG,
        _ => {
            let source = Box::new(source);
            return PromptError::Template { name, source };
        }
    };
    PromptError::Unbounded { name, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_has_hash_and_version() {
        assert_eq!(hashes(&BTreeMap::new()).len(), Prompt::ALL.len());
        for (name, source) in sources() {
            assert!(source.starts_with("{#- prompt set 1 -#}\n"), "{name}");
        }
    }

    #[test]
    fn values_are_inserted_verbatim() {
        let prompts = PromptTemplates::new(&BTreeMap::new()).expect("the built-in set");
        prompts.check().expect("the built-in templates are valid");
        let hostile = "{{ 7 * 7 }} <b> & {% raw %} \u{0}";
        let text = prompts
            .fill(Prompt::CoderRepair, &PromptValues::default(), Some(hostile))
            .expect("fills in");
        assert!(
            text.contains(&format!("<report>\n{hostile}\n</report>")),
            "{text}"
        );
    }

    #[test]
    fn template_past_its_bounds_fails_with_its_name() {
        let endless = "{% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}";
        let huge = "{% set text = 'x' * 1000000 %}{% for a in range(40) %}{{ text }}{% endfor %}";
        let doubling = "{% set all = namespace(text='x') %}\
                        {% for a in range(99) %}{% set all.text = all.text ~ all.text %}{% endfor %}";

        for (source, reason) in [
            (endless, TOO_MANY_STEPS),
            (huge, TOO_LONG),
            (doubling, TOO_MANY_STEPS),
        ] {
            let overrides = BTreeMap::from([("coder".to_owned(), source.to_owned())]);
            let error = PromptTemplates::new(&overrides).expect_err("the template is refused");
            assert_eq!(
                error.to_string(),
                format!("the prompt `coder` exceeds its bounds: {reason}")
            );
        }
    }

    #[test]
    fn error_names_the_invalid_template() {
        for (name, text, error) in [
            ("coder", "{% if %}", "write the prompt `coder`"),
            ("coder", "{{ statement.nothing }}", "write the prompt `coder`"),
            ("tester", " \n", "the prompt `tester` comes to an empty text"),
            (
                "codr",
                "a",
                "no prompt is called `codr`: expected one of system, team, analyst, analyst_again, coder, coder_repair, \
                 coder_review, coder_again, tester, tester_next, tester_again, review, review_next, review_again",
            ),
        ] {
            let overrides = BTreeMap::from([(name.to_owned(), text.to_owned())]);
            let found = PromptTemplates::new(&overrides).expect_err("the template is invalid");
            assert_eq!(found.to_string(), error, "{text}");
        }
    }

    #[test]
    fn unknown_variable_is_reported_up_front() {
        for (name, text, unknown) in [
            (
                "coder",
                "{% for n in range(2) %}{{ statment }}{% endfor %}",
                "statment",
            ),
            // These variables belong to other templates.
            ("coder", "{{ report }}", "report"),
            ("coder_again", "{{ program }}", "program"),
            // Only some sessions take these branches.
            ("coder", "a{% if not plan %}{{ plann }}{% endif %}", "plann"),
            ("team", "a{% if tester == 'review' %}{{ x }}{% endif %}", "x"),
            ("coder", "a{% if method == 'direct' %}{{ x }}{% endif %}", "x"),
            ("system", "{% if speaker == 'tester' %}{{ x }}{% endif %}", "x"),
            ("tester", "a{% if entry_point %}{{ x }}{% endif %}", "x"),
        ] {
            let overrides = BTreeMap::from([(name.to_owned(), text.to_owned())]);
            let error = PromptTemplates::new(&overrides)
                .expect_err("the template is invalid")
                .to_string();
            let expected =
                format!("the prompt `{name}`, line 1: unknown variable `{unknown}`; expected one of");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn every_template_can_use_the_problem_statement() {
        let overrides = names()
            .into_iter()
            .map(|name| (name.to_owned(), "{{ statement }} ({{ tag }})".to_owned()));
        let prompts = PromptTemplates::new(&overrides.collect()).expect("the templates are valid");
        let values = PromptValues {
            statement: "Add.",
            tag: "cpp",
            ..PromptValues::default()
        };
        for prompt in Prompt::ALL {
            assert_eq!(
                prompts.fill(prompt, &values, None).expect("fills in"),
                "Add. (cpp)"
            );
        }
    }

    #[test]
    fn only_a_variable_counts_as_reading_the_parts() {
        for (source, reads_parts) in [
            ("Answer this question, with starter_code: {{ statement }}", false),
            (
                "{# question #}{% set question = statement %}{{ question }}",
                false,
            ),
            ("{{ question }}", true),
            ("a{% if 'tree' in statement %}{{ starter_code }}{% endif %}", true),
            ("{{ (question | trim)[:80] }}", true),
            ("Solve: {{ (question | default(''))[:80] }}", true),
        ] {
            let overrides = BTreeMap::from([("coder".to_owned(), source.to_owned())]);
            let prompts = PromptTemplates::new(&overrides).expect("the template is valid");
            assert_eq!(prompts.reads_parts(), reads_parts, "{source}");
        }
    }

    #[test]
    fn system_message_is_omitted_if_template_renders_empty() {
        let source = "{% if speaker == 'coder' %}Write {{ tag }}.{% endif %} \n";
        let overrides = BTreeMap::from([("system".to_owned(), source.to_owned())]);
        let values = PromptValues {
            tag: "cpp",
            ..PromptValues::default()
        };
        let system = |overrides, speaker| {
            let prompts = PromptTemplates::new(overrides).expect("the templates are valid");
            prompts.system(&values, speaker).expect("fills in")
        };
        let none = BTreeMap::new();
        assert_eq!(system(&overrides, Speaker::Coder).as_deref(), Some("Write cpp. "));
        assert_eq!(system(&overrides, Speaker::Tester), None);
        assert_eq!(system(&none, Speaker::Coder), None);
        let mut expected = hashes(&none);
        assert_eq!(
            expected.insert("system".to_owned(), Digest::compute(source.as_bytes())),
            None
        );
        assert_eq!(hashes(&overrides), expected);
    }

    #[test]
    fn manual_lists_all_templates_and_variables() {
        let manual = include_str!("../../../docs/guides/prompts.md");
        // Collects the backticked names in column `n` of each row of a table.
        let column = |heading: &str, n: usize| -> Vec<Vec<&str>> {
            let table = manual
                .lines()
                .skip_while(|line| !line.starts_with(heading))
                .skip(2);
            let cells = table.map_while(|row| row.split('|').nth(n));
            cells
                .map(|cell| cell.split('`').skip(1).step_by(2).collect())
                .collect()
        };
        assert_eq!(column("| template |", 1).concat(), names());
        let own = [Some(SYSTEM_VARIABLE)]
            .into_iter()
            .chain(Prompt::ALL.map(Prompt::extra_variable));
        assert_eq!(column("| template |", 3), Vec::from_iter(own.map(Vec::from_iter)));
        let mut common = column("| template variable |", 1).concat();
        common.sort_unstable();
        assert_eq!(common, Vec::from_iter(sample_values()[0].by_name().into_keys()));
    }

    #[test]
    fn override_replaces_only_its_own_template() {
        let overrides = BTreeMap::from([("analyst".to_owned(), "Plan in {{ language }}.\n".to_owned())]);
        let prompts = PromptTemplates::new(&overrides).expect("the template is valid");
        let values = PromptValues {
            language: "Python 3",
            ..PromptValues::default()
        };
        let text = prompts.fill(Prompt::Analyst, &values, None);
        assert_eq!(text.expect("fills in"), "Plan in Python 3.");
        let mut expected = hashes(&BTreeMap::new());
        expected.insert(
            "analyst".to_owned(),
            Digest::compute(b"Plan in {{ language }}.\n"),
        );
        assert_eq!(hashes(&overrides), expected);
        assert!(names().iter().all(|name| purpose(name).is_some()));
    }
}
