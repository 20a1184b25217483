//! Tests of how an interpreter is found and queried.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_sandbox::{ProcessStart, ServerPreload};

use roundhouse_proto::StartMode;

use super::*;

fn resolve(wanted: &Path) -> Result<Interpreter, InterpreterError> {
    Interpreter::resolve(Some(wanted))
}

/// Creates an executable script by having a child process write it. If this process opened the file for writing, a
/// concurrent fork in another test could inherit the descriptor, and executing the file would fail.
fn script(directory: &Path, name: &str, text: &str) -> PathBuf {
    let path = directory.join(name);
    let write = "printf %s \"$1\" > \"$2\" && chmod 755 \"$2\"";
    let mut shell = Command::new("sh");
    let status = shell.args(["-c", write, "sh", text]).arg(&path).status().unwrap();
    assert!(status.success());
    path
}

#[test]
fn unimportable_module_is_reported_as_missing() {
    let interpreter = resolve(Path::new("python3")).unwrap();
    let modules = ["math", "json", "sys", "no_such_module"];
    let missing = [("no_such_module".to_owned(), ModuleAbsence::NotInstalled)];
    assert_eq!(interpreter.missing(&modules).unwrap(), missing.into());
    assert_eq!(interpreter.missing(&[]).unwrap(), BTreeMap::new());
}

#[test]
fn import_error_is_explained_only_for_hidden_module() {
    let mut interpreter = resolve(Path::new("python3")).unwrap();
    let error = |name| format!("ModuleNotFoundError(\"No module named '{name}'\")");
    assert_eq!(interpreter.explain_hidden(&error("json")), None);
    interpreter.runtime.clear();
    let expected = format!("`json` is installed, but the sandbox hides it; {HIDDEN_PACKAGE_HINT}");
    assert_eq!(interpreter.explain_hidden(&error("json")), Some(expected));
    for name in ["no_such_module", "json.tool", ""] {
        assert_eq!(interpreter.explain_hidden(&error(name)), None, "{name}");
    }
}

#[test]
fn sandbox_sees_only_stdlib_and_allowed_packages() {
    let directory = tempfile::tempdir().unwrap();
    let prefix = directory.path();
    let packages = "lib/python3.11/site-packages";
    for file in [
        "bin/bash",
        "bin/python3.11",
        "lib/libpython3.11.so.1.0",
        "lib/libother.so",
        "lib/python3.11/os.py",
        "lib/python3.11/json/__init__.py",
        "lib/python3.11/test/expected.out",
        "secrets.txt",
        "share/zoneinfo/UTC",
        "share/other.txt",
        &format!("{packages}/numpy/__init__.py"),
        &format!("{packages}/numpy.libs/libopenblas.so"),
        &format!("{packages}/numpy_financial/__init__.py"),
        &format!("{packages}/six.py"),
        &format!("{packages}/starts.pth"),
    ] {
        let path = prefix.join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    std::os::unix::fs::symlink("libpython3.11.so.1.0", prefix.join("lib/libpython3.11.so")).unwrap();
    let answer = InterpreterInfo {
        executables: vec![prefix.join("bin/python3"), prefix.join("bin/python3.11")],
        prefixes: vec![prefix.to_owned()],
        modules: vec![prefix.join("lib/python3.11"), prefix.join("lib/python3.11")],
        packages: vec![prefix.join(packages), PathBuf::new()],
        mapped: vec![
            prefix.join("bin/python3.11"),
            prefix.join("lib/libpython3.11.so.1.0"),
        ],
        time_zones: vec![prefix.join("share/zoneinfo"), PathBuf::new()],
    };
    let runtime = runtime(&answer);
    let inside: Vec<&str> = runtime
        .iter()
        .filter_map(|path| path.strip_prefix(prefix).ok()?.to_str())
        .collect();
    assert_eq!(
        inside,
        [
            "bin/python3.11",
            "lib/libpython3.11.so",
            "lib/libpython3.11.so.1.0",
            "lib/python3.11/json",
            "lib/python3.11/os.py",
            &format!("{packages}/numpy"),
            &format!("{packages}/numpy.libs"),
            &format!("{packages}/six.py"),
            "share/zoneinfo",
        ]
    );
    let outside = runtime.iter().filter(|path| !path.starts_with(prefix));
    assert!(
        outside
            .clone()
            .all(|path| SYSTEM_RUNTIME.iter().any(|system| path == Path::new(system)))
    );
}

#[test]
fn default_python_resolves_with_clean_environment() {
    let interpreter = resolve(Path::new("python3")).unwrap();
    assert!(interpreter.name.starts_with("CPython 3."), "{interpreter:?}");
    let executable = interpreter.executable.as_path();
    let is_shim = std::fs::read(executable).unwrap().starts_with(b"#!");
    assert!(executable.is_absolute() && !is_shim, "{executable:?}");
    // Only an interpreter in a virtual environment keeps its unresolved symlink path.
    if !executable.with_file_name("../pyvenv.cfg").exists() {
        assert_eq!(executable, std::fs::canonicalize(executable).unwrap());
    }
    assert!(
        interpreter
            .runtime
            .iter()
            .any(|path| executable.starts_with(path))
    );
    let names: Vec<&str> = interpreter
        .environment
        .iter()
        .filter(|variable| is_older(&interpreter.name, 14) || **variable != servers::customisation())
        .map(|(name, _)| name.as_str())
        .collect();
    assert_eq!(
        names,
        [
            "PATH",
            "HOME",
            "LANG",
            "ONLINE_JUDGE",
            "PYTHONHASHSEED",
            "PYTHONINTMAXSTRDIGITS",
            "OPENBLAS_NUM_THREADS",
            "OMP_NUM_THREADS",
            "MKL_NUM_THREADS"
        ]
    );
}

#[test]
fn shim_is_used_only_once() {
    let directory = tempfile::tempdir().unwrap();
    let real = resolve(Path::new("python3")).unwrap();
    let text = format!(
        "#!/bin/sh\necho >> {}/asked\nexec {} \"$@\"\n",
        directory.path().display(),
        real.executable.display()
    );
    let shim = script(directory.path(), "python3", &text);
    assert_eq!(resolve(&shim).unwrap(), real);
    assert_eq!(std::fs::read(directory.path().join("asked")).unwrap(), b"\n");
}

#[test]
fn error_identifies_the_invalid_interpreter() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("python9");
    let error = resolve(&missing).unwrap_err();
    assert!(matches!(error, InterpreterError::Missing(wanted) if wanted == missing));
    let failing = script(
        directory.path(),
        "failing",
        "#!/bin/sh\necho 'no such version' >&2\nexit 127\n",
    );
    let error = resolve(&failing).unwrap_err().to_string();
    assert_eq!(
        error,
        format!(
            "cannot determine the version of the Python interpreter `{}`: exit status: 127: no such \
             version",
            failing.display()
        )
    );
}

