//! `coordinator doctor`: reports whether this host can judge programs, and what would help if it cannot.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use roundhouse_judge::isolation::{EXIT_REFUSED, IsolationWarning};
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_judge::{SandboxFeatures, memory_limit_bytes};
use roundhouse_proto::diagnostic::{Diagnostic, Hint};
use roundhouse_proto::{Isolation, Language};
use roundhouse_worker::commands::cores;
use roundhouse_worker::commands::isolation::IsolationArgs;
use serde::Serialize;

use crate::console::table::print_json_or;
use crate::host;

/// Arguments of `coordinator doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
A run makes the same check before it calls a model. Nothing is contacted.

Exit codes: 0 this host can judge with the given flags · 78 it cannot")]
pub struct DoctorArgs {
    /// Run a small program in each of these languages
    #[arg(
        long,
        value_name = "LANGUAGE,...",
        value_delimiter = ',',
        default_value = "python3"
    )]
    language: Vec<Language>,
    /// Python 3 interpreter that runs the programs [default: `python3` on the PATH]
    #[arg(long, value_name = "PATH", env = "ROUNDHOUSE_PYTHON")]
    python: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    isolation: IsolationArgs,
}

/// What the command found.
#[derive(Default, Serialize)]
struct HostReport {
    can_judge: bool,
    kernel: String,
    cores: u32,
    memory_bytes: u64,
    /// `None` if no sandbox could be created.
    isolation: Option<Isolation>,
    /// The directory in which programs run if there are no namespaces.
    scratch_directory: Option<PathBuf>,
    #[serde(flatten)]
    features: SandboxFeatures,
    /// The interpreter or compiler of each language, or `None` if this host has none.
    languages: BTreeMap<String, Option<String>>,
    /// Why this host cannot judge, or else the warnings about its sandbox.
    findings: Vec<String>,
    remedies: Vec<String>,
}

/// Examines this host and prints the result.
pub async fn run(args: &DoctorArgs) -> anyhow::Result<ExitCode> {
    let mut report = HostReport::for_this_machine();
    let checked = report.check(args).await;
    report.can_judge = checked.is_ok();

    match checked {
        Ok(None) => {}
        Ok(Some(IsolationWarning::Plain(warning))) => report.record(warning),
        Ok(Some(IsolationWarning::Banner { lack, risk })) => report.findings.extend([lack, risk.to_owned()]),
        Err(error) => report.record(error.hint(host::check::GENERATE_ONLY_HINT)),
    }

    print_json_or(args.json, &report, &report.text(&args.language))?;
    let code = if report.can_judge { 0 } else { EXIT_REFUSED };
    Ok(code.into())
}

impl HostReport {
    /// Collects the facts that need no sandbox.
    fn for_this_machine() -> Self {
        let system = rustix::system::uname();
        let kernel = [system.sysname(), system.release(), system.machine()]
            .map(|word| word.to_string_lossy())
            .join(" ");
        let memory = rustix::system::sysinfo();
        let installed_bytes = memory.totalram.saturating_mul(memory.mem_unit.into());

        let mut languages: BTreeMap<String, Option<String>> = Language::all()
            .iter()
            .map(|language| (language.to_string(), None))
            .collect();
        for toolchain in Toolchain::find_all(Language::all()) {
            languages.insert(
                toolchain.language().to_string(),
                Some(toolchain.name().to_owned()),
            );
        }

        Self {
            kernel,
            cores: cores(),
            memory_bytes: installed_bytes.min(memory_limit_bytes().unwrap_or(u64::MAX)),
            languages,
            ..Self::default()
        }
    }

    /// Makes the check of a run, and records what it finds. Returns the warning about the sandbox, if there is one.
    async fn check(&mut self, args: &DoctorArgs) -> Result<Option<IsolationWarning>, Diagnostic> {
        let python = PythonInstallation::find(args.python.as_deref())?;
        self.languages
            .insert(Language::Python3.to_string(), Some(python.name.clone()));

        let pool = host::check::start(&python, &args.language, args.isolation.flags())?;
        self.isolation = Some(pool.isolation());
        self.features = pool.features().clone();
        self.scratch_directory = pool.scratch_directory().map(PathBuf::from);

        let isolation_warning =
            host::check::prove(&pool, &args.language, args.isolation.flags(), &[]).await?;
        if let Some(warning) = pool.scratch_warning() {
            self.record(warning);
        }
        Ok(isolation_warning)
    }

    fn record(&mut self, diagnostic: Diagnostic) {
        let (text, hints) = diagnostic.into_parts();
        self.findings.extend(text.lines().map(str::to_owned));
        self.remedies.extend(hints);
    }

    fn text(&self, tried: &[Language]) -> String {
        let memory_gib = self.memory_bytes as f64 / f64::from(1 << 30);
        let mut lines = vec![
            format!("Kernel: {}", self.kernel),
            format!("Usable cores: {}", self.cores),
            format!("Usable memory: {memory_gib:.1} GiB"),
        ];

        let isolation = self.isolation.map_or("no sandbox was created", Into::into);
        lines.push(format!("\nIsolation: {isolation}"));
        for layer in &self.features.layers {
            let state = if layer.present { "ok" } else { "missing" };
            lines.push(format!("  {state:8} {}", layer.title));
        }
        if let Some(directory) = &self.scratch_directory {
            lines.push(format!("Programs run in `{}`.", directory.display()));
        }
        for feature in &self.features.unsupported {
            lines.push(format!("Programs cannot use {feature}."));
        }

        lines.push("\nLanguages:".to_owned());
        for (language, version) in &self.languages {
            let version = version.as_deref().unwrap_or("not found");
            lines.push(format!("  {language:11} {version}"));
        }

        let tried: Vec<&str> = tried.iter().map(Language::as_str).collect();
        let tried = tried.join(", ");
        let (verb, level) = if self.can_judge {
            ("can", "warning")
        } else {
            ("cannot", "cause")
        };
        lines.push(format!("\nThis host {verb} judge programs in {tried}."));
        lines.extend(self.findings.iter().map(|finding| format!("{level}: {finding}")));
        lines.extend(self.remedies.iter().map(|remedy| Hint(remedy).to_string()));

        lines.join("\n") + "\n"
    }
}
