//! Resource limits of a test case.

use serde::{Deserialize, Serialize};

/// Resource limits of a test case. Exceeding a limit results in a verdict, not an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The total CPU time of the program's processes, in milliseconds.
    pub cpu_ms: u64,
    /// The wall-clock time, in milliseconds. This catches programs that wait without using CPU.
    pub wall_ms: u64,
    /// Memory, in bytes.
    pub memory_bytes: u64,
    /// Standard output, in bytes.
    pub output_bytes: u64,
    /// The maximum number of concurrent processes and threads.
    pub processes: u32,
    /// The CPU time of each call that a separate test makes, in milliseconds. A harness may allow another time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call_cpu_ms: Option<u64>,
}

impl Limits {
    /// Derives the wall-clock limit from a CPU limit: `max(4 × cpu, cpu + 5 s)`.
    pub fn wall_for_cpu_ms(cpu_ms: u64) -> u64 {
        cpu_ms.saturating_mul(4).max(cpu_ms.saturating_add(5_000))
    }

    /// Sets the CPU limit, and the wall-clock limit that follows from it.
    pub fn set_cpu_ms(&mut self, cpu_ms: u64) {
        self.cpu_ms = cpu_ms;
        self.wall_ms = Self::wall_for_cpu_ms(cpu_ms);
    }

    /// Returns the limits of a test that counts as one call, as a test between rounds does.
    #[must_use]
    pub fn for_one_call(mut self) -> Self {
        if let Some(cpu_ms) = self.call_cpu_ms.take() {
            self.set_cpu_ms(cpu_ms);
        }
        self
    }
}

impl Default for Limits {
    fn default() -> Self {
        let cpu_ms = 10_000;
        Self {
            cpu_ms,
            wall_ms: Self::wall_for_cpu_ms(cpu_ms),
            memory_bytes: 1 << 30,
            output_bytes: 64 << 20,
            processes: 64,
            call_cpu_ms: None,
        }
    }
}
