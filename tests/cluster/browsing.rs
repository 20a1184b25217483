//! Tests the web pages in a real browser, from run submission to the final report.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use roundhouse_tests::browser::Browser;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::processes::KillOnDrop;
use roundhouse_tests::{TestDir, assert_has, coordinator};
use serde_json::json;

use super::viewing::pages_of;
use super::{assert_code, run_dir};

/// An XSS payload that closes an attribute and injects elements. It is short enough to be a problem tag.
const HOSTILE: &str = "\"'><img src=/x onerror=f()><script>f()</script>";

/// Returns a problem that has an XSS payload in every field, and a program that fails on its second line.
fn hostile_problem() -> String {
    let program = format!("x = input()\nraise ValueError({})\n", json!(HOSTILE));
    let row = json!({"name": HOSTILE, "description": HOSTILE, "cf_tags": [HOSTILE], "cf_rating": 900,
        "public_tests": {"input": [HOSTILE], "output": [HOSTILE]},
        "solutions": {"language": [3], "solution": [program]}});
    format!("{row}\n")
}

/// Serves the runs below `dir`. Returns the viewer's process and its address.
fn start_viewer(place: &TestDir, dir: &str) -> (KillOnDrop, String) {
    let mut command = place.command(&coordinator());
    command.args(["view", "-q", dir]).stdout(Stdio::piped());
    let mut viewer = KillOnDrop(vec![command.spawn().unwrap()]);

    let mut site = String::new();
    let output = viewer.0[0].stdout.as_mut().unwrap();
    BufReader::new(output).read_line(&mut site).unwrap();
    (viewer, site.trim().to_owned())
}

fn wait_for_text(browser: &mut Browser, text: &str) {
    browser.wait_for(&format!("document.body.textContent.includes({})", json!(text)));
}

/// Asserts that the XSS payload is rendered as plain text, and that the page fits on a phone screen.
fn assert_renders_safely(browser: &mut Browser) {
    wait_for_text(browser, HOSTILE);
    assert_eq!(
        browser.value("document.body.querySelectorAll('img, script').length"),
        0
    );
    assert_eq!(
        browser.value("document.documentElement.scrollWidth <= innerWidth"),
        true
    );
}

/// Counts the parts of a page that scroll sideways.
const OVERFLOWING: &str = "[document.documentElement, ...document.querySelectorAll('.wide')]
    .filter(part => part.scrollWidth > part.clientWidth).length";
/// Lists the words in tables that take more than one line.
const BROKEN_WORDS: &str = r"(() => {
    const broken = [];
    const texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const text = texts.currentNode;
        for (const word of text.parentElement.closest('tbody') ? text.data.matchAll(/\S+/g) : []) {
            const range = document.createRange();
            range.setStart(text, word.index);
            range.setEnd(text, word.index + word[0].length);
            if (range.getClientRects().length > 1) broken.push(word[0]);
        }
    }
    return broken;
})()";

#[test]
fn live_pages_are_escaped_and_self_contained() {
    let Some(mut browser) = Browser::start() else {
        return;
    };
    let browser = &mut browser;
    let phone = json!({"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false});
    browser.call("Emulation.setDeviceMetricsOverride", &phone);
    let mut fleet = Fleet::start_with(&["--view", "127.0.0.1:0"]);
    std::fs::write(
        fleet.place.path().join("p.jsonl"),
        hostile_problem() + &super::sums(1),
    )
    .unwrap();
    assert_code(
        &fleet.client(&[
            "submit",
            "--problems",
            "p.jsonl",
            "--model",
            "reference",
            "--lang",
            "en",
        ]),
        0,
    );
    let link = pages_of(&fleet);
    let site = format!("http://{}/", link.split('/').nth(2).unwrap());

    browser.open(&link);
    browser.click("#runs a");
    wait_for_text(browser, "Generation (2 waiting)");
    assert_renders_safely(browser);
    browser.value("window.isSameDocument = true");
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--slots",
            "1",
            "--label",
            &format!("a={HOSTILE}"),
        ],
        &[],
    );
    browser.wait_for("window.isSameDocument && !document.querySelector('[data-live]')");
    wait_for_text(browser, "800-1199: 0% (1)");
    assert_renders_safely(browser);

    browser.value("document.querySelector('[name=tag]').selectedIndex = 1");
    browser.click("#choice button");
    wait_for_text(browser, "Problems found: 1");
    browser.click("#rows a");
    browser.wait_for("document.querySelector('.failing').textContent.startsWith('raise ValueError')");
    assert_renders_safely(browser);
    browser.click("[href='/workers']");
    assert_renders_safely(browser);

    let run = run_dir(&fleet).display().to_string();
    browser.open(&format!("{site}compare?run={run}&run={run}"));
    wait_for_text(browser, "Solved by both");
    assert_code(&fleet.place.coordinator(&["report", &run, "--html"]), 0);
    let report = format!("file://{run}/REPORT.html");
    browser.open(&report);
    wait_for_text(browser, "Pass@1 by tag");
    assert_renders_safely(browser);

    assert!(browser.errors.is_empty(), "{:#?}", browser.errors);
    assert!(browser.requests.contains(&format!("{site}page.js")));
    for url in &browser.requests {
        assert!(
            url.starts_with(&site) || url.starts_with("data:") || *url == report,
            "{url}"
        );
    }
}

