//! Messages for the user as data, and the language that they get.
//!
//! Notes, warnings and hints enter, and leave in the same order. This folder never prints; `console` does that.

pub mod list;
pub(crate) mod note_language;
