//! Checks what the recipes for containers pass on and pull. These tests need no Docker.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use roundhouse_tests::{ProcessOutput, TestDir, assert_has, workspace};

/// The documented variables that the manual's Docker function leaves out. Most of them name a path on the host.
const WITHHELD: [&str; 12] = [
    "HF_ASSETS_CACHE",
    "HF_HOME",
    "HF_HUB_CACHE",
    "HF_HUB_DISABLE_IMPLICIT_TOKEN",
    "HF_TOKEN_PATH",
    "PGPASSWORD",
    "ROUNDHOUSE_LANGUAGE_FILE",
    "ROUNDHOUSE_LOG",
    "ROUNDHOUSE_LOG_FORMAT",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "XDG_CACHE_HOME",
];

fn read(path: &str) -> String {
    fs::read_to_string(workspace().join(path)).unwrap()
}

/// Returns the names in the manual's table of environment variables.
fn documented_variables() -> BTreeSet<String> {
    let page = read("docs/reference/cli.md");
    let (_, rest) = page.split_once("| variable | meaning |").unwrap();
    let (table, _) = rest.split_once("\n\n").unwrap();

    let first_cells = table.lines().filter_map(|row| row.split('|').nth(1));
    let names = first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    names.map(str::to_owned).collect()
}

/// Returns the manual's commands that define `coordinator` as a call of Docker.
fn docker_commands() -> String {
    let page = read("docs/installation.md");
    let (_, rest) = page.split_once("<!-- docker run -->").unwrap();
    rest.split("```").nth(1).unwrap().to_owned()
}

#[test]
fn docker_function_passes_keys_and_addresses_but_no_paths() {
    let mut variables = documented_variables();
    variables.extend(["https_proxy", "ROUNDHOUSE_LANG"].map(str::to_owned));
    let script = format!(
        "docker() {{ printf '%s\\n' \"$@\"; }}\n{}\ncoordinator run",
        docker_commands()
    );

    let place = TestDir::new();
    let mut bash = place.command(Path::new("bash"));
    bash.env_clear().env("PATH", "/usr/bin:/bin");
    bash.envs(variables.iter().map(|name| (name, "a secret")));
    let ran = ProcessOutput::of(bash.args(["-ec", &script]).output().unwrap());
    assert_eq!(ran.code, Some(0), "{ran:#?}");

    let arguments: Vec<&str> = ran.stdout.lines().collect();
    let options = arguments.windows(2).filter(|pair| pair[0] == "--env");
    let passed: BTreeSet<String> = options.map(|pair| pair[1].to_owned()).collect();
    variables.retain(|name| !WITHHELD.contains(&name.as_str()));
    assert_eq!(passed, variables);
    assert!(passed.contains("OPENAI_BASE_URL"));
}

/// Anyone could publish an image under a name that we do not own, and would get the users' keys.
#[test]
fn no_recipe_pulls_our_images_by_default() {
    let commands = docker_commands();
    let pulling: Vec<&str> = commands
        .lines()
        .filter(|line| line.contains("docker run") && !line.contains("--pull never"))
        .collect();
    assert_eq!(pulling, [""; 0]);

    let mut image_count = 0;
    for dir in ["deploy", "deploy/kubernetes", "deploy/kubernetes-postgres"] {
        for entry in fs::read_dir(workspace().join(dir)).unwrap() {
            let path = entry.unwrap().path();
            if path
                .extension()
                .is_none_or(|ending| ending != "yml" && ending != "yaml")
            {
                continue;
            }

            let text = fs::read_to_string(&path).unwrap();
            for (_, image) in text.lines().filter_map(|line| line.split_once(" image: ")) {
                let default = image.trim_start_matches("${IMAGES:-");
                assert!(
                    default.starts_with("registry.invalid/"),
                    "{}: {image}",
                    path.display()
                );
                image_count += 1;
            }
        }
    }
    assert!(image_count >= 10, "found only {image_count} images");
}

#[test]
fn generation_workers_get_an_hour_for_their_calls() {
    let compose = read("deploy/docker-compose.yml");
    assert_has(&compose, "ROUNDHOUSE_STOP_TIMEOUT: ${GEN_STOP:-1h}\n");
    assert_has(&compose, "stop_grace_period: 24h\n");

    let unit = read("deploy/systemd/roundhouse-generation.service");
    assert_has(&unit, "\nTimeoutStopSec=3610s\n");
    // By default, systemd would also send SIGTERM to the processes of external methods.
    assert_has(&unit, "\nKillMode=mixed\n");

    let deployment = read("deploy/kubernetes/generation.yaml");
    assert_has(&deployment, "terminationGracePeriodSeconds: 3610\n");
}
