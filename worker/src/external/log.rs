//! The log of a method's process, within a bound.

use std::collections::VecDeque;

/// How much is kept of the beginning of a log, and how much of its end.
const PART_BYTES_MAX: usize = 4 << 20;

/// What a method has printed or tested. An overlong log loses its middle.
#[derive(Default)]
pub(super) struct MethodLog {
    head: Vec<u8>,
    omitted_bytes: usize,
    tail: VecDeque<u8>,
}

impl MethodLog {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        let room = PART_BYTES_MAX - self.head.len();
        let (early, late) = bytes.split_at(room.min(bytes.len()));
        self.head.extend(early);
        self.tail.extend(late);

        let excess = self.tail.len().saturating_sub(PART_BYTES_MAX);
        self.tail.drain(..excess);
        self.omitted_bytes += excess;
    }

    pub(super) fn text(&self) -> String {
        let gap = match self.omitted_bytes {
            0 => String::new(),
            count => format!("\n[{count} bytes are left out]\n"),
        };

        let (older, newer) = self.tail.as_slices();
        let bytes = [&self.head, gap.as_bytes(), older, newer].concat();
        String::from_utf8_lossy_owned(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_log_keeps_both_ends() {
        let mut log = MethodLog::default();
        log.push(b"first");
        log.push(&vec![b'.'; 2 * PART_BYTES_MAX]);
        log.push(b"last");

        let text = log.text();
        assert!(text.starts_with("first.") && text.ends_with(".last"));
        assert!(text.contains(".\n[9 bytes are left out]\n."));
    }
}
