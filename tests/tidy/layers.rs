//! Checks the layering of the crates, and of the top-level modules in the coordinator, its results, the worker and the
//! judge. A layer may import only from the layers below it.
//!
//! The check of the modules scans Rust tokens, so comments and strings are ignored. Test code may import from any layer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use roundhouse_tests::workspace;

/// The crates' directories, from the highest layer to the lowest.
const CRATES: [&str; 14] = [
    "coordinator",
    "coordinator/server",
    "coordinator/results",
    "coordinator/storage",
    "coordinator/core",
    "worker",
    "worker/answers",
    "worker/judge",
    "worker/sandbox",
    "proto/dataset",
    "proto/runtime",
    "proto/text",
    "proto",
    "proto/commit",
];
/// Dependencies that point down, but that are still not allowed. Reports are built from stored records alone.
const FORBIDDEN: [(&str, &str); 1] = [("coordinator/results", "proto/dataset")];

/// Each crate's top-level modules, from the highest layer to the lowest.
const LAYERS: [(&str, &[&str]); 4] = [
    (
        "coordinator/src",
        &[
            "cli",
            "commands",
            "flags",
            "execute",
            "saved",
            "observer",
            "host",
            "plan",
            "spec",
            "request",
            "data",
            "client",
            "run_search",
            "console",
            "messages",
        ],
    ),
    (
        "coordinator/results/src",
        &[
            "writer",
            "output",
            "analysis",
            "caveats",
            "sentences",
            "files",
            "model",
            "statistics",
        ],
    ),
    (
        "worker/src",
        &[
            "cli", "commands", "service", "prepare", "metrics", "slots", "external", "link", "outbox",
            "generate", "llm", "log",
        ],
    ),
    (
        "worker/judge/src",
        &[
            "pool",
            "run",
            "plan",
            "output",
            "sandboxes",
            "language",
            "user_cache",
        ],
    ),
];

/// The layers of `coordinator/src` that only group other modules.
const GROUPING_FOLDERS: [&str; 4] = ["saved", "host", "data", "messages"];

/// The layers of `coordinator/src` that parse the command line.
const CLAP_LAYERS: [&str; 3] = ["cli", "commands", "flags"];

/// The folders of `coordinator/src` that never print. They add their messages to a `MessageList`.
const SILENT_FOLDERS: [&str; 4] = ["spec", "plan", "execute/driver", "messages"];
/// What those folders may use of `console`: errors, formatting and live progress.
const SILENT_CONSOLE_ITEMS: [&str; 5] = [
    "exit_code::self",
    "exit_code::usage",
    "exit_code::WithHint",
    "messages::in_backticks",
    "count::CountProgress",
];
const PRINT_MACROS: [&str; 4] = ["print", "println", "eprint", "eprintln"];

/// The modules that one file declares and the items that it imports, excluding those in its tests.
#[derive(Default)]
struct References {
    /// The modules that the file declares with `mod name;`, as paths from the crate root.
    modules: Vec<Vec<String>>,
    /// The paths into its own crate that the file uses, from the crate root. A last `*` or `self` stands for an entire
    /// module.
    paths: BTreeSet<Vec<String>>,
    /// Whether the file names the crate `clap`.
    mentions_clap: bool,
    /// Those of [`PRINT_MACROS`] that the file calls.
    print_macros: BTreeSet<String>,
}

impl References {
    fn of(text: &str, module: &[String]) -> Self {
        let mut references = Self::default();
        references.scan(text.parse().unwrap(), module);
        references
    }

    /// Returns the items directly inside `parent` that the file refers to. A path to `parent` itself gives `self`.
    fn imports_from(&self, parent: &[String]) -> BTreeSet<&str> {
        self.paths
            .iter()
            .filter_map(|path| path.strip_prefix(parent))
            .map(|rest| rest.first().map_or("self", String::as_str))
            .collect()
    }

    /// Returns the macros and the items of `console` with which the file could print.
    fn printers(&self) -> Vec<String> {
        let mut printers: Vec<String> = self.print_macros.iter().cloned().collect();
        for path in &self.paths {
            if let [layer, item @ ..] = &path[..]
                && layer == "console"
                && !SILENT_CONSOLE_ITEMS.contains(&item.join("::").as_str())
            {
                printers.push(path.join("::"));
            }
        }
        printers
    }

