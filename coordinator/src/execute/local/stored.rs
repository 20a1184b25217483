//! Reads and amends what local runs have stored. Nothing here starts a run or calls a server.

pub(super) mod directory;
pub(super) mod file_history;
pub(super) mod method_edits;
pub(super) mod method_file;
pub(super) mod method_source;
pub(super) mod new_rules;
pub(super) mod observations;
pub(super) mod traced_files;
