//! Tests of the copy that a run keeps of its method's source.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use roundhouse_tests::{TestDir, entries, host};

use super::Project;

const READS_ALL: &str =
    "for name in open('list.md').read().split(): open(name).read()\nprint(ask('my plan'))";

fn omissions(run: &Path) -> Vec<String> {
    let list = fs::read_to_string(run.join("method_source_omitted.txt")).unwrap();
    list.lines().map(str::to_owned).collect()
}

#[test]
fn repeat_completes_the_files_of_a_killed_run() {
    let project = Project::new("from wording import HINT\nopen('log', 'w').write('a')\nprint(ask(HINT))");
    project.repeat("");
    let run = &project.runs_of("mine")[0];
    let [copy, list] = ["method_source/wording.py", ".state/method-files.json"].map(|name| run.join(name));
    let contents = || [&copy, &list].map(|path| fs::read_to_string(path).unwrap());
    let complete = contents();

    // A kill before the first poll leaves this state.
    fs::remove_file(&copy).unwrap();
    fs::write(&list, "{}").unwrap();
    project.repeat("").pays(&[]).says("nothing to do");
    assert_eq!(contents(), complete);

    // A copy that the user has removed stays away.
    fs::remove_file(&copy).unwrap();
    project.repeat("");
    assert!(!copy.exists());
}

#[test]
fn file_stays_withheld_without_its_variable() {
    let mut project = Project::new("from wording import HINT\nopen('log', 'w').write('a')\nprint(ask(HINT))");
    project.variables = vec![("LAB_PASSWORD", "correct horse battery".into())];
    fs::write(
        project.place.path().join("wording.py"),
        "HINT = '' # correct horse battery",
    )
    .unwrap();
    project.repeat("");
    let run = &project.runs_of("mine")[0];

    project.variables.clear();
    fs::write(run.join(".state/method-files.json"), "{}").unwrap();
    project.repeat("").says("nothing to do");

    assert!(!run.join("method_source/wording.py").exists());
    let list = fs::read_to_string(run.join("method_source_omitted.txt")).unwrap();
    assert!(list.contains("wording.py: it holds a key"), "{list}");
}

#[test]
fn secrets_are_only_listed() {
    let mut project = Project::new(READS_ALL);
    project.variables = vec![
        ("LAB_PASSWORD", "correct horse battery".into()),
        ("LAB_KEY", "EMPTY".into()),
    ];
    let elsewhere = TestDir::new();
    fs::write(elsewhere.path().join("notes.txt"), "private").unwrap();
    symlink(elsewhere.path(), project.place.path().join("far")).unwrap();
    symlink(".env", project.place.path().join("link.txt")).unwrap();

    let vendor_key = format!("client('sk-{}')", "a1B2".repeat(8));
    let files = [
        (".env", "A=1"),
        ("api_keys.py", "A=1"),
        ("client.py", &vendor_key),
        ("login.md", "correct horse battery"),
        ("own.txt", "the-runs-own-0123456789"),
        ("problem_statement.txt", "EMPTY"),
        ("settings.json", "{}"),
    ];
    for (name, text) in files {
        project.write(name, text);
    }
    project.write(
        "list.md",
        &format!("far/notes.txt link.txt {}", files.map(|(name, _)| name).join(" ")),
    );
    project.repeat("--api-key-file own.txt").says("lacks `.env`");

    let run = &project.runs_of("mine")[0];
    assert_eq!(
        entries(&run.join("method_source")),
        ["list.md", "mine.py", "problem_statement.txt"]
    );
    assert_eq!(
        omissions(run),
        [
            ".env: it is hidden",
            "api_keys.py: its name suggests a secret",
            "client.py: it holds a key, or the value of a withheld variable",
            "far/notes.txt: it is outside the method's directory and the working directory",
            "link.txt: it is hidden",
            "login.md: it holds a key, or the value of a withheld variable",
            "own.txt: it holds a key, or the value of a withheld variable",
            "settings.json: it is not a Python, text, Markdown, Jinja, YAML or TOML file",
        ]
    );

    let shown = project
        .place
        .coordinator(&["show", run.to_str().unwrap(), "method_source"]);
    assert!(
        shown.code != Some(0) && !shown.stdout.contains("EMPTY"),
        "{}",
        shown.stdout
    );
}