    fn scan(&mut self, stream: TokenStream, module: &[String]) {
        let tokens = without_tests(stream);
        let mut rest = &tokens[..];
        while let [first, after @ ..] = rest {
            rest = after;
            match (first, after) {
                (TokenTree::Group(group), _) => self.scan(group.stream(), module),
                (_, [TokenTree::Ident(name), body, after @ ..]) if is(first, "mod") => {
                    let inner = [module, &[name.to_string()]].concat();
                    match body {
                        TokenTree::Group(body) => self.scan(body.stream(), &inner),
                        _ => self.modules.push(inner),
                    }
                    rest = after;
                }
                // A visibility such as `pub(in crate::a)` imports nothing.
                (_, [TokenTree::Group(_), after @ ..]) if is(first, "pub") => rest = after,
                _ if is(first, "crate") => rest = self.follow(after, &[]),
                _ if is(first, "super") => rest = self.follow(after, parent_of(module)),
                _ if is(first, "clap") => self.mentions_clap = true,
                (_, [next, ..]) if is(next, "!") && PRINT_MACROS.iter().any(|name| is(first, name)) => {
                    self.print_macros.insert(first.to_string());
                }
                _ => {}
            }
        }
    }

    /// Parses the rest of a path that begins with `prefix`. Returns the tokens after the path.
    fn follow<'t>(&mut self, tokens: &'t [TokenTree], prefix: &[String]) -> &'t [TokenTree] {
        match tokens {
            [colon, _, rest @ ..] if is(colon, ":") => self.segment(rest, prefix),
            _ => {
                self.paths.insert(prefix.to_vec());
                tokens
            }
        }
    }

    /// Like `follow`, but starts after the `::`.
    fn segment<'t>(&mut self, tokens: &'t [TokenTree], prefix: &[String]) -> &'t [TokenTree] {
        let [first, rest @ ..] = tokens else {
            return tokens;
        };

        match first {
            TokenTree::Group(list) => {
                let list: Vec<TokenTree> = list.stream().into_iter().collect();
                for path in list.split(|token| is(token, ",")) {
                    self.segment(path, prefix);
                }
                rest
            }
            _ if is(first, "super") => self.follow(rest, parent_of(prefix)),
            _ => self.follow(rest, &[prefix, &[first.to_string()]].concat()),
        }
    }
}

fn parent_of(module: &[String]) -> &[String] {
    &module[..module.len().saturating_sub(1)]
}

pub(super) fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// Removes the items marked `#[cfg(test)]`. An item is assumed to end at the next `;`, `,` or block, so this might
/// remove too little, but never too much.
pub(super) fn without_tests(stream: TokenStream) -> Vec<TokenTree> {
    let mut kept = Vec::new();
    let mut tokens = stream.into_iter();
    while let Some(token) = tokens.next() {
        let is_attribute = kept.last().is_some_and(|last| is(last, "#"));
        if is_attribute && token.to_string().replace(' ', "") == "[cfg(test)]" {
            kept.pop();
            tokens.find(|token| match token {
                TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
                _ => is(token, ";") || is(token, ","),
            });
        } else {
            kept.push(token);
        }
    }
    kept
}

/// Returns the source files of a library's modules, excluding test modules.
pub(super) fn modules(root: &Path) -> Vec<PathBuf> {
    read_all(root)
        .keys()
        .map(|module| file_of(root, module))
        .collect()
}

/// Parses all modules of a library, excluding test modules.
fn read_all(root: &Path) -> BTreeMap<Vec<String>, References> {
    let mut waiting = vec![Vec::new()];
    let mut parsed = BTreeMap::new();
    while let Some(module) = waiting.pop() {
        let references = read(root, &module);
        waiting.extend(references.modules.iter().cloned());
        parsed.insert(module, references);
    }
    parsed
}

/// Returns a module's source file. An empty path denotes the root module.
fn file_of(root: &Path, module: &[String]) -> PathBuf {
    match module {
        [] => root.join("lib.rs"),
        _ => root.join(format!("{}.rs", module.join("/"))),
    }
}

