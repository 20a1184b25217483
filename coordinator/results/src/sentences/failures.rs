//! The messages about why samples failed. Each line gives one message in Chinese and English.

use std::collections::BTreeMap;

use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::{fill, report_line};
use crate::model::failures::{FailureCause, FailureRemedy, FailureSummary};

words! {
    /// The messages about failed samples for one language. `{}` is a placeholder for a value.
    FailureTexts {
        heading "失败原因:" "Causes of failure:",
        wrong_result "结果错误" "wrong result",
        crash "运行时崩溃" "crash",
        limit "超出时间、内存或输出限制" "time, memory or output limit",
        compile_error "无法编译" "does not compile",
        no_program "未找到程序" "no program found",
        cut_off "回答被截断" "cut off",
        other "题目没有测试" "the problem has no tests",
        warning "{} 个样本 (共 {} 个) 在测试能判断其逻辑之前就已失败, 比例异常, 得分可能偏低。最常见的信息 ({} 个样本, 例如 {}): {}" "{} of {} samples failed before a test could judge their logic. That is unusually many, so the score may be too low. The commonest message ({} sample{s}, such as {}): {}",
        refused "端点拒绝了该方法的 {} 个请求（涉及 {} 个样本）。第一个的原因: {}" "The endpoint refused {} request{s} of the method, in {} sample{s}. The first reason: {}",
        earlier_files "该方法读取了自己会写入的文件, 其内容早于本次运行; 其中的模型回答不计入成本: {}" "The method read files that it also writes, with content from before this run, so any model replies in them are not counted: {}",
        shared_files "有样本读取了其他样本写入的文件, 因此样本之间可能不独立: {}" "Some samples read files that other samples wrote, so they may not be independent: {}",
        changed_files "方法的文件在运行期间被修改, 得分可能混合了多个版本: {}" "The method's files changed during the run, so the score may mix several versions: {}",
        without_call "{} 个样本没有调用模型" "{} sample{s} made no call to the model",
        several_programs "有 {} 个样本的标准输出里有多个程序, 被评测的可能是草稿" "In {} sample{s}, the method's standard output held several programs, so a draft may have been judged",
        unknown_finish "{} 个回答以未知原因 `{}` 结束, 按完整回答处理; 如果这表示服务器故障, 则得分偏低" "{} answer{s} ended with the unknown reason `{}` and counted as complete. If it means that the server failed, the score is too low",
        free_choice "题面中写着“{}”, 因此正确答案可能不唯一。此题没有检查器, 正确的程序也可能不通过。" "The statement says “{}”, so several answers may be right. This problem has no checker, so a right program may fail.",
        hint "建议: {}" "Likely remedy: {}",
        more_tokens "用 `--max-tokens N` 提高上限 (推理也计入其中); 如果 transcript.jsonl 中的 token 数少于上限, 则应增大服务器的上下文。对于推理模型, 也可用 `--reasoning-effort none` 关闭推理" "raise the limit with `--max-tokens N`, which includes reasoning; if transcript.jsonl shows fewer tokens than the limit, raise the server's context instead. A thinking model needs fewer tokens with `--reasoning-effort none`",
        larger_context "在服务器上为模型设置更大的上下文" "give the model a larger context at its server",
        read_refusals "查看这些题目的 transcript.jsonl" "see transcript.jsonl of these problems",
        trim_prompt "许多模型在以换行结尾的提示词之后会立即结束回答; 如果此模型也是如此, 得分会偏低, `--trim-prompt` 可以避免" "many models end their answer at once after a prompt that ends with a line break; if this one does, the score is too low, and `--trim-prompt` avoids it",
        restore_indentation "在 transcript.jsonl 中检查服务器是否去掉了回答开头的空格; 使用 `--trim-prompt` 时回答以换行开头, 可避免此问题" "check in transcript.jsonl whether the server drops the spaces that begin an answer; with `--trim-prompt`, an answer begins with a line break instead",
        install_library "如果基准允许使用该库, 请在运行程序的环境中安装它; Python 的解释器可用 `--python` 选择" "if the benchmark allows that library, install it where the programs run; `--python` chooses the interpreter",
        use_standard_streams "这些题目需要读取标准输入并打印结果的程序; 请检查提示词是否这样要求, 以及程序是否调用了其主函数" "these problems need a program that reads standard input and prints its result; check that the prompt asks for that, and that the programs call their main function",
        ask_for_tags "只评判 `[ANSWER]` 与 `[/ANSWER]` 之间的文本, 且按原样评判; 如果 transcript.jsonl 中的回答格式不同, 请用 `--prompts` 提供更明确的提示词" "the text between `[ANSWER]` and `[/ANSWER]` is judged exactly as it is; if the answers in transcript.jsonl have another form, ask more clearly with `--prompts`",
        ask_for_code "查看 transcript.jsonl: 基座模型需要 `--api completions`; 回答为空时, 请检查服务器的聊天模板和推理解析器" "see transcript.jsonl: a base model needs `--api completions`, and empty answers point to the server's chat template or reasoning parser",
        check_return "`coordinator show RUN_DIR PROBLEM` 会显示该方法的调用及其返回的内容; 如果它返回了 `None`, 请检查是否漏写了 `return`" "`coordinator show RUN_DIR PROBLEM` prints the method's calls and its answer; if it returned `None`, look for a forgotten `return`",
        check_samples "每个样本都必须是纯代码, 不含说明文字、代码围栏或结束标记, 并且是同一基准、同一语言的解答" "each sample must be plain code for this benchmark and language, without prose, fences or end tokens",
        check_harness "评测工具在回答中找不到代码时会保存空样本; 请检查原始回答, 以及生成时的 token 上限" "a harness saves an empty sample if it finds no code in a reply; check the original replies, and the token limit that they had",
        compare_with_answer "比较该样本 transcript.jsonl 中的回答与被评判的程序; `--extraction`、`--prompts` 和 `--api` 决定如何提问以及评判哪一部分" "compare that sample's answer in transcript.jsonl with the program that was judged; `--extraction`, `--prompts` and `--api` decide how the model is asked and which part is judged",
    }
}

