//! Tests that judge programs in real sandboxes, as a benchmark run would. They cover hostile programs and tricks.

pub(crate) mod fixture;
mod hostile;
mod named_files;
mod plain_python;
mod tricks;
