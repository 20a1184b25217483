//! The sandboxes that programs run in. Given a program and a run request, a sandbox reports how the process ended.
//!
//! [`ThreadSandboxes`] holds one thread's sandboxes. The Python sandbox always exists. A compiler sandbox and a sandbox
//! for built programs are created when the first program in a compiled language arrives. Checkers and interactors
//! get one additional sandbox if they are in Python, and one if they are built. Only the sandboxes of the most recently
//! used compiled language are kept, so that the number of sandboxes does not grow with the number of languages. A few
//! recently used harnesses also have one sandbox each, or two if their tests run in a separate process.
//!
//! `runner` manages a single sandbox, `gate` and `cores` control which runs overlap, and [`isolation`] decides whether this host
//! may run programs at all. This module never compares outputs or decides verdicts.

pub(crate) mod cores;
pub(crate) mod features;
pub(crate) mod files;
pub(crate) mod gate;
pub mod isolation;
pub(crate) mod runner;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use roundhouse_proto::{Harness, Language};

use self::runner::{SandboxFailure, SandboxSlot, SandboxSource};
use crate::language::Toolchain;

/// Maximum number of harnesses for which a thread keeps sandboxes.
const HARNESSES_MAX: usize = 4;

/// A toolchain on this host, with the factories for its sandboxes.
pub(crate) struct ToolchainSandboxes {
    /// The toolchain.
    pub(crate) toolchain: Arc<Toolchain>,
    /// Creates sandboxes that contain the compiler.
    pub(crate) compilers: Arc<dyn SandboxSource>,
    /// Creates sandboxes for the built programs.
    pub(crate) programs: Arc<dyn SandboxSource>,
    /// Whether the toolchain has successfully built and run its language's example.
    pub(crate) is_proven: AtomicBool,
}

/// The sandboxes of one thread.
pub(crate) struct ThreadSandboxes {
    /// The sandbox for Python programs.
    pub(crate) python: SandboxSlot,
    /// The sandboxes for function tasks with a harness, most recently used first.
    harness_slots: Vec<SandboxSlot>,
    /// The sandboxes for tests that run in a separate process, most recently used first. No judged program ever runs in
    /// them.
    test_slots: Vec<SandboxSlot>,
    built: Option<LanguageSlots>,
    /// The sandbox for checkers and interactors in Python.
    python_checker: Option<SandboxSlot>,
    /// The sandbox for checkers and interactors that a toolchain has built, with their language.
    built_checker: Option<(Language, SandboxSlot)>,
}

struct LanguageSlots {
    /// The value of [`Toolchain::key`] for these sandboxes.
    key: (Language, bool),
    compiler: SandboxSlot,
    programs: SandboxSlot,
}

impl ThreadSandboxes {
    /// Starts the Python sandbox eagerly, so that a failure surfaces before any work arrives.
    pub(crate) fn start(source: Arc<dyn SandboxSource>, cpu: Option<usize>) -> Result<Self, SandboxFailure> {
        Ok(Self {
            python: SandboxSlot::start(source, cpu)?,
            harness_slots: Vec::new(),
            test_slots: Vec::new(),
            built: None,
            python_checker: None,
            built_checker: None,
        })
    }

    /// Pins subsequent runs to a CPU.
    pub(crate) fn pin(&mut self, cpu: Option<usize>) {
        self.python.pin(cpu);
        for slot in self.harness_slots.iter_mut().chain(&mut self.test_slots) {
            slot.pin(cpu);
        }
        if let Some(checker) = &mut self.python_checker {
            checker.pin(cpu);
        }
        if let Some((_, checker)) = &mut self.built_checker {
            checker.pin(cpu);
        }
        if let Some(built) = &mut self.built {
            built.compiler.pin(cpu);
            built.programs.pin(cpu);
        }
    }

    /// Drops all sandboxes.
    pub(crate) fn clear(&mut self) {
        self.python.clear();
        self.harness_slots.clear();
        self.test_slots.clear();
        self.built = None;
        self.python_checker = None;
        self.built_checker = None;
    }

    /// Returns the sandbox that contains a language's compiler.
    pub(crate) fn compiler(&mut self, tools: &ToolchainSandboxes) -> &mut SandboxSlot {
        &mut self.language_slots(tools).compiler
    }