/// Parses a module's source file.
fn read(root: &Path, module: &[String]) -> References {
    let path = file_of(root, module);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    References::of(&text, module)
}

#[test]
fn crates_depend_only_on_those_below() {
    let manifest = std::fs::read_to_string(workspace().join("Cargo.toml")).unwrap();
    let members = manifest.lines().find(|line| line.starts_with("members")).unwrap();
    let directories = members.split('"').skip(1).step_by(2);
    let in_programs = directories.filter(|directory| !["tests", "proto/generator"].contains(directory));
    assert_eq!(
        in_programs.collect::<BTreeSet<_>>(),
        BTreeSet::from(CRATES),
        "every crate needs a place in CRATES"
    );

    // A crate's manifest refers to the others by the last part of their directories.
    let roundhouse_lines = |directory: &str| {
        let manifest = std::fs::read_to_string(workspace().join(directory).join("Cargo.toml")).unwrap();
        let lines = manifest
            .lines()
            .filter_map(|line| line.strip_prefix("roundhouse-"));
        Vec::from_iter(lines.filter(|line| !line.starts_with("tests")).map(str::to_owned))
    };
    let mut faults = Vec::new();
    for (own, upper) in CRATES.into_iter().enumerate() {
        for line in roundhouse_lines(upper) {
            let name = line.split(['.', ' ']).next().unwrap();
            let lower = CRATES[own + 1..]
                .iter()
                .find(|lower| lower.rsplit('/').next() == Some(name));
            if lower.is_none_or(|lower| FORBIDDEN.contains(&(upper, lower))) {
                faults.push(format!("`{upper}` depends on `roundhouse-{name}`"));
            }
        }
    }
    assert_eq!(faults, [""; 0]);
}

#[test]
fn layers_import_only_from_below() {
    let mut faults = Vec::new();
    for (name, layers) in LAYERS {
        let root = workspace().join(name);
        let mut modules = read(&root, &[]).modules;
        assert_eq!(
            BTreeSet::from_iter(modules.iter().map(|module| module[0].as_str())),
            BTreeSet::from_iter(layers.iter().copied()),
            "every top-level module of `{name}` needs a place in LAYERS"
        );
        while let Some(module) = modules.pop() {
            let own = layers.iter().position(|layer| *layer == module[0]).unwrap();
            let references = read(&root, &module);
            // Allow only this layer and lower ones, because any other crate-root item could be a re-export from a
            // higher layer.
            for import in references.imports_from(&[]) {
                if !layers[own..].contains(&import) {
                    faults.push(format!(
                        "{name}/{}.rs imports `crate::{import}`",
                        module.join("/")
                    ));
                }
            }
            modules.extend(references.modules);
        }
    }
    assert!(
        faults.is_empty(),
        "imports from a higher layer:\n{}",
        faults.join("\n")
    );
}

#[test]
fn no_command_imports_another() {
    let mut faults = Vec::new();
    for (module, references) in read_all(&workspace().join("coordinator/src")) {
        if let [layer, command, ..] = &module[..]
            && layer == "commands"
        {
            for import in references.imports_from(&module[..1]) {
                if import != command {
                    faults.push(format!("{}.rs imports `commands::{import}`", module.join("/")));
                }
            }
        }
    }

    assert!(
        faults.is_empty(),
        "move what commands share to a lower layer:\n{}",
        faults.join("\n")
    );
}

#[test]
fn parts_of_a_folder_form_no_circle() {
    let modules = read_all(&workspace().join("coordinator/src"));
    let is_checked = |module: &&Vec<String>| match &module[..] {
        [layer] if GROUPING_FOLDERS.contains(&layer.as_str()) => true,
        [layer, ..] => layer == "execute",
        [] => false,
    };
    for folder in modules.keys().filter(is_checked) {
        let mut imports: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (module, references) in &modules {
            if let Some([part, ..]) = module.strip_prefix(&folder[..]) {
                let others = references
                    .imports_from(folder)
                    .into_iter()
                    .filter(|other| other != part);
                imports.entry(part).or_default().extend(others);
            }
        }

        // Without a circle, some part always imports none of the remaining ones.
        while let Some((&lowest, _)) = imports
            .iter()
            .find(|(_, others)| others.iter().all(|other| !imports.contains_key(other)))
        {
            imports.remove(lowest);
        }
        assert!(imports.is_empty(), "in {}: {imports:#?}", folder.join("/"));
    }
}