/// Asks for three plans, and tests a wrong program with a long line. Only the first sample is repaired.
const REPAIRING_METHOD: &str = "\
def solve(problem):
    for number in range(3):
        problem.ask(f'Plan {number}', role='planner')
    draft = f'print(-4241)  # {\"wide \" * 40}'
    problem.report_round(draft, problem.run_tests(draft).passed)
    return problem.ask(problem.statement) if problem.sample == 0 else draft
";

mod sweeps {
    use super::*;

    #[test]
    fn count_leads_to_the_failed_test_and_the_rounds() {
        let Some(mut browser) = Browser::start() else {
            return;
        };
        let place = TestDir::new();
        std::fs::write(place.path().join("mine.py"), REPAIRING_METHOD).unwrap();
        let run =
            "run --model reference --method mine.py:solve --limit 1 --samples 2 --evaluate-rounds --lang en";
        assert_code(&place.coordinator(&run.split(' ').collect::<Vec<_>>()), 0);

        let (_viewer, site) = start_viewer(&place, "baseline_outputs");
        let laptop = json!({"width": 1_280, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        browser.call("Emulation.setDeviceMetricsOverride", &laptop);
        browser.open(&site);
        browser.click("#runs a");
        wait_for_text(&mut browser, "Wrong final programs (1 of 2)");

        let use_by_role = "[...document.querySelectorAll('.plots tbody tr')].map(row => [row.cells[0].innerText, row.cells[1].innerText])";
        let expected = json!([
            ["All rounds, coder", "1"],
            ["All rounds, planner", "6"],
            ["Round 0, planner", "6"],
            ["Round 1, coder", "1"]
        ]);
        assert_eq!(browser.value(use_by_role), expected);

        let counts = browser
            .value("[...document.querySelectorAll('.diagnosis a')].map(link => [link.href, link.innerText])");
        assert_eq!(counts.as_array().unwrap().len(), 6, "{counts}");
        for link in counts.as_array().unwrap() {
            browser.open(link[0].as_str().unwrap());
            let samples = browser.value("String(document.querySelectorAll('#rows tbody a.verdict').length)");
            assert_eq!(samples, link[1], "{link}");
        }

        browser.click(".diagnosis a[href*=rejected_wrong]");
        browser.click("#rows tbody a.verdict");
        wait_for_text(&mut browser, "rejected by the method");

        let tops = "['.outcome', '.why', '.program', '.round'].map(part => document.querySelector(part).getBoundingClientRect().top)";
        let tops: Vec<f64> = serde_json::from_value(browser.value(tops)).unwrap();
        assert!(tops.is_sorted(), "{tops:?}");
        let program = "document.querySelector('pre.code')";
        assert_eq!(
            browser.value(&format!(
                "{program}.offsetWidth > 1200 && {program}.scrollWidth <= {program}.clientWidth"
            )),
            true
        );
        assert_eq!(
            browser.value("document.querySelectorAll('.round[open]').length"),
            0
        );

        assert_eq!(
            browser.value("document.querySelector('.round summary .belief').innerText"),
            "rejected by the method"
        );

        browser.value("document.querySelector('.round summary').click()");
        let first_round = browser.value("document.querySelector('.round').innerText");
        for part in ["Failed", "3 calls", "planner", "Actual Output:\n  -4241"] {
            assert_has(first_round.as_str().unwrap(), part);
        }

        let phone = json!({"width": 360, "height": 640, "deviceScaleFactor": 1, "mobile": false});
        browser.call("Emulation.setDeviceMetricsOverride", &phone);
        let verdict_bottom = "document.querySelector('.why h2').getBoundingClientRect().bottom + scrollY";
        assert_eq!(
            browser.value(&format!(
                "{verdict_bottom} < innerHeight && document.documentElement.scrollWidth <= innerWidth"
            )),
            true
        );
        assert!(browser.errors.is_empty(), "{:#?}", browser.errors);
    }

    #[test]
    fn first_page_fits_a_laptop_and_a_phone() {
        let Some(mut browser) = Browser::start() else {
            return;
        };
        let place = TestDir::new();
        let mut dirs: Vec<String> = (10..20)
            .map(|second| format!("run_20260209_1530{second}"))
            .collect();
        for experiment in ["ablation", "plan-fix", "sweep"] {
            dirs.extend((0..10).map(|run| format!("{experiment}/model_0123456789a{run}")));
        }
        for (number, dir) in dirs.iter().enumerate() {
            let model = format!("deepseek-coder-v{number}");
            let provenance = json!({"model": model, "method": "self-collaboration", "measured": true});
            let summary = json!({"model": model, "passed": 1, "total": 1, "timestamp": "2026-02-09T15:30:45", "provenance": provenance});
            let file = json!({"summary": summary, "results": [{"instance_id": "p", "passed": true}]});

            let dir = place.path().join("out").join(dir);
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(dir.join("summary.json"), file.to_string()).unwrap();
        }
        let (_viewer, site) = start_viewer(&place, "out");

        for (width, height_max) in [(1_280, 1_200), (360, 2_000)] {
            let screen = json!({"width": width, "height": 600, "deviceScaleFactor": 1, "mobile": false});
            browser.call("Emulation.setDeviceMetricsOverride", &screen);
            browser.open(&site);

            assert_eq!(browser.value("document.querySelectorAll('tbody tr').length"), 13);
            assert!(browser.value("document.documentElement.scrollHeight").as_u64() <= Some(height_max));
            assert_eq!(browser.value(OVERFLOWING), 0);
            assert_eq!(browser.value(BROKEN_WORDS), json!([]));

            browser.value("document.querySelector('[name=experiment]').click()");
            browser.value("document.querySelector('[name=run]').click()");
            browser.click("button[form=selection]");
            assert_eq!(
                browser.value("document.querySelectorAll('.scores tbody tr').length"),
                11
            );
            assert_eq!(browser.value(BROKEN_WORDS), json!([]));
        }
        assert!(browser.errors.is_empty(), "{:#?}", browser.errors);
    }

    #[test]
    fn checkpoints_with_long_names_fit_and_are_plotted() {
        let Some(mut browser) = Browser::start() else {
            return;
        };
        let laptop = json!({"width": 1_280, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        browser.call("Emulation.setDeviceMetricsOverride", &laptop);
        let place = TestDir::new();
        let name = "Qwen2.5_Coder_32B_Instruct_".repeat(4);
        for step in [500, 1_000] {
            let results = json!([{"instance_id": "p", "passed": step > 500}]);
            let summary = json!({"model": format!("{name}<i>\u{1}{step}"), "passed": 0, "total": 1, "cost": {"exact_usd": step}});
            let dir = place.path().join(format!("out/{name}{step}"));
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(
                dir.join("summary.json"),
                json!({"summary": summary, "results": results}).to_string(),
            )
            .unwrap();
        }
        let (_viewer, site) = start_viewer(&place, "out");
        browser.open(&site);
        assert_eq!(browser.value(OVERFLOWING), 0);

        browser.click("[href='/scores']");
        assert_eq!(browser.value(OVERFLOWING), 0);
        let clipped = "[...document.querySelectorAll('.plot text')].map(text => text.getBBox())
        .filter(box => box.x < -1 || box.x + box.width > 361).length";
        assert_eq!(browser.value(clipped), 0);
        let saved = "[...document.querySelectorAll('a[download]')]
        .map(link => new DOMParser().parseFromString(atob(link.href.split(',')[1]), 'image/svg+xml'))
        .map(file => [file.title, file.querySelectorAll('polygon').length, file.querySelectorAll('parsererror, i').length])";
        assert_eq!(
            browser.value(saved),
            json!([
                ["Pass@1: unknown data set, 1 problem", 0, 0],
                ["Pass@1 against step: unknown data set, 1 problem", 1, 0],
                ["Cost against Pass@1: unknown data set, 1 problem", 0, 0]
            ])
        );
        assert!(browser.errors.is_empty(), "{:#?}", browser.errors);
    }
}