#[test]
fn settings_are_copied_unless_they_may_hold_a_secret() {
    let project = Project::new(READS_ALL);
    let files = [
        ("cache.toml", "url = 'redis://me:hunter2@host'"),
        ("dashed.py", "ID = '0a1b2c3d-4e5f-4a6b-8c7d-9e0f1a2b3c4d'"),
        (
            "header.py",
            "HEADERS = {'Authorization': 'Bearer 0a1b2c3dQw5fZa6b8cXd9e0fLa2b3cTd'}",
        ),
        ("limits.toml", "max_tokens = 100"),
        ("login.yml", "db:\n  password: hunter2"),
        ("pool.py", "POOL = [\n'0a1b2c3d4e5f4a6b8c7d9e0f1a2b3c4d',\n]"),
        (
            "prompts.yaml",
            "prompt: |\n  Find the key idea.\nmodel: Qwen/Qwen3-235B-A22B",
        ),
    ];
    for (name, text) in files {
        project.write(name, text);
    }
    let utf16: Vec<u8> = files[1].1.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(project.place.path().join("wide.txt"), utf16).unwrap();
    project.write(
        "list.md",
        &format!("wide.txt {}", files.map(|(name, _)| name).join(" ")),
    );

    project.repeat("");

    let run = &project.runs_of("mine")[0];
    assert_eq!(
        entries(&run.join("method_source")),
        ["limits.toml", "list.md", "mine.py", "prompts.yaml"]
    );
    assert_eq!(
        omissions(run),
        [
            "cache.toml: it holds a URL with a password",
            "dashed.py: it holds a long random-looking string, which may be a key",
            "header.py: it holds a long random-looking string, which may be a key",
            "login.yml: it gives a value to a name that suggests a secret",
            "pool.py: it holds a long random-looking string, which may be a key",
            "wide.txt: it holds a long random-looking string, which may be a key",
        ]
    );
}

#[test]
fn file_is_copied_before_the_run_ends() {
    let project = Project::new(
        "from wording import HINT\n\
         print(ask(HINT))\n\
         os.system('until test -e baseline_outputs/*/*/method_source/wording.py; do sleep 0.1; done; rm wording.py')",
    );
    project.repeat("--method-timeout 60");

    let copy = project.runs_of("mine")[0].join("method_source/wording.py");
    assert_eq!(fs::read_to_string(copy).unwrap(), "HINT = 'my hurried'");
}

mod sweeps {
    use super::*;

    #[test]
    fn restored_version_finds_its_run() {
        let project = Project::new("");
        let function = "import steps\ndef solve(problem): return problem.ask(open('prompts/hint.j2').read())";
        let flags = "--method src/mine.py:solve";
        for prompt in ["my careful", "my hurried"] {
            project.write("src/mine.py", function);
            project.write("src/steps.py", &format!("# {prompt}"));
            project.write("prompts/hint.j2", prompt);
            project.repeat(flags).pays(&[prompt]);
        }

        project.write("src/mine.py", "lost");
        let copy = project.runs_of("mine")[0].join("method_source/.");
        assert!(host::succeeds([
            "cp",
            "-r",
            copy.to_str().unwrap(),
            project.place.path().to_str().unwrap()
        ]));

        project.repeat(flags).pays(&[]).says("nothing to do");
        project
            .repeat(&format!("{flags} --name fresh"))
            .pays(&["my careful"]);
    }

    #[test]
    fn copy_stays_within_its_limits() {
        let project = Project::new(READS_ALL);
        let names: Vec<String> = (10..27).map(|number| format!("shot{number}.txt")).collect();
        for (index, name) in names.iter().enumerate() {
            project.write(name, &"a".repeat((1 << 20) + usize::from(index == 0)));
        }
        project.write("list.md", &names.join(" "));
        project.repeat("");

        assert_eq!(
            omissions(&project.runs_of("mine")[0]),
            [
                "shot10.txt: it is larger than 1 MiB",
                "shot26.txt: the copy would be larger than 16 MiB"
            ]
        );
    }
}
