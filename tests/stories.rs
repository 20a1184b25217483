//! Stories in which a user stops a command on a fleet, runs another command in the same experiment, and goes back to
//! the first. In each story, the scores are right, and no finished sample is paid for twice.

mod command;
mod lab;
mod model;
mod overtaken;
mod story;
mod table;
