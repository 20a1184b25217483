//! `coordinator watch`: follows runs and workers in a terminal. It polls coordinators and never modifies anything.
//!
//! `board` holds the coordinators' responses, `layout` formats them as lines, and `screen` draws the lines and reads
//! key presses.

mod board;
mod layout;
mod screen;

#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use roundhouse_core::run::ReportLanguage;
use roundhouse_runtime::access::CoordinatorArgs;

use self::board::{DashboardData, PollTargets};
use self::screen::{TerminalScreen, UserInput};
use crate::console::signals::ShutdownSignals;
use crate::console::table::print;

/// The polling interval.
const INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval once all runs have ended. It is long enough for a coordinator with `--exit-when-done` to
/// consider its clients idle.
const IDLE_INTERVAL: Duration = Duration::from_secs(4);

/// Arguments of `coordinator watch`.
#[derive(Debug, Args)]
pub struct WatchArgs {
    /// The run to show in detail: an id, an id prefix, a run directory, or `last` [default: the newest working run]
    #[arg(value_name = "RUN")]
    run: Option<String>,
    /// Print the state once as plain text (the default without a terminal)
    #[arg(long)]
    once: bool,
    /// Output language
    #[arg(long, value_name = "zh|en", env = "ROUNDHOUSE_LANG", default_value = "en")]
    lang: ReportLanguage,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Shows the runs until the user quits.
pub async fn run(args: &WatchArgs) -> anyhow::Result<()> {
    let sources = PollTargets::new(&args.at.options())?;
    let board = DashboardData::first(&sources, args.run.as_deref()).await?;

    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if args.once || is_dumb || !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        print(&layout::plain(&board, args.lang))?;
    } else {
        follow(&sources, board, args.lang)
            .await
            .context("use the terminal")?;
    }
    Ok(())
}

async fn follow(sources: &PollTargets, mut board: DashboardData, lang: ReportLanguage) -> io::Result<()> {
    let mut signals = ShutdownSignals::listen()?;
    let mut screen = TerminalScreen::open()?;

    let mut pause = INTERVAL;
    loop {
        screen.draw(|size| layout::fitted(&board, lang, size))?;

        let refreshed = async {
            tokio::time::sleep(pause).await;
            board.refresh(sources).await;
        };
        tokio::select! {
            () = refreshed => pause = if board.is_idle() { IDLE_INTERVAL } else { INTERVAL },
            () = signals.next() => return Ok(()),
            input = screen.input() => match input {
                UserInput::Quit => return Ok(()),
                UserInput::Resized => {}
                UserInput::Move(rows) => {
                    board.select(rows);
                    pause = Duration::ZERO;
                }
            },
        }
    }
}
