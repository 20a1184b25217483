//! Tests of a variant whose files are in the directory that `--problems` names.

use roundhouse_tests::assert_has;

use super::*;

/// Writes a benchmark whose variant `first` has these files, and a download with the problems `a` and `b`.
fn write_benchmark(place: &TestDir, files: &str) {
    let manifest = format!(
        "variants.first = {{ default = true, files = [{files}] }}\n\
         fields = {{ id = 'id', statement = 'id' }}\n\
         tests = [{{ input = 'in', output = 'out' }}]\n\
         protocol = {{ prompt = '{{{{ statement }}}}' }}"
    );
    write(place, "own/benchmark.toml", &manifest);

    for (file, id) in [("test.jsonl", "a"), ("test2.jsonl", "b")] {
        let row = json!({"id": id, "in": "", "out": "2"});
        write(place, &format!("download/{file}"), &row.to_string());
    }
}

#[test]
fn named_variant_reads_only_its_files_if_all_are_there() {
    let place = TestDir::new();

    for (files, benchmark, problems) in [
        ("'test2.jsonl'", "own:first", 1),
        ("'test2.jsonl'", "own", 2),
        ("'test2.jsonl', 'test3.jsonl'", "own:first", 2),
    ] {
        write_benchmark(&place, files);
        let command = format!("dataset show --benchmark {benchmark} --problems download --json");
        let shown: Value = serde_json::from_str(&run_coordinator(&place, 0, &command).stdout).unwrap();
        assert_eq!(shown["problems"], problems, "{files} of {benchmark}");
    }
}

#[test]
fn experiment_that_has_read_the_whole_directory_keeps_it() {
    let place = TestDir::new();
    let server = ModelServer::start(|_| ScriptedResponse::text(RIGHT));
    let asked = || {
        Vec::from_iter(
            server
                .requests()
                .iter()
                .map(|request| request.prompt().to_owned()),
        )
    };
    let flags = "--benchmark own:first --problems download --name";

    // Without all of the variant's files, this run reads what release 0.7 has read.
    write_benchmark(&place, "'missing.jsonl'");
    run(&place, &server, &format!("{flags} old"));
    write_benchmark(&place, "'test2.jsonl'");
    let calls = asked().len();

    let repeated = run(&place, &server, &format!("{flags} old"));
    assert_has(&repeated.stderr, "began with all files in `download`");
    assert_eq!(asked().len(), calls);

    run(&place, &server, &format!("{flags} new"));
    assert_eq!(asked().iter().filter(|prompt| *prompt == "a").count(), 1);
    assert_eq!(asked().iter().filter(|prompt| *prompt == "b").count(), 2);
}
