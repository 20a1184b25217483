//! Compares the verdicts of function tasks with those of plain Python, on the corpus in `differential/corpus`.

use std::path::Path;

use roundhouse_tests::host::{has_sandbox, succeeds};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, worker};

#[test]
fn function_verdicts_match_plain_python() {
    if !has_sandbox() {
        return;
    }
    let python = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|| "python3".into());
    let has_numpy = succeeds([&*python, "-c".as_ref(), "import numpy".as_ref()]);
    let has_numpy = Need::PYTHON_PACKAGES.check(has_numpy, "Python lacks numpy");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("differential");
    let corpus = folder.join("corpus");
    let mut files = entries(&corpus);
    files.retain(|name| has_numpy || name != "numpy.txt");
    assert_eq!(coordinator().parent(), worker().parent());

    let place = TestDir::new();
    let mut command = place.command(Path::new(&python));
    command.arg("-B").arg(folder.join("compare.py"));
    command.arg("--programs").arg(coordinator().parent().unwrap());
    command.args(files.iter().map(|name| corpus.join(name)));
    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(0), "{}{}", ran.stdout, ran.stderr);

    // The two sides would also agree if no program could run at all.
    let row = |first: &str| {
        let line = ran.stdout.lines().find(|line| line.starts_with(first));
        line.unwrap().split('|').map(str::trim)
    };
    let total = |column: &str| -> usize {
        let index = row("| corpus ").position(|name| name == column).unwrap();
        row("| total ").nth(index).unwrap().parse().unwrap()
    };
    assert!(
        total("pass in plain Python") >= total("problems"),
        "{}",
        ran.stdout
    );
    assert!(
        total("fail in plain Python") >= total("problems") / 2,
        "{}",
        ran.stdout
    );
}
