//! Tests that a method's log and its label do not give away a key.

use roundhouse_tests::assert_has;

use super::*;

const OWN_KEY: &str = "our-own-key";
const OTHER_KEY: &str = "0a1b2c3dQw5fZa6b8cXd9e0fLa2b3cTd";

#[test]
fn printed_keys_are_masked() {
    let source = "def solve(problem):\n    \
                      print('config:', open('config.json').read())\n    \
                      assert problem.statement == '1', open('own.json').read()\n    \
                      return problem.ask('code')";
    let place = place_with_function(2, source);
    let config = json!({"a": OWN_KEY, "search_api_key": OTHER_KEY});
    fs::write(place.path().join("config.json"), config.to_string()).unwrap();
    fs::write(place.path().join("own.json"), OWN_KEY).unwrap();

    let ran = run_function(&place, &answering(RIGHT), "--api-key-file own.json", 3);

    assert_has(&ran.stderr, "AssertionError: ***");
    for log in [
        "problem_001/round_0/report_iteration.txt",
        "problem_002/crash_log.txt",
    ] {
        let log = fs::read_to_string(place.run_dir().join(log)).unwrap();
        assert_has(&log, r#"{"a":"***","search_api_key":"***"}"#);
    }
    let found = place.shell(&format!("grep -rl -e {OWN_KEY} -e {OTHER_KEY} baseline_outputs"));
    assert_eq!((found.code, found.stdout.as_str()), (Some(1), ""));
}

#[test]
fn argument_like_a_key_gets_a_warning_and_a_mask() {
    let source = "def solve(problem, login):\n    print(login)\n    return problem.ask('code')";
    let place = place_with_function(1, source);
    let flags = format!("--name shared --method-arg login={OTHER_KEY}");

    let ran = run_function(&place, &answering(RIGHT), &flags, 0);

    assert_has(
        &ran.stderr,
        "`--method-arg login` looks like a key, and will be stored",
    );
    assert_has(&ran.stdout, "login=***3cTd");
    assert!(!(ran.stdout + &ran.stderr).contains(OTHER_KEY));
    let log = place.shell("cat baseline_outputs/shared/*/problem_001/round_0/report_iteration.txt");
    assert_has(&log.stdout, "\n***\n");
}
