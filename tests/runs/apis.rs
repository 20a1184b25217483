//! Runs through each API of a model server.

mod sdks;
