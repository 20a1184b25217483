//! Decides whether a function task's tests can run in a separate process from the program. Also supplies the helpers
//! and imports that the tests would otherwise get from the program.
//!
//! `docs/concepts/function-tasks.md` describes what can pass between the two processes. The rules here are heuristics.
//! When in doubt, they keep the tests in the program's process, because separating them by mistake would change the
//! verdicts of honest programs.

mod arguments;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use roundhouse_proto::language::{PYTHON_KEYWORDS, is_word};
use roundhouse_proto::task::{TESTS_LINE, code_of};
use roundhouse_proto::{Digest, Harness, Language, Problem};
use roundhouse_text::quote::quoted;

use self::arguments::{is_in_generator, may_be_large};
use super::functions::called;
use super::names::{LITERAL, PythonToken, StatementBlock, TokenRole, blocks, free_names, is_listed};
use super::pytest;
use crate::benchmark::RowMapping;

/// The built-in names that behave the same whether or not a test runs in the program's process. This excludes `eval`,
/// `getattr`, `id` and `open`. It includes `_value`, which the harness defines for tests with long arguments.
const BUILTINS: &str = "_value __name__ abs all any ascii bin bool bytearray bytes chr complex dict divmod enumerate exit \
    filter float format frozenset hash hex int isinstance len list map max min next object oct ord pow print \
    range repr reversed round set slice sorted staticmethod str sum super tuple type zip ArithmeticError AssertionError \
    AttributeError BaseException Exception IndexError KeyError LookupError NameError NotImplementedError OverflowError \
    RecursionError RuntimeError SystemExit TypeError ValueError ZeroDivisionError";
/// The modules that a problem may use if its tests are to run in a separate process. The tests can use these modules
/// without importing them. Other modules might share files, streams or objects between the program and its tests.
const MODULES: &str = "array base64 bisect calendar cmath collections copy dataclasses datetime decimal enum \
    fractions functools hashlib heapq itertools json math numpy operator pytest random re statistics string struct sys \
    textwrap time typing unicodedata unittest";
/// The attributes that are safe for a test to use: those of plain values, random number generators and `TestCase`
/// runners.
const PLAIN_ATTRIBUTES: &str = "add append capitalize clear copy count date day days decode denominator difference \
    discard encode endswith extend find format get hour imag index insert intersection is_integer isalnum isalpha \
    isdigit isdisjoint islower isoformat isspace issubset issuperset isupper items join keys lower lstrip minute \
    month numerator pop real remove replace reverse rstrip second setdefault sort split splitlines startswith \
    strftime strip swapcase title total_seconds union update upper values year zfill choice choices randint random \
    randrange sample shuffle uniform addTest errors failures loadTestsFromTestCase run testsRun wasSuccessful";
/// Standard library names that observe or modify the calling process. They force the tests to run in the program's
/// process, even if only the harness uses them.
const INSTRUMENTS: &str = "alarm faulthandler inspect mock setitimer setprofile settrace signal Timer";
/// Names through which a test shares state with the program or depends on a result's identity.
const SHARING: &str = "argv assertIs assertIsNot assertLogs assertWarns getcontext modules seed \
    set_int_max_str_digits setrecursionlimit stderr stdin stdout";
/// The special methods that let a test operate on an object without accessing an attribute by name.
const PROTOCOLS: &str = "__call__ __contains__ __eq__ __getitem__ __iter__ __len__ __repr__ __str__";

/// The requirements for running a problem's tests in a separate process.
#[derive(Debug, Default)]
pub(super) struct SeparationNeeds {
    /// The code to prepend to each test. Most entries are empty.
    pub(super) additions: Vec<String>,
    /// Why the tests must run in the program's process, as a sentence without a final full stop.
    pub(super) obstacle: Option<String>,
}

