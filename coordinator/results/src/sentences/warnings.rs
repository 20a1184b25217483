//! The wording of the caveats about audits, sessions and judges.

words! {
    /// The warnings about audits and sessions, and their hints, for one language. `{}` is a placeholder for a value.
    WarningTexts {
        mismatched "{} 个被抽查的测试 (共 {} 个) 在全新的解释器中得到了不同的判定结果; 以全新解释器的结果为准" "{} of {} audited tests had a different verdict in a fresh interpreter; the fresh verdict counts",
        mismatched_hint "如果程序在 fork 之后行为不同, 请使用 `--zygote natural` 或 `--zygote fresh`" "use `--zygote natural` or `--zygote fresh` for programs that behave differently when they are forked",
        empty_accepted "得分可能偏高: 一个连空输出也接受的检查器让 {} 个程序通过了测试" "the score may be too high: a checker that accepts an empty output passed tests of {} of the programs",
        empty_accepted_hint "输出错误时检查器必须以状态 1 退出, 它打印的内容会被忽略; `evaluation.json` 中的 `checker_message` 标出了这些题目" "a checker must exit with status 1 for a wrong output, since what it prints is ignored; `checker_message` in `evaluation.json` marks the problems",
        unchecked "得分可能偏高: 交互器让 {} 个程序通过了测试并写出了 `output.txt`, 但没有检查器读取它" "the score may be too high: an interactor passed tests of {} of the programs and wrote `output.txt`, which no checker read",
        unchecked_hint "如果交互器把判定留给检查器, 请把两者都放入 `--checkers DIR`, 或使用 `--comparator interactor:FILE,checker:FILE`" "if it leaves the decision to a checker, put both into `--checkers DIR`, or use `--comparator interactor:FILE,checker:FILE`",
        one_without_program "{} 个样本 (共 {} 个) 没有程序, 计为失败, 因为{}" "{} of {} samples has no program and counts as failed, because {}",
        without_program "{} 个样本 (共 {} 个) 没有程序, 计为失败, 因为{}" "{} of {} samples have no program and count as failed, because {}",
        cut_off "回答被截断" "their answers were cut off",
        context_limit "对话超出了模型的上下文" "the conversation outgrew the model's context",
        refused "模型拒绝回答, 或服务商过滤了该调用" "the model refused, or the provider filtered the call",
        empty_answer "模型立即结束了回答" "the model ended its answer at once",
        reasoning "模型的推理也计入 {} 个 token 的上限, 该上限截断了 {} 个回答" "the limit of {} tokens includes the model's reasoning, and has cut off {} answer{s}",
        reasoning_hint "用 `--reasoning-effort none` 关闭推理, 或提高 `--max-tokens`" "turn the reasoning off with `--reasoning-effort none`, or raise `--max-tokens`",
        draft "有 {} 个样本 (共 {} 个) 被评测的可能是草稿: 回答被截断, 且缺少此模型结束推理的标记" "for {} of {} samples a draft may have been judged: their answers were cut off, and lack the mark that ends this model's reasoning",
        draft_hint "提高 `--max-tokens`, 或让服务器分离推理内容" "raise `--max-tokens`, or let the server separate the reasoning",
        loss "提高 token 上限最多可使通过率增加 {} 个百分点: {} 个样本 (共 {} 个) 有回答被截断且未通过" "a higher token limit could add at most {} points to the pass rate: {} of {} samples had a cut-off answer and did not pass",
        inline_hint "服务器似乎把推理留在了回答中, 因此无法识别被截断的推理; 请用 `--reasoning-parser` 启动 vLLM" "the server seems to leave the reasoning in the answer, where it cannot be recognised once it is cut off; start vLLM with `--reasoning-parser`",
        greedy_hint "推理模型在温度为 0 时可能不断重复; `--temperature none` 会改用服务器的默认温度" "a reasoning model may repeat itself endlessly at temperature 0; `--temperature none` uses the server's default instead",
        failed_imports "得分可能偏低: {} 个样本 (共 {} 个) 因无法导入库而失败" "the score may be too low: {} of {} samples failed to import a library",
        no_program "得分可能偏低: {} 个样本 (共 {} 个) 没有程序, 计为失败" "the score may be too low: {} of {} samples have no program and count as failed",
        no_program_hint "查看这些样本的回答; 回答为空时, 请检查服务器的聊天模板和推理解析器" "read those samples' answers; empty ones point to the server's chat template or reasoning parser",
        own_limit_hint "如果该方法自己设置了 `max_tokens`, 请提高它; 否则请提高 `--max-tokens` 或增大服务器的上下文" "if the method sets `max_tokens` itself, raise that; otherwise raise `--max-tokens` or the server's context",
        redrawn "得分最多可能偏高 {} 个百分点: {} 个样本 (共 {} 个) 在回答中断并重新生成之后才通过, 而中断的往往是较长的回答" "the score may be up to {} points too high: {} of {} samples passed after an answer broke off and was drawn again, which favours short answers",
        redrawn_hint "如果多个调用共用服务器的上下文, 请用 `-np 1` 启动 llama.cpp, 或降低 `--max-connections`; 如果网关会中断较长的调用, 请提高其时间限制" "if calls share the server's context, start llama.cpp with `-np 1`, or lower `--max-connections`; if a gateway ends long calls, raise its time limit",
        different_judges "超时决定了这一差异, 而两次运行的评测主机不同, 速度可能不一样: 得分较低的一方用了 {}, 另一方用了 {}" "timeouts decide the difference, and the runs had different judges, whose speed may differ: {} for the lower score, and {} for the higher one",
        different_judges_hint "请在同一台主机上用 `coordinator evaluate --samples RUN_DIR` 重新评测两次运行" "judge both runs again on one host, with `coordinator evaluate --samples RUN_DIR`",
        unnamed_judge "未记录名称的主机" "an unnamed host",
        no_public_tests "有 {} 个样本 (共 {} 个) 的题目没有公开测试, 因此评测的是第一个程序" "for {} of {} samples the problem has no public tests, so the first program was judged",
        no_usable_tests "有 {} 个样本 (共 {} 个) 的测试员没有写出可用的测试, 因此评测的是第一个程序" "for {} of {} samples the tester wrote no usable tests, so the first program was judged",
        no_usable_tests_hint "查看该题的 `round_0/tests_raw.txt`; `--tester public` 改用题目的示例, `--method direct` 则不需要测试" "see `round_0/tests_raw.txt` of the problem; `--tester public` uses the problem's examples instead, and `--method direct` needs no tests",
        unknown "较新的版本对此得分给出了警告, 详见 summary.json 中的 `warnings`" "a newer release has a warning about this score; see `warnings` in summary.json",
    }
}
