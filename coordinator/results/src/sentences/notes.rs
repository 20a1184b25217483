//! The notes, the hints and the progress that an ordinary run prints on standard error.

use roundhouse_core::run::ReportLanguage;
use roundhouse_core::views::status::TimeLeft;
use roundhouse_proto::{LOSS_REPEATS_MAX, Notice, Remark};
use roundhouse_text::number::thousands;

use super::fill;

words! {
    /// The notes and hints of a run, without their labels, for one language. `{}` is a placeholder for a value.
    NoteTexts {
        usual_problems "没有指定题目, 因此使用 `{}` 中的题目" "no problems given; using those of `{}`",
        reading_file "正在读取 `{}`" "reading `{}`",
        reading_files "把 {} 个文件作为一个数据集读取, 从 `{}` 到 `{}`" "reading {} files as one data set, from `{}` to `{}`",
        downloading "正在下载 {} 的 {} 数据 (来自 {}), 保存到 `{}`" "downloading {} of {} from {} into `{}`",
        downloading_file "第 {} 个文件 (共 {} 个): `{}`, {}" "file {} of {}: `{}`, {}",
        other_problem_count "`{}` 有 {} 道题, 但这些文件里有 {} 道; 本次结果不算该版本的成绩, 不能与其得分比较" "`{}` has {} problems, but these files have {}; the results do not name the variant, and cannot be compared with its scores",
        usual_model "使用模型 `{}` (端点 `{}`); 可以用 `--model NAME` 选择其他模型" "using the model `{}` at the endpoint `{}`; choose another one with `--model NAME`",
        reference_model "`{}` 不是模型: 它用数据集自带的解答作答, 因此结果检验的是数据集和这次安装, 而不是某个模型" "`{}` is not a model: it answers with the data set's own solutions, so the result tests the data set and this installation, not a model",
        other_model "请求的模型是 `{}`, 但服务器报告的是 `{}`" "the run asks for `{}`, but the server reports `{}`",
        other_model_hint "如果这不是别名, 请加载正确的模型, 或更正 `--model`" "unless that is an alias, load the right model or correct `--model`",
        no_price "没有 `{}` 的价格; 其成本按每百万 token {} 估算" "no price for `{}`; its cost is estimated at {} per million tokens",
        calls "本次运行会调用模型 {} 次 ({} 道题 × {} 个样本)" "the run makes {} call{s} ({} problem{s} × {} sample{s})",
        calls_repeated_if_cut_off ", 如果回答用完了 token, 该调用会重发一次" ", and repeats a call once if it uses up its tokens",
        calls_in_rounds "本次运行最多调用模型 {} 次 ({} 道题 × {} 个样本 × {} 次); 如果回答不可用, 该调用会重发一次" "the run makes at most {} call{s} ({} problem{s} × {} sample{s} × {} call{s}), and repeats a call once if its answer is unusable",
        calls_of_method "本次运行最多调用模型 {} 次 ({} 道题 × {} 个样本 × `--method-calls {}`)" "the run makes at most {} call{s} ({} problem{s} × {} sample{s} × `--method-calls {}`)",
        more_workers "生成时大部分时间都在等待网络; 要同时生成更多样本, 请使用 `--workers N`" "generation mostly waits for the network; to generate more samples at once, use `--workers N`",
        judging_with "使用 {} 评测, 沙箱的隔离级别为 `{}`" "judging with {}, in a sandbox with the isolation `{}`",
        and " 和 " " and ",
        no_program "{} 没有完整的程序 (例如回答被截断), 计为失败; 原因见最终结果" "{} has no complete program, for example because the answer was cut off; it counts as failed, and the results give the cause",
        evaluation_time "评估耗时从生成结束时算起; 各评估进程合计工作了 {} 秒" "Evaluation time counts from the end of generation; evaluation slots were busy for {} s in total",
        tests_after_failure "程序首次出错之后的测试占了评测时间的 {}%" "tests after a program's first failure took {} % of the judging time",
        tests_after_failure_hint "`--stop-on-first-failure` 会跳过这些测试; 通过的测试数会减少, 但 Pass@1 不变" "`--stop-on-first-failure` skips them, which lowers the counts of passed tests but not Pass@1",
        calls_repeated "因回答不可用而重发的调用: {} (其中 {} 次提高了 token 上限)" "calls repeated after an unusable answer: {} ({} with a higher token limit)",
        broken_answers "成本不含约 {} 个 token, 它们属于 {} 个中断的回答" "the cost leaves out about {} tokens in {} answer{s} that broke off",
        examples_variant "`--benchmark {}:examples` 会使用题目描述中的示例" "`--benchmark {}:examples` uses the statements' examples",
        unstaged_runs "并非每次运行都有单独的评估阶段 (`--staged`), 因此这里的评估耗时是各评估进程实际工作的时间" "not every run had a separate evaluation stage (`--staged`), so Evaluation time is the time that evaluation slots were busy",
        overlapping_runs "其中一些运行在时间上有重叠; 如果它们共用了进程或服务器, 耗时就会互相影响; `run --staged` 会让一个实验的各次运行依次进行" "some of these runs overlapped, so their times depend on each other if they shared slots or a server; `run --staged` keeps the runs of an experiment apart",
        show_failure "`coordinator show {} {}` 可以查看第一道未通过的题目错在哪里" "`coordinator show {} {}` shows why the first failed problem failed",
    }
}