/// Determines what a function task's tests need in order to run in a separate process. Inspects the reference solution,
/// but never a program under test.
pub(super) fn needs(problem: &Problem, mapping: &RowMapping) -> SeparationNeeds {
    let entry_point = problem.task.entry_point().unwrap_or("");
    let (class, function) = entry_point.rsplit_once('.').unwrap_or(("", entry_point));
    let harness = harness_blocks(problem.task.harness());
    let [shared, checks] = &*harness;
    // If the tests only compare results with data, the results are plain values, so the reference solution is
    // irrelevant. A trainer often passes nested tests alone, and they must be judged alike with and without their row.
    let mut solutions = problem
        .solutions
        .iter()
        .filter(|_| !mapping.has_only_pairs() && !mapping.is_nested());
    let reference = solutions.rfind(|program| program.language == Language::Python3);
    let reference = blocks(reference.map_or("", |it| &it.source));
    let mut statement = blocks(&problem.statement);
    if !statement.iter().all(is_definition_or_docstring) {
        statement.clear();
    }
    let classes = reference
        .iter()
        .chain(&statement)
        .filter(|block| block.keyword() == "class");
    let classes = Vec::from_iter(classes.filter(|block| !block.globals().any(|name| name.text == class)));
    let variables = reference.iter().flat_map(StatementBlock::globals);
    let variables = variables.filter(|name| name.role == TokenRole::Variable);
    let context = ProblemContext {
        function,
        shared: by_name(shared),
        checks: by_name(checks),
        statement: by_name(&statement),
        reference: by_name(&reference),
        reference_reads: &free_names(&reference) | &variables.map(|name| name.text.as_str()).collect(),
        has_classes: !classes.is_empty(),
        may_be_class: function.starts_with(char::is_uppercase)
            && !mapping.has_only_pairs()
            && !reference
                .iter()
                .chain(&statement)
                .any(|block| block.globals().any(|it| it.text == function)),
    };
    let is_object = |block: &&StatementBlock| {
        block.globals().any(|name| name.text == function) || PROTOCOLS.split(' ').any(|name| block.has(name))
    };
    let object = classes
        .into_iter()
        .find(is_object)
        .and_then(|block| block.globals().next());
    let object = object.map(|name| format!("the tests may work on objects of {}", quoted(&name.text)));
    let service = context
        .shared
        .iter()
        .find(|(name, (block, _))| block.keyword() == "def" && context.reference_reads.contains(*name));
    let service = service.map(|(name, _)| format!("the program calls {} of the harness", quoted(name)));
    let instrument = library_name(shared, INSTRUMENTS).or_else(|| library_name(checks, INSTRUMENTS));
    let instrument = instrument.map(|name| format!("the harness uses {}", quoted(name)));
    let mut modules = reference
        .iter()
        .flat_map(StatementBlock::tokens)
        .filter_map(module_of);
    let module = modules.find(|module| !is_listed(MODULES, module));
    let module = module.map(|name| format!("the reference solution uses {}", quoted(name)));
    let has_files = problem
        .task
        .harness()
        .is_some_and(|it| it.source().contains(super::data_files::MARK));
    let files = has_files.then(|| "the program may need the data files".to_owned());
    let mut needs = SeparationNeeds {
        additions: Vec::new(),
        obstacle: files.or(instrument).or(service).or(object).or(module),
    };
    for case in &problem.tests.cases {
        let (addition, obstacle) = context.test(std::str::from_utf8(&case.input).unwrap_or(""));
        needs.additions.push(addition);
        needs.obstacle = needs.obstacle.or(obstacle);
    }
    needs
}

type HarnessBlocks = Rc<[Vec<StatementBlock>; 2]>;

/// Splits the part of a harness that the program shares, and the rest. A harness is longer than most problems, so each
/// thread remembers the last one.
fn harness_blocks(harness: Option<&Harness>) -> HarnessBlocks {
    thread_local! {
        static LAST: RefCell<(Option<Digest>, HarnessBlocks)> = RefCell::default();
    }
    LAST.with_borrow_mut(|last| {
        let digest = harness.map(Harness::digest);
        if last.0 != digest {
            let source = format!("\n{}", harness.map_or("", Harness::source));
            let (shared, checks) = source
                .split_once(&format!("\n{TESTS_LINE}"))
                .unwrap_or((&source, ""));
            *last = (digest, Rc::new([shared, checks].map(blocks)));
        }
        Rc::clone(&last.1)
    })
}