    /// Returns the sandbox for a language's built programs.
    pub(crate) fn programs(&mut self, tools: &ToolchainSandboxes) -> &mut SandboxSlot {
        &mut self.language_slots(tools).programs
    }

    /// Returns the sandbox for Python programs that use `harness`, or the plain Python sandbox if `harness` is `None`.
    pub(crate) fn slot_for_harness(&mut self, harness: Option<&Harness>) -> &mut SandboxSlot {
        match harness {
            None => &mut self.python,
            Some(_) => recent(&mut self.harness_slots, &self.python, harness),
        }
    }

    /// Returns two sandboxes, one for a program and one for its tests, each configured for its own harness.
    pub(crate) fn slots_for_sides(
        &mut self,
        program: Option<&Harness>,
        tests: Option<&Harness>,
    ) -> [&mut SandboxSlot; 2] {
        let tests = recent(&mut self.test_slots, &self.python, tests);
        match program {
            None => [&mut self.python, tests],
            Some(_) => [recent(&mut self.harness_slots, &self.python, program), tests],
        }
    }

    /// Returns the sandbox for judged programs. That is the toolchain's sandbox if `tools` is set, and the Python
    /// sandbox otherwise.
    pub(crate) fn judged(&mut self, tools: Option<&ToolchainSandboxes>) -> &mut SandboxSlot {
        match tools {
            None => &mut self.python,
            Some(tools) => self.programs(tools),
        }
    }

    /// Calls `work` with the checker's sandbox and the remaining sandboxes. No judged program ever runs in the
    /// checker's sandbox.
    pub(crate) fn with_checker<T>(
        &mut self,
        tools: Option<&ToolchainSandboxes>,
        work: impl FnOnce(&mut SandboxSlot, &mut Self) -> T,
    ) -> T {
        let Some(tools) = tools else {
            let kept = self.python_checker.take();
            let mut slot = kept.unwrap_or_else(|| self.python.for_harness(None));

            let result = work(&mut slot, self);
            self.python_checker = Some(slot);
            return result;
        };

        let language = tools.toolchain.language();
        let mut slot = match self.built_checker.take() {
            Some((kept, slot)) if kept == language => slot,
            Some(_) | None => self.python.beside(Arc::clone(&tools.programs)),
        };

        let result = work(&mut slot, self);
        self.built_checker = Some((language, slot));
        result
    }

    /// Returns a toolchain's sandboxes, which replace those of any other toolchain.
    fn language_slots(&mut self, tools: &ToolchainSandboxes) -> &mut LanguageSlots {
        let key = tools.toolchain.key();
        let kept = self.built.take().filter(|built| built.key == key);
        let slots = kept.unwrap_or_else(|| LanguageSlots {
            key,
            compiler: self.python.beside(Arc::clone(&tools.compilers)),
            programs: self.python.beside(Arc::clone(&tools.programs)),
        });

        self.built.insert(slots)
    }
}

/// Moves a harness's slot to the front of `slots`. If there is no such slot, creates one with `model` as the template.
fn recent<'s>(
    slots: &'s mut Vec<SandboxSlot>,
    model: &SandboxSlot,
    harness: Option<&Harness>,
) -> &'s mut SandboxSlot {
    let slot = match slots.iter().position(|slot| slot.is_for(harness)) {
        Some(place) => slots.remove(place),
        None => model.for_harness(harness),
    };

    slots.truncate(HARNESSES_MAX - 1);
    slots.insert(0, slot);
    &mut slots[0]
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::tests::fake::{FakeSandboxes, wrote};

    #[test]
    fn only_recent_harnesses_keep_sandboxes() {
        let source = FakeSandboxes::new(|_| wrote(""));
        let mut sandboxes = ThreadSandboxes::start(Arc::new(source.clone()), None).unwrap();
        let starts = || source.log().iter().filter(|call| *call == "start").count();
        let is_new = [0, 1, 2, 3, 0, 4, 0, 1].map(|n| {
            let before = starts();
            let slot = sandboxes.slot_for_harness(Some(&Harness::new(&format!("n = {n}"))));
            slot.with_loaded(b"", &[], |_| Ok(())).unwrap();
            starts() > before
        });
        assert_eq!(is_new, [true, true, true, true, false, true, false, true]);
        assert_eq!(sandboxes.harness_slots.len(), HARNESSES_MAX);
    }
}
