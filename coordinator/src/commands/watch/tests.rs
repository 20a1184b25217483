//! Tests for the output of `watch` at several screen sizes.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use ratatui::layout::Size;
use roundhouse_proto::wire::v1;

use super::*;
use crate::client::AccessOptions;
use crate::client::fake::{Fake, fleet_of_three, status};

/// Control sequences that clear the screen, set the window title, and start a new line.
const HOSTILE: &str = "a\x1b[2J\x1b]0;b\x07\nc";

fn busy_board() -> DashboardData {
    let job = v1::RunningJob {
        problem: HOSTILE.to_owned(),
        activity: "awaits-rate-limit".to_owned(),
        held_ms: 90_000,
        ..Default::default()
    };
    let waiting = v1::WaitingJobs {
        jobs_n: 7,
        first: Some(v1::JobExplanation {
            text: HOSTILE.repeat(9),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut board = DashboardData::default();
    board.runs = (1..=30).map(|n| status(n << 96).try_into().unwrap()).collect();
    board.workers = fleet_of_three();
    board.select(29);
    board.details = Some(Ok(v1::RunDetails {
        slowest: vec![job; 10],
        waiting: vec![waiting],
        limits: vec![v1::RateLimit::default()],
        ..Default::default()
    }));
    board
}

#[test]
fn english_output_is_always_printable_ascii() {
    let text = layout::plain(&busy_board(), ReportLanguage::En);
    assert!(text.chars().all(|c| matches!(c, '\n' | ' '..='~')), "{text:?}");
    assert!(text.contains("  a [2J ]0;b  c  90 s  rate limited"), "{text}");
}

#[test]
fn small_screen_shows_all_sections_and_selection() {
    let board = busy_board();
    for (lang, last) in [(ReportLanguage::En, "Workers"), (ReportLanguage::Zh, "工作节点")] {
        for width in [50, 80] {
            let lines = layout::fitted(&board, lang, Size::new(width, 24));
            let has = |start: &str| lines.iter().any(|line| line.to_string().starts_with(start));
            assert!(has("> 0000001e") && has(last) && lines.len() == 24, "{lines:#?}");
            assert!(
                lines.iter().all(|line| line.width() <= width.into()),
                "{lines:#?}"
            );
        }
        assert_eq!(layout::fitted(&board, lang, Size::new(0, 0)).len(), 1);
    }
}

#[test]
fn working_run_is_opened_before_a_newer_one_that_waits() {
    let run = |id: u128, jobs_leased_n| {
        let status = v1::RunStatus {
            jobs_leased_n,
            ..status(id << 96)
        };
        status.try_into().unwrap()
    };
    let mut board = DashboardData::default();
    board.runs = vec![run(3, 0), run(2, 4), run(1, 4)];

    assert_eq!(board.selected(), 1);
}

#[tokio::test]
async fn runs_stay_visible_during_outage() {
    let fake = Fake::start().await;
    fake.known().runs.push(status(1 << 96));
    let at = |address: roundhouse_runtime::address::CoordinatorAddress| {
        PollTargets::new(&AccessOptions {
            coordinator: Some(address.into()),
            ..Default::default()
        })
        .unwrap()
    };
    let (up, down) = (
        at(fake.address()),
        at(format!("{}.gone", fake.address()).parse().unwrap()),
    );
    let mut board = DashboardData::first(&up, None).await.unwrap();
    let before = layout::plain(&board, ReportLanguage::En);
    assert!(
        before.contains("> 00000001") && before.contains("the fake has no details"),
        "{before}"
    );
    board.refresh(&down).await;
    let during = layout::plain(&board, ReportLanguage::En);
    assert!(
        during.starts_with("No answer") && during.ends_with(&before),
        "{during}"
    );
    board.refresh(&up).await;
    assert_eq!(layout::plain(&board, ReportLanguage::En), before);
    assert!(
        DashboardData::first(&down, None).await.is_err()
            && DashboardData::first(&up, Some("other")).await.is_err()
    );
}