/// Maps each module-level name to the last block that binds it, and to the token that does so.
type GlobalBindings<'b> = BTreeMap<&'b str, (&'b StatementBlock, &'b PythonToken)>;

/// The parts of a problem other than its tests.
struct ProblemContext<'b> {
    function: &'b str,
    /// The part of the harness that runs in both the program's process and the tests' process.
    shared: GlobalBindings<'b>,
    /// The part of the harness that is not shared with the program. It was designed for tests in a separate process, so
    /// its definitions are not examined.
    checks: GlobalBindings<'b>,
    /// The globals that the problem statement defines. Empty unless the statement is source code.
    statement: GlobalBindings<'b>,
    reference: GlobalBindings<'b>,
    /// The reference solution's globals that a test could set.
    reference_reads: BTreeSet<&'b str>,
    /// Whether a result might be an instance of a class that the program defines.
    has_classes: bool,
    /// Whether the tested name is capitalised like a class, and the problem does not show its definition.
    may_be_class: bool,
}

/// What a piece of test code is used for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TestCodePurpose {
    /// The code only builds arguments, so it never sees a result.
    Arguments,
    Checks,
}

impl ProblemContext<'_> {
    /// Returns the code to prepend to `test`, and the reason, if any, why the test must run in the program's process.
    /// Resolves each free name in the test to its definition.
    fn test(&self, test: &str) -> (String, Option<String>) {
        let code = code_of(test);
        if pytest::is_real(code) {
            return (String::new(), Some("a test needs the real pytest".to_owned()));
        }
        let file = pytest::file_of(code);
        let checks = file.as_deref().unwrap_or(code);
        let code_and_calls = format!("{checks}\n{}", calls_in_f_strings(checks));
        let [setup, own] = [&test[..test.len() - code.len()], &code_and_calls].map(blocks);
        let mut obstacle = library_name(&setup, INSTRUMENTS).map(uses);
        let tokens = own.iter().flat_map(StatementBlock::tokens);
        let used = BTreeSet::from_iter(tokens.filter(|it| !it.binds()).map(|it| it.text.as_str()));
        let set = own.iter().flat_map(StatementBlock::globals).find(|name| {
            // Without a reference solution, a constant that the test never reads must be meant for the program.
            let is_constant = self.reference.is_empty() && name.text.starts_with(char::is_uppercase);
            let is_unread = is_constant && name.role == TokenRole::Variable && !used.contains(&*name.text);
            !matches!(name.role, TokenRole::Imported(_)) && self.reference_reads.contains(&*name.text)
                || is_unread
        });
        obstacle = obstacle.or(set.map(|name| format!("a test sets {} for the program", quoted(&name.text))));
        let setup = by_name(&setup);
        let (mut imports, mut helpers, mut seen) = (BTreeSet::new(), Vec::new(), BTreeSet::new());
        let mut pending = vec![(&own[..], TestCodePurpose::Checks)];
        while let Some((part, purpose)) = pending.pop() {
            let mut scope = TestScope::of(part, self);
            let checking = scope.checking_names();
            for name in free_names(part) {
                let purpose = if checking.contains(name) {
                    purpose
                } else {
                    TestCodePurpose::Arguments
                };
                let given = setup.get(name).or(self.shared.get(name));
                let imported = self.reference.get(name).filter(|(_, it)| module_of(it).is_some());
                let (block, token) = match (given, self.helper(name).or(imported)) {
                    _ if self.is_function(name) || self.checks.contains_key(name) => continue,
                    (Some(found), _) if name != "_value" => found,
                    _ if is_listed(BUILTINS, name) => continue,
                    (_, Some(found)) => found,
                    // A name that the test calls is not a module, but something like `datetime.datetime`.
                    _ if is_listed(MODULES, name)
                        && !self.reference.contains_key(name)
                        && !is_called(name, part) =>
                    {
                        imports.insert(format!("import {name}\n"));
                        scope.modules.insert(name, name);
                        continue;
                    }
                    _ => {
                        obstacle = obstacle.or_else(|| Some(uses(name)));
                        continue;
                    }
                };
                if let Some(module) = module_of(token) {
                    scope.modules.insert(name, module);
                    imports.extend(given.is_none().then(|| block.source.clone()));
                } else if seen.insert((name, purpose)) {
                    helpers.extend(given.is_none().then_some(*block));
                    pending.push((std::slice::from_ref(block), purpose));
                    // The test would receive an instance of this class as an opaque value. Classes whose names start
                    // with `_` are exempt, because they are matchers or similar helpers.
                    if block.keyword() == "class"
                        && purpose == TestCodePurpose::Checks
                        && !name.starts_with('_')
                    {
                        obstacle = obstacle.or_else(|| Some(uses(name)));
                    }
                }
            }
            obstacle = obstacle.or_else(|| scope.obstacle(purpose));
            obstacle = obstacle.or_else(|| scope.repeated_argument().filter(|_| may_be_large(test)));
        }
        let class = own
            .iter()
            .flat_map(|block| &block.statements)
            .filter(|tokens| file.is_none() || !text(tokens, 1).starts_with("Test"))
            .find(|tokens| tokens[0].text == "class" && !tokens.iter().any(|token| token.text == "TestCase"));
        // All blocks are in one slice, so sorting by address restores the order that they have in the problem
        // statement.
        helpers.sort_by_key(|block| std::ptr::from_ref(*block));
        helpers.dedup_by_key(|block| std::ptr::from_ref(*block));
        let helpers = helpers.iter().map(|block| block.source.clone());
        let addition = imports.into_iter().chain(helpers).collect();
        (
            addition,
            obstacle.or(class.map(|_| "a test defines a class".to_owned())),
        )
    }

    fn is_function(&self, name: &str) -> bool {
        name == "candidate" || name == self.function
    }

    /// Looks up an import, constant or fully implemented function in the problem statement. Classes and variables are
    /// excluded, because the program has its own copies of them, which the tests would not see.
    fn helper(&self, name: &str) -> Option<&(&StatementBlock, &PythonToken)> {
        self.statement.get(name).filter(|(block, token)| {
            let is_kept = |(own, _): &(&StatementBlock, &PythonToken)| own.statements == block.statements;
            let is_finished = match block.keyword() {
                "def" => block.has("return") || block.has("yield"),
                keyword => keyword == name && name == name.to_uppercase(),
            };
            module_of(token).is_some() || is_finished && self.reference.get(name).is_none_or(is_kept)
        })
    }
}

