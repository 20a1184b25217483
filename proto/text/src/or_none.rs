//! An optional number in a flag value.

use std::fmt;

/// A number, or `none`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct OrNone(pub Option<f64>);

impl OrNone {
    /// The keyword that stands for an absent number.
    pub const WORD: &'static str = "none";
}

impl fmt::Display for OrNone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(number) => number.fmt(f),
            None => f.write_str(Self::WORD),
        }
    }
}
