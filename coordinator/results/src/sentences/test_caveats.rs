//! The warnings about tests that a score leaves out, or that its method could see.

use roundhouse_proto::run::benchmark::{TestsRemedy, UnusedTests};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

use super::fill;
use crate::model::test_caveats::{OnlyPublicTests, TestCaveats, TestsRun};

words! {
    /// The warnings about a score's tests, for one language. `{}` is a placeholder for a value.
    TestCaveatTexts {
        unused_hidden "字段 `{}` 中的测试不计入得分; {}" "The tests in the field `{}` do not count for the score; {}",
        unused_public "字段 `{}` 中的公开测试未被读取, 因此方法无法运行它们; {}" "The public tests in the field `{}` are not read, so a method cannot run them; {}",
        choose_benchmark "如需使用, 请指定 `--benchmark {}`" "to use them, choose `--benchmark {}`",
        draft_benchmark "如需使用, 请用 `{}` 起草自己的基准, 再通过 `--benchmark` 指定它" "to use them, draft a benchmark of your own with `{}`, and pass it to `--benchmark`",
        add_entry "请在 benchmark.toml 中把 `{}` 加入 `tests`, 或把该字段列入 `fields.omitted_tests`" "in benchmark.toml, add `{}` to `tests`, or list the field in `fields.omitted_tests`",
        all_public "得分只基于公开测试" "The score rests only on public tests",
        most_public "有 {} 个样本 (共 {} 个) 的得分只基于公开测试" "For {} of {} samples, the score rests only on public tests",
        lacks_hidden "{}: 隐藏测试缺失、与公开测试相同, 或被 `--tests` 排除" "{}: the hidden tests are missing, repeat the public ones, or are left out by `--tests`",
        ran_public "{}, 且方法运行了这些测试, 因此它可能是多次尝试中最好的结果" "{}, and the method ran them, so the score may be the best of several tries",
        ran_own "{}, 且方法运行了可能与之相同的测试, 因此它可能是多次尝试中最好的结果" "{}, and the method ran tests that may repeat them, so the score may be the best of several tries",
        mark "只用公开测试评测, 或未使用文件中的部分测试" "judged by public tests alone, or without some of the file's tests",
    }
}

impl TestCaveatTexts {
    /// Names a field whose tests are not read, and says how to use them.
    pub fn unused(&self, unused: &UnusedTests) -> String {
        let (advice, value) = match &unused.remedy {
            TestsRemedy::Benchmark(name) => (self.choose_benchmark, name),
            TestsRemedy::Draft(command) => (self.draft_benchmark, command),
            TestsRemedy::Entry(entry) => (self.add_entry, entry),
        };
        let remedy = fill(advice, &[&one_line(value, MESSAGE_CHARS_MAX)]);

        let template = if unused.public {
            self.unused_public
        } else {
            self.unused_hidden
        };
        fill(template, &[&one_line(&unused.field, NAME_CHARS_MAX), &remedy])
    }

    /// Returns one line for each caveat.
    pub(crate) fn warnings(&self, caveats: &TestCaveats) -> Vec<String> {
        let mut lines: Vec<String> = caveats.unused.iter().map(|unused| self.unused(unused)).collect();
        if let Some(found) = caveats.only_public {
            lines.extend(self.only_public(found));
        }
        lines
    }

    fn only_public(&self, found: OnlyPublicTests) -> Vec<String> {
        let fact = if found.samples == found.of {
            self.all_public.to_owned()
        } else {
            fill(self.most_public, &[&found.samples, &found.of])
        };

        let mut lines = Vec::new();
        if found.lacks_hidden {
            lines.push(fill(self.lacks_hidden, &[&fact]));
        }
        match found.method_ran {
            TestsRun::Nothing => {}
            TestsRun::OwnTests => lines.push(fill(self.ran_own, &[&fact])),
            TestsRun::PublicTests => lines.push(fill(self.ran_public, &[&fact])),
        }
        lines
    }
}