/// The code of a test, or of one definition that the test uses.
struct TestScope<'a> {
    blocks: &'a [StatementBlock],
    context: &'a ProblemContext<'a>,
    /// The top-level module of each imported name.
    modules: BTreeMap<&'a str, &'a str>,
    variables: BTreeSet<&'a str>,
    parameters: BTreeSet<&'a str>,
    functions: BTreeSet<&'a str>,
    /// The names that are checked with `if isinstance(`. After such a check, the code only reads attributes that the
    /// value is known to have. The same holds for the results of `pytest.raises`.
    guarded: BTreeSet<&'a str>,
    has_numpy: bool,
}

impl<'a> TestScope<'a> {
    fn of(blocks: &'a [StatementBlock], context: &'a ProblemContext<'a>) -> Self {
        let tokens = || blocks.iter().flat_map(StatementBlock::tokens);
        let names = |role| {
            tokens()
                .filter(|it| it.role == role)
                .map(|it| &*it.text)
                .collect()
        };
        let statements = blocks.iter().flat_map(|block| &block.statements);
        // In a test, the name of a fixture stands for its result.
        let plain = blocks.iter().filter(|block| !block.has("fixture"));
        let functions = plain
            .flat_map(|block| &block.statements)
            .filter(|it| text(it, 0) == "def");
        let raised = statements
            .clone()
            .filter(|it| text(it, 0) == "with" && it.iter().any(|it| it.text == "raises"));
        let raised = raised.flatten().filter(|it| it.binds()).map(|it| &*it.text);
        let guards =
            statements.filter(|it| matches!(text(it, 0), "if" | "elif") && text(it, 1) == "isinstance");
        Self {
            blocks,
            context,
            modules: tokens()
                .filter_map(|it| Some((&*it.text, module_of(it)?)))
                .collect(),
            variables: names(TokenRole::Variable),
            parameters: names(TokenRole::Parameter),
            functions: functions.map(|tokens| text(tokens, 1)).collect(),
            guarded: guards.map(|tokens| text(tokens, 3)).chain(raised).collect(),
            has_numpy: tokens().any(|it| matches!(&*it.text, "np" | "numpy")),
        }
    }

