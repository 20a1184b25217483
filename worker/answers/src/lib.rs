//! Turns a model's reply into the program that is judged.
//!
//! A reply and the rules of its task enter, and the text of a program leaves. [`extraction`] finds the code, [`patch`]
//! and [`joined`] fit it to its tests, and [`assembly`] combines these steps. All of them are pure functions of text:
//! this crate never calls a model, reads a file or runs a program.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod assembly;
pub mod assertion;
pub mod extraction;
pub mod fence;
pub mod first_rules;
pub mod joined;
pub mod patch;
pub mod python;
pub mod signature;
pub mod tagged;
mod top_level;
mod typing;