#[test]
fn only_command_line_layers_mention_clap() {
    let mut faults = Vec::new();
    for (module, references) in read_all(&workspace().join("coordinator/src")) {
        let is_allowed = module
            .first()
            .is_some_and(|layer| CLAP_LAYERS.contains(&layer.as_str()));
        if references.mentions_clap && !is_allowed {
            faults.push(module.join("::"));
        }
    }

    assert_eq!(faults, [""; 0], "only {CLAP_LAYERS:?} may use clap");
}

#[test]
fn silent_folders_never_print() {
    let mut faults = Vec::new();
    for (module, references) in read_all(&workspace().join("coordinator/src")) {
        let path: PathBuf = module.iter().collect();
        if SILENT_FOLDERS.iter().any(|folder| path.starts_with(folder)) {
            for printer in references.printers() {
                faults.push(format!("{}.rs uses `{printer}`", path.display()));
            }
        }
    }

    assert_eq!(faults, [""; 0], "add the message to a `MessageList` instead");
}

#[test]
fn ways_to_print_are_detected() {
    for (text, expected) in [
        (
            "use crate::console::messages::{in_backticks, note};",
            "console::messages::note",
        ),
        ("use crate::console;", "console"),
        ("fn f() { eprintln!() }", "eprintln"),
        ("use crate::console::exit_code::{self, WithHint as _};", ""),
    ] {
        let printers = References::of(text, &[]).printers();
        assert_eq!(printers.join(" "), expected, "{text}");
    }
}

#[test]
fn imports_between_siblings_are_detected() {
    let module = ["layer", "own", "file"].map(str::to_owned);
    for (text, expected) in [
        ("use crate::{layer::{a::X, b}, other::c};", "a b"),
        ("use super::X; fn f() { super::super::a::run() }", "a own"),
        ("use crate::layer; use crate::layer::*;", "* self"),
        ("pub(in crate::layer) fn f() {}", ""),
    ] {
        let references = References::of(text, &module);
        let imports: Vec<&str> = references.imports_from(&module[..1]).into_iter().collect();
        assert_eq!(imports.join(" "), expected, "{text}");
    }
}

#[test]
fn every_import_form_is_detected() {
    let module = ["layer", "file"].map(str::to_owned);
    for (text, expected) in [
        ("use crate::a;", "a"),
        ("use crate::{a, b::{c, d},\n e as f};", "a b e"),
        ("use {crate::a::X, std::io};", "a"),
        ("use crate::*; use crate as root;", "* self"),
        ("use super::super::a::X; use super::b;", "a layer"),
        ("use super::{b, super::{a, c}};", "a c layer"),
        (
            "mod inner { use super::super::b; use super::super::super::a; }",
            "a layer",
        ),
        ("fn f() { println!(\"{}\", crate::a::X); }", "a"),
        ("#[cfg(test)]\nmod tests;\nuse crate::a::X;", "a"),
        ("#[cfg(test)]\nmod tests { use crate::b; }\nuse crate::a::X;", "a"),
        ("struct S { #[cfg(test)] b: crate::b::X, a: crate::a::X }", "a"),
        ("#[cfg(not(test))] use crate::a;", "a"),
        (
            "/// [`crate::a::X`]\npub(crate) const X: &str = \"crate::b::X\";",
            "",
        ),
    ] {
        let references = References::of(text, &module);
        let imports = references.imports_from(&[]);
        assert_eq!(Vec::from_iter(imports).join(" "), expected, "{text}");
    }
}

#[test]
fn layer_check_skips_test_modules() {
    let references = References::of(
        "#[cfg(test)] mod fake; pub mod real; mod inner { mod deep; }",
        &[],
    );
    assert_eq!(references.modules, [&["real"][..], &["inner", "deep"]]);
}