    fn statements(&self) -> impl Iterator<Item = &'a [PythonToken]> + use<'a> {
        self.blocks
            .iter()
            .flat_map(|block| &block.statements)
            .map(Vec::as_slice)
    }

    /// Returns, for each token, whether it is inside the arguments of a call to the tested function. A call to any
    /// parameter counts too, because the parameter might refer to that function.
    fn in_arguments(&self, tokens: &[PythonToken]) -> Vec<bool> {
        let mut call = None;
        let is_inside = |(at, token): (usize, &PythonToken)| {
            call = call.filter(|depth| token.depth > *depth);
            let is_inside = call.is_some();
            if at > 0 && token.text == "(" && self.may_be_function(&tokens[at - 1]) {
                call = call.or(Some(token.depth));
            }
            is_inside
        };
        tokens.iter().enumerate().map(is_inside).collect()
    }

    fn may_be_function(&self, token: &PythonToken) -> bool {
        let name = token.text.as_str();
        token.role == TokenRole::Used && (self.context.is_function(name) || self.parameters.contains(name))
    }

    /// Returns the names that appear outside the arguments of calls to the tested function.
    fn checking_names(&self) -> BTreeSet<&'a str> {
        let tokens = self
            .statements()
            .flat_map(|it| it.iter().zip(self.in_arguments(it)));
        tokens
            .filter(|(_, is_argument)| !is_argument)
            .map(|(it, _)| &*it.text)
            .collect()
    }

    fn obstacle(&self, purpose: TestCodePurpose) -> Option<String> {
        let module = self.modules.values().copied().find(|it| !is_listed(MODULES, it));
        let listed = || {
            [INSTRUMENTS, SHARING]
                .into_iter()
                .find_map(|it| library_name(self.blocks, it))
        };
        module
            .or_else(listed)
            .map(uses)
            .or_else(|| {
                self.statements().find_map(|tokens| {
                    let in_arguments = self.in_arguments(tokens);
                    let token = |at| self.token_obstacle(tokens, at, &in_arguments, purpose);
                    let discards = || self.discards_result(tokens, &in_arguments);
                    let discarded = || discards().then(|| "a test discards the result of a call".to_owned());
                    (0..tokens.len()).find_map(token).or_else(discarded)
                })
            })
            .or_else(|| self.needs_identity())
            .or_else(|| self.stateful_argument())
    }

    fn token_obstacle(
        &self,
        tokens: &[PythonToken],
        at: usize,
        in_arguments: &[bool],
        purpose: TestCodePurpose,
    ) -> Option<String> {
        let near = |offset: isize| text(tokens, at.wrapping_add_signed(offset));
        let (token, name) = (&tokens[at], near(0));
        let is_key = near(-1) == "=" && near(-2) == "key" && !in_arguments[at];
        let is_obstacle = match &token.role {
            TokenRole::Attribute(root) if self.context.is_function(root) => true,
            // The test monkey-patches a module, or compares a result's type with a type from a module.
            TokenRole::Attribute(root) if self.modules.contains_key(&**root) => near(1) == "=",
            TokenRole::Used if self.modules.contains_key(name) => {
                (tokens[0].text == "assert" && tokens.iter().any(|it| is_listed("isinstance type", &it.text)))
                    || text(tokens, 2) == "assertIsInstance"
            }
            TokenRole::Attribute(root) => {
                let is_own = root == near(-2) && (root == "self" || self.guarded.contains(&**root));
                let is_plain = is_listed(PLAIN_ATTRIBUTES, name) && !self.context.has_classes;
                purpose == TestCodePurpose::Checks && !is_own && !is_plain
            }
            // If the program returned an instance of one of its own classes, the test would only see an opaque value.
            TokenRole::Used if self.context.has_classes && is_listed("asdict repr str", name) => true,
            TokenRole::Used if self.context.is_function(name) => {
                if self.context.may_be_class && !is_compared_directly(tokens, at) {
                    return Some(format!("the tests may work on objects of {}", quoted(name)));
                }
                matches!(near(-1), "@" | "with" | "is") || (near(-2), near(-1)) == ("is", "not")
            }
            // The test passes one of its own functions as a value, calls a result, or checks a result's identity.
            TokenRole::Used if self.functions.contains(name) => near(1) != "(" && !is_key,
            TokenRole::Used if self.variables.contains(name) => {
                near(1) == "(" || near(-1) == "is" || (near(-2), near(-1)) == ("is", "not")
            }
            TokenRole::Parameter => is_listed(pytest::FIXTURES, name),
            TokenRole::Syntax => match name {
                "lambda" => !is_key,
                "for" if in_arguments[at] => is_in_generator(tokens, at, self),
                "(" if near(-1) == ")" => return Some("a test calls the result of a call".to_owned()),
                _ => matches!(name, "await" | "global"),
            },
            _ => false,
        };
        is_obstacle.then(|| uses(name))
    }
}