impl FailureTexts {
    /// Formats a warning for each unknown finish reason.
    pub fn unknown_finishes(&self, counts: &BTreeMap<String, u64>) -> Vec<String> {
        counts
            .iter()
            .map(|(reason, count)| fill(self.unknown_finish, &[count, reason]))
            .map(|line| report_line(&line, MESSAGE_CHARS_MAX))
            .collect()
    }

    /// Quotes the sentence with which a statement allows several answers.
    pub fn free_choice(&self, sentence: &str) -> String {
        let sentence = one_line(sentence.trim_end_matches('.'), MESSAGE_CHARS_MAX);
        fill(self.free_choice, &[&sentence])
    }

    /// Formats one line for each cause that occurred.
    pub fn causes(&self, failures: &FailureSummary) -> Vec<String> {
        let exceptions: Vec<String> = failures
            .exceptions
            .iter()
            .map(|exception| format!("{}: {}", exception.name, exception.samples))
            .collect();
        let exceptions = report_line(&exceptions.join(", "), MESSAGE_CHARS_MAX);

        let mut lines = Vec::new();
        for (&cause, samples) in &failures.causes {
            let name = self.cause_name(cause);
            if cause == FailureCause::Crash && !exceptions.is_empty() {
                lines.push(format!("{name}: {samples} ({exceptions})"));
            } else {
                lines.push(format!("{name}: {samples}"));
            }
        }
        lines
    }

    /// Returns the name of a cause.
    pub fn cause_name(&self, cause: FailureCause) -> &'static str {
        match cause {
            FailureCause::WrongResult => self.wrong_result,
            FailureCause::Crash => self.crash,
            FailureCause::Limit => self.limit,
            FailureCause::CompileError => self.compile_error,
            FailureCause::NoProgram => self.no_program,
            FailureCause::CutOff => self.cut_off,
            FailureCause::Other => self.other,
        }
    }

    /// Returns the advice for a remedy.
    pub fn remedy(&self, remedy: FailureRemedy) -> &'static str {
        match remedy {
            FailureRemedy::MoreTokens => self.more_tokens,
            FailureRemedy::LargerContext => self.larger_context,
            FailureRemedy::ReadRefusals => self.read_refusals,
            FailureRemedy::TrimPrompt => self.trim_prompt,
            FailureRemedy::RestoreIndentation => self.restore_indentation,
            FailureRemedy::InstallLibrary => self.install_library,
            FailureRemedy::UseStandardStreams => self.use_standard_streams,
            FailureRemedy::AskForTags => self.ask_for_tags,
            FailureRemedy::AskForCode => self.ask_for_code,
            FailureRemedy::CheckReturn => self.check_return,
            FailureRemedy::CheckSamples => self.check_samples,
            FailureRemedy::CheckHarness => self.check_harness,
            FailureRemedy::CompareWithAnswer => self.compare_with_answer,
        }
    }
}