/// Gives a notice its words. Only those that an ordinary run may have are translated.
pub fn notice_text(notice: &Notice, lang: ReportLanguage) -> String {
    let translated = match (lang, notice) {
        (ReportLanguage::En, _) | (_, Notice::Estimate { .. } | Notice::Other(_)) => None,
        (ReportLanguage::Zh, Notice::Remark(remark)) => chinese_remark(remark),
        (ReportLanguage::Zh, Notice::LossesRepeated { count }) => Some(format!(
            "正在重做因服务器或评测故障而丢失的样本 (第 {count} 次, 最多 {LOSS_REPEATS_MAX} 次)"
        )),
        (ReportLanguage::Zh, Notice::BudgetHoldsCalls) => Some(
            "剩余的预算已预留给进行中的调用, 因此部分进程在等待; 调高预算可以同时进行更多调用".to_owned(),
        ),
    };
    translated.unwrap_or_else(|| notice.to_string())
}

fn chinese_remark(remark: &Remark) -> Option<String> {
    Some(match remark {
        Remark::RaisedLimit { tokens } => format!(
            "模型的推理被截断, 因此该调用已重发, 之后的调用最多可用 {} 个 token; 要自己设定上限, 请使用 `--max-tokens`",
            thousands(*tokens)
        ),
        Remark::RaisedForLongAnswer { tokens } => format!(
            "有较长的回答被截断, 因此该调用已重发, 之后的调用最多可用 {} 个 token; 要自己设定上限, 请使用 `--max-tokens`",
            thousands(*tokens)
        ),
        Remark::ExceededLimit => {
            "有回答的 token 数超出了上限; 服务器可能没有把推理计入 `max_tokens`".to_owned()
        }
        Remark::SecondLimit => {
            "之后的调用还会带上 `max_completion_tokens`, 因此 token 上限可能会截断推理".to_owned()
        }
        Remark::OutgrownContext { tokens } => {
            format!("有回答超出了 Ollama 的上下文 ({} 个 token)", thousands(*tokens))
        }
        Remark::SpoiledByContext { tokens } => format!(
            "有回答超出了 Ollama 的上下文 ({} 个 token), 该调用将在上下文增大后重发",
            thousands(*tokens)
        ),
        Remark::SmallContext { tokens } => format!(
            "Ollama 的上下文可能容纳不下 {} 个 token 的回答, 而上下文一旦用满, 模型就会丢失题目; 请提高 `OLLAMA_CONTEXT_LENGTH`, 或设置一个放得下的 `--max-tokens`",
            thousands(*tokens)
        ),
        Remark::AnsweringModel { asked, reported } => {
            format!("请求的是 `{asked}`, 服务器用 `{reported}` 作答")
        }
        _ => return None,
    })
}

words! {
    /// The parts of the progress bars and lines, for one language.
    ProgressTexts {
        generation "生成" "generation",
        evaluation "评估" "evaluation",
        verdicts "{} 个通过, {} 个未通过" "{} passed, {} failed",
        errors "{} 个错误" "{} error{s}",
        score "Pass@1 目前为 {}%" "Pass@1 {}% so far",
        tokens "{} 个 token" "{} tokens",
        calls "{} 个调用进行中" "{} call{s} in progress",
        calls_with_tokens "{} 个调用进行中 (已收到约 {} 个 token)" "{} call{s} in progress with about {} tokens so far",
        stalled "已有 {} 秒没有样本完成" "no sample has finished for {} s",
        seconds_left "还需不到一分钟" "less than a minute left",
        minutes_left "还需约 {} 分钟" "about {} min left",
        hours_left "还需约 {} 小时" "about {} h left",
    }
}

impl ProgressTexts {
    /// Says when a run will end, as in `about 20 min left`, or for how long it has stalled.
    pub fn time_left(&self, time_left: TimeLeft) -> String {
        let minutes = match time_left {
            TimeLeft::About { left_ms } => left_ms as f64 / 60_000.0,
            TimeLeft::Stalled { idle_ms } => return fill(self.stalled, &[&(idle_ms / 1_000)]),
        };

        match minutes {
            ..1.0 => self.seconds_left.to_owned(),
            ..120.0 => fill(self.minutes_left, &[&format!("{minutes:.0}")]),
            _ => fill(self.hours_left, &[&format!("{:.1}", minutes / 60.0)]),
        }
    }
}