#[test]
fn only_cpython_has_fork_servers() {
    let real = resolve(Path::new("python3")).unwrap();
    assert_eq!(real.start(StartMode::Fast), ProcessStart::Fork(0));
    assert_eq!(real.start(StartMode::Natural), ProcessStart::Fork(1));
    assert_eq!(
        real.start(StartMode::Fresh),
        ProcessStart::Execute(&real.run_argv)
    );
    assert_eq!(
        [ServerPreload::Program, ServerPreload::Nothing],
        [0, 1].map(|place| real.servers[place].holds)
    );
    let directory = tempfile::tempdir().unwrap();
    let text = r#"#!/bin/sh
        case "$2" in
        *sysconfig*) printf '\0executable %s\0' "$0" ;;
        *) printf '%s\n' PyPy 3.10.14 "$0" ;;
        esac"#;
    let other = resolve(&script(directory.path(), "pypy3", text)).unwrap();
    assert_eq!((&other.servers[..], &other.server_files[..]), (&[][..], &[][..]));
    for mode in [StartMode::Fast, StartMode::Natural, StartMode::Fresh] {
        assert_eq!(other.start(mode), ProcessStart::Execute(&other.run_argv));
    }
}

#[test]
fn query_is_retried_if_interpreter_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let text = format!(
        "#!/bin/sh\nif [ ! -e {0}/asked ]; then touch {0}/asked; kill -9 $$; fi\nexec python3 \"$@\"\n",
        directory.path().display()
    );
    let interpreter = resolve(&script(directory.path(), "python3", &text)).unwrap();
    assert!(interpreter.name.contains(' '));
    let always = script(directory.path(), "always", "#!/bin/sh\nkill -9 $$\n");
    let error = resolve(&always).unwrap_err().to_string();
    assert!(error.contains("signal: 9"), "{error}");
}

#[test]
fn error_for_old_python_includes_its_version() {
    let directory = tempfile::tempdir().unwrap();
    let old = script(
        directory.path(),
        "old",
        "#!/bin/sh\necho CPython; echo 3.6.15; echo \"$0\"\n",
    );
    let error = resolve(&old).unwrap_err().to_string();
    assert_eq!(
        error,
        format!(
            "`{}` is CPython 3.6.15; Python 3.8 or newer is required\n\
             hint: choose another one with `--python PATH`",
            old.display()
        )
    );
}
