//! The warnings about unequal workers. Each line gives one message in Chinese and English.

use std::collections::BTreeMap;

use roundhouse_proto::shell::shell_word;
use roundhouse_text::line::MESSAGE_CHARS_MAX;

use super::{fill, report_line};
use crate::model::unequal_workers::{SamplesByWorker, UnequalWorkers, WorkerGroups};

/// The number of lines of each kind. summary.json has all findings.
pub(crate) const LINES_MAX: usize = 10;
/// Stands in a command for a name that the user has to fill in.
const ANY_WORKER: &str = "WORKER";

words! {
    /// The warnings about unequal workers for one language. `{}` is a placeholder for a value.
    WorkerTexts {
        crashing "该方法在 worker {} 上有 {} 个样本崩溃, 且没有完成任何样本, 但它在其他 worker 上可以运行。请修复该主机, 或请管理员运行 `{}`, 然后重试本次运行" "On the worker {}, the method crashed in {} sample{s} and finished none, although it works on another worker. Mend that host, or have an admin run `{}`, and then retry the run",
        all_crashing "该方法没有完成任何样本, 崩溃发生在这些 worker 上: {}。如果它在其他主机上可以运行, 请管理员运行 `{}`, 然后重试本次运行" "The method has finished no sample, and crashed on these workers: {}. If it works on other hosts, have an admin run `{}`, and then retry the run",
        missing_module "另一个评测 worker 有模块 {}, 但程序在这些 worker 上无法导入它, 得分可能偏低: {}" "The score may be too low, because programs could not import the module {} on {}, although another judge has it",
        differing_files "各 worker 上该方法的文件内容不同, 得分可能混合了多个版本: {} ({})" "The workers have different copies of the method's files, so the score may mix several versions: {} ({})",
        samples "{} ({} 个样本)" "{} ({} sample{s})",
        against " 不同于 " " against ",
    }
}

impl WorkerTexts {
    /// Returns the warning about a worker on which the method only crashes.
    pub(crate) fn crashing_line(&self, worker: &String, samples: usize) -> String {
        fill(
            self.crashing,
            &[&list([worker]), &samples, &drain_command(worker)],
        )
    }

    /// Returns a warning for each other difference between the workers.
    pub(crate) fn warnings(&self, workers: &UnequalWorkers) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(first) = workers.all_crashing.keys().next() {
            let worker = if workers.all_crashing.len() == 1 {
                first
            } else {
                ANY_WORKER
            };
            lines.push(fill(
                self.all_crashing,
                &[&self.with_samples(&workers.all_crashing), &drain_command(worker)],
            ));
        }

        for (module, judges) in workers.missing_modules.iter().take(LINES_MAX) {
            lines.push(fill(
                self.missing_module,
                &[&list([module]), &self.with_samples(judges)],
            ));
        }

        lines.extend(self.file_lines(&workers.differing_files));
        lines
    }

    /// Files that divide the workers in the same way share a line.
    fn file_lines(&self, files: &BTreeMap<String, WorkerGroups>) -> Vec<String> {
        let mut by_groups: BTreeMap<&WorkerGroups, Vec<&String>> = BTreeMap::new();
        for (name, groups) in files {
            by_groups.entry(groups).or_default().push(name);
        }

        let mut lines = Vec::new();
        for (groups, names) in by_groups.into_iter().take(LINES_MAX) {
            let sides: Vec<String> = groups.iter().map(list).collect();
            let workers = report_line(&sides.join(self.against), 2 * MESSAGE_CHARS_MAX);
            lines.push(fill(self.differing_files, &[&list(names), &workers]));
        }
        lines
    }

    fn with_samples(&self, workers: &SamplesByWorker) -> String {
        let entries: Vec<String> = workers
            .iter()
            .map(|(worker, samples)| fill(self.samples, &[worker, samples]))
            .collect();
        list(&entries)
    }
}

/// Returns the command that drains a worker. It leaves out a name that is not safe to print or to paste.
pub(crate) fn drain_command(worker: &str) -> String {
    let is_printable = report_line(worker, MESSAGE_CHARS_MAX) == worker;
    let is_safe = is_printable && !worker.starts_with('-') && !worker.contains('`');

    let name = if is_safe { worker } else { ANY_WORKER };
    format!("coordinator drain {}", shell_word(name))
}

fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    report_line(&names.join(", "), MESSAGE_CHARS_MAX)
}
