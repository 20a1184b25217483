//! `coordinator view`: shows runs in a browser. It reads run directories and polls coordinators for progress, but never
//! modifies anything.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use roundhouse_runtime::access::{AccessOptions, CoordinatorArgs};
use roundhouse_server::auth::ServerSecurity;

use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::note;
use crate::console::signals::ShutdownSignals;
use crate::console::table::print;
use crate::request::DEFAULT_OUTPUT_DIR;
use crate::saved::page_server::PageServer;

/// Arguments of `coordinator view`.
#[derive(Debug, Args)]
pub struct ViewArgs {
    /// Run directories, or directories that contain them
    #[arg(value_name = "RUN_DIR", default_value = DEFAULT_OUTPUT_DIR)]
    dirs: Vec<PathBuf>,
    /// Loopback address to serve the pages on; port 0 picks a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Serves the pages until the user interrupts the command.
pub async fn run(args: &ViewArgs) -> anyhow::Result<()> {
    // If a coordinator is specified, the default directory need not exist, because all runs may be on another host.
    let needs_dirs =
        args.at.options() == AccessOptions::default() || args.dirs != [PathBuf::from(DEFAULT_OUTPUT_DIR)];
    if needs_dirs && let Some(missing) = args.dirs.iter().find(|dir| !dir.is_dir()) {
        return Err(
            exit_code::usage(format!("there is no directory `{}`", missing.display())).hint(
                "name a run directory, or one with runs in it; `coordinator fetch RUN` copies that of a \
                 coordinator here",
            ),
        );
    }

    let security = ServerSecurity::default();
    let pages = PageServer::open(args.listen, args.dirs.clone(), &args.at.options(), &security).await?;
    let mut signals = ShutdownSignals::listen().context("listen for signals")?;
    print(&format!("{pages}\n"))?;
    note!("open this link in a browser, and give it only to people who may see these runs; Ctrl-C ends it");

    pages.warn_if_unreachable();

    tokio::select! {
        served = pages.serve() => served.context("serve the pages")?,
        () = signals.next() => {}
    }
    Ok(())
}