/// Whether the token at index `at` starts a call that an assertion tests by itself, or compares with something.
fn is_compared_directly(tokens: &[PythonToken], at: usize) -> bool {
    let closer = (at + 2..tokens.len()).find(|it| tokens[*it].depth == tokens[at].depth);
    matches!(text(tokens, at.wrapping_sub(1)), "assert" | "not")
        && closer.is_some_and(|closer| matches!(text(tokens, closer + 1), "" | "," | "==" | "!=" | "is"))
}

/// Returns a statement that uses each name that the code seems to call in an f-string, where it has no token.
fn calls_in_f_strings(code: &str) -> String {
    let starts = code.match_indices("f'").chain(code.match_indices("f\""));
    let starts = starts.filter(|(at, _)| !code[..*at].ends_with(is_word));
    let texts = starts.filter_map(|(at, start)| {
        code[at + 2..]
            .split(['\n', char::from(start.as_bytes()[1])])
            .next()
    });
    let fields = texts.flat_map(|text| text.split('{').skip(1).filter_map(|it| it.split('}').next()));
    let names = fields
        .flat_map(called)
        .filter(|name| !is_listed(PYTHON_KEYWORDS, name));
    names.flat_map(|name| ["assert ", name, "() == 0\n"]).collect()
}

fn uses(name: &str) -> String {
    format!("a test uses {}", quoted(name))
}

fn text(tokens: &[PythonToken], at: usize) -> &str {
    tokens.get(at).map_or("", |token| &token.text)
}

fn by_name(blocks: &[StatementBlock]) -> GlobalBindings<'_> {
    let named = blocks
        .iter()
        .flat_map(|block| block.globals().map(move |name| (&*name.text, (block, name))));
    named.collect()
}

fn module_of(token: &PythonToken) -> Option<&str> {
    match &token.role {
        TokenRole::Imported(module) => Some(module),
        _ => None,
    }
}

/// Returns the first name in `blocks` that is in `list` and is imported or used as an attribute.
fn library_name<'b>(blocks: &'b [StatementBlock], list: &str) -> Option<&'b str> {
    let tokens = blocks.iter().flat_map(StatementBlock::tokens);
    let names = tokens.filter(|token| {
        matches!(
            token.role,
            TokenRole::Imported(_) | TokenRole::Path | TokenRole::Attribute(_)
        )
    });
    names.map(|token| &*token.text).find(|name| is_listed(list, name))
}

/// Whether a block is a definition or a docstring, as opposed to prose.
fn is_definition_or_docstring(block: &StatementBlock) -> bool {
    let assigns = block
        .tokens()
        .next()
        .is_some_and(|first| first.role == TokenRole::Variable);
    assigns && block.has("=") || matches!(block.keyword(), "class" | "def" | "from" | "import" | LITERAL)
}

fn is_called(name: &str, blocks: &[StatementBlock]) -> bool {
    let statements = blocks.iter().flat_map(|block| &block.statements);
    let mut pairs = statements.flat_map(|tokens| tokens.windows(2));
    pairs.any(|pair| pair[0].role == TokenRole::Used && pair[0].text == name && pair[1].text == "(")
}
