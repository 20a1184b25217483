//! Tests that run a coordinator and separate workers as real processes on this host. They cover workers that join,
//! leave, crash or lack an API key.

mod alloc;
mod answered_by;
mod arriving_tokens;
mod browsing;
mod comparisons;
mod equal;
mod faulty_servers;
mod hostile;
mod keys;
mod limits;
mod live_screens;
mod llmock;
mod long_answers;
mod losses;
mod methods;
mod operations;
mod other_users;
mod owners;
mod paying_once;
mod standby;
mod stopping;
mod tunnels;
mod unequal_workers;
mod viewing;
mod warnings;
mod weights;
mod withheld_keys;

use roundhouse_tests::cluster::{KEY, assert_code, only_run, run_dir, sums, text_of, write_sums};
