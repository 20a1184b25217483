//! External methods: runs a user's executable or Python function for one sample, and serves its model calls and test runs.
//!
//! `attempt` starts the method's process (`process`), which talks to a local HTTP endpoint (`server`). `session` answers
//! the requests of the routes (`chat`, `responses`, `testing`) from earlier events where it can (`stored`,
//! `call_table`), and stores each new result before it delivers it. A method that starts again after a crash therefore
//! retraces its steps at no cost. `launch` prepares that process, and `preload` may fork it from another.
//!
//! `reads` records the files that the method reads, `offered` says what they contain later, and `earlier` gives the
//! method the replies of its earlier versions.
//!
//! `clock` and `host_trouble` keep a busy or failing host from counting against the method.
//!
//! For debugging, `fault` and `traceback` say where a method has failed, and `terminal` connects it to the user.
//!
//! This module never passes an infrastructure error to the method, which might catch it and print a wrong answer.

mod attempt;
mod call_table;
mod chat;
mod clock;
mod earlier;
mod fault;
mod function;
mod host;
mod host_trouble;
mod installed;
mod keep_alive;
mod launch;
mod log;
mod offered;
mod output;
mod preload;
mod process;
mod reads;
mod responses;
mod rounds;
mod secrets;
mod server;
mod session;
mod stored;
mod terminal;
mod testing;
mod traceback;
mod traced;

pub(crate) use attempt::MethodAttempt;
pub(crate) use earlier::ReusingModel;
pub use earlier::{EarlierReplies, EarlierSession};
pub(crate) use host::MethodHost;
pub use installed::{InstalledMethod, MethodFileError, split_function};
pub use launch::WITHHELD_VARIABLE;
pub(crate) use offered::OfferedMethods;
pub use reads::MethodPlace;
pub(crate) use reads::SubmittedSource;
pub use secrets::{SecretScreen, has_url_with_password, sets_secret};
pub(crate) use stored::StoredSteps;
