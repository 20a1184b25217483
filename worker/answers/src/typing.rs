//! Supplies the names from `typing` that a statement's code uses without importing them.
//!
//! Some papers' harnesses import all of `typing` before each program, so their copies of a benchmark lack the import. An
//! answer that repeats such a signature must not fail for it.

use crate::signature::{ProvidedSignature, top_level};
use crate::{patch, python};

/// The names that occur in annotations, and that every Python from 3.8 has in `typing`.
const NAMES: &str = "\
    AbstractSet, Any, AnyStr, AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, BinaryIO, Callable, ClassVar, \
    Collection, Container, Coroutine, Counter, DefaultDict, Deque, Dict, Final, FrozenSet, Generator, Generic, Hashable, \
    IO, Iterable, Iterator, List, Literal, Mapping, Match, MutableMapping, MutableSequence, MutableSet, NamedTuple, \
    NoReturn, Optional, OrderedDict, Pattern, Sequence, Set, Sized, TextIO, Tuple, Type, TypeVar, Union";

/// The import that a statement lacks.
#[derive(Debug)]
pub(crate) struct TypingImport {
    names: Vec<&'static str>,
}

impl TypingImport {
    /// Returns `None` if the statement lacks nothing.
    pub(crate) fn for_signature(signature: &ProvidedSignature) -> Option<Self> {
        if !signature.version.supplies_typing_names() {
            return None;
        }

        let code = format!("{}{}", signature.preamble, signature.head);
        let names: Vec<&str> = NAMES.split(", ").filter(|name| lacks(&code, name)).collect();
        (!names.is_empty()).then_some(Self { names })
    }

    /// Returns the import as a whole line.
    pub(crate) fn line(&self) -> String {
        format!("from typing import {}\n", self.names.join(", "))
    }

    /// Inserts the import at the top of `program`, if the program needs it.
    pub(crate) fn add_to(&self, program: &mut String) {
        if self.names.iter().any(|name| lacks(program, name)) {
            *program = patch::with_inserted_at_top(program, &self.line());
        }
    }
}

/// Whether `code` uses `name` before a statement at its top level has imported or defined it.
fn lacks(code: &str, name: &str) -> bool {
    if !code.contains(name) {
        return false;
    }

    for statement in top_level(code) {
        let masked = patch::joined_imports(&python::without_text(statement));
        let head = masked.lines().find(|line| !line.starts_with('@')).unwrap_or("");
        if patch::is_bound(head, "typing", name) {
            return false;
        }

        // The body of a function may import the name for itself, but its header is evaluated before that.
        let is_bound_inside = patch::is_bound(&masked, "typing", name);
        let header = masked.split(":\n").next().unwrap_or("");
        let evaluated = if is_bound_inside { header } else { &masked };
        if python::uses(evaluated, name) > 0 {
            return true;
        }
    }
    false
}
