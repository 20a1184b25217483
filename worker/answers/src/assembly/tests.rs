//! Tests of the way from an answer to its program.

use roundhouse_proto::{ExtractionVersion, Language};

use super::*;

const RULES: AssemblyRules<'_> = AssemblyRules {
    language: Language::Python3,
    extraction: ExtractionRule::Usual,
    version: ExtractionVersion::CURRENT,
    preamble: "",
    adds_missing: true,
    has_driver: false,
};

#[test]
fn blanks_before_a_bare_program_change_nothing() {
    let statement = "def size(x):\n    \"\"\"The distance of x from 0.\"\"\"\n";
    let judged = |task: &TaskType, version, reply: &str| {
        let assembler = CodeAssembler::new(AssemblyRules { version, ..RULES }, task, statement);
        let code = assembler.extract(reply, FinishReason::Stop)?;
        Some(assembler.assemble(&code).program)
    };
    let function = TaskType::function("size");

    for (task, program) in [
        (&function, "def size(x):\n    return abs(x)\n"),
        (
            &function,
            "from operator import neg\n\ndef size(x):\n    return max(x, neg(x))\n",
        ),
        (&function, "def size(x):\n return abs(x)\n"),
        (&function, "size = lambda x: abs(x)\n"),
        (&TaskType::Stdio, "n = int(input())\nprint(n)\n"),
    ] {
        let expected = judged(task, RULES.version, program);
        let with_blank = format!(" {program}");
        assert_eq!(judged(task, RULES.version, &with_blank), expected);
        assert_eq!(judged(task, RULES.version, &format!("\n{with_blank}")), expected);
        assert_ne!(judged(task, ExtractionVersion::SIXTH, &with_blank), expected);

        for beginning in ["  ", "   ", "\t", " \n  ", " <think>Easy.</think> "] {
            let reply = format!("{beginning}{program}");
            assert_eq!(judged(task, RULES.version, &reply), expected, "{reply:?}");
        }
    }

    for (blanks, program) in [
        (" ", "for n in input():  # each digit\n\tprint(n)\n"),
        ("    ", "print(input())\n"),
    ] {
        let reply = format!("{blanks}{program}");
        assert_eq!(
            judged(&TaskType::Stdio, RULES.version, &reply).as_deref(),
            Some(program)
        );
    }

    for (task, indented) in [
        (&function, " return abs(x)\n"),
        (&function, "    return abs(x)\n"),
        (&function, "    def size(x):\n        return abs(x)\n"),
        (
            &function,
            "  from math import fabs\n  def size(x):\n    return fabs(x)\n",
        ),
        (&TaskType::Stdio, " n = int(input())\n print(n)\n"),
        (
            &TaskType::Stdio,
            "    for n in input():\n        print(n)\n    print()\n",
        ),
    ] {
        let earlier = judged(task, ExtractionVersion::SIXTH, indented);
        assert_eq!(judged(task, RULES.version, indented), earlier);
    }
}

#[test]
fn extraction_rule_selects_the_part_to_judge() {
    let task: TaskType = TaskType::function("f");
    let reply = "<think>\n```\nno\n```\n</think>\n```python\ndef f(): pass\nf()\n```\n```text\n[ANSWER]1[/ANSWER]\n```\n";
    for (rule, program) in [
        (ExtractionRule::Usual, "def f(): pass\nf()\n"),
        (ExtractionRule::Definitions, "def f(): pass\n"),
        (ExtractionRule::LastBlock, "[ANSWER]1[/ANSWER]\n"),
        (ExtractionRule::Tagged, "ANSWER = \"1\"\n"),
    ] {
        let assembly = CodeAssembler::new(
            AssemblyRules {
                extraction: rule,
                ..RULES
            },
            &task,
            "",
        );
        let code = assembly.extract(reply, FinishReason::Stop).unwrap_or_default();
        assert_eq!(assembly.assemble(&code).program, program, "{rule}");
        assert_eq!(assembly.assemble_sample(program).program, program, "{rule}");
    }
}

const FIFTH: AssemblyRules<'_> = AssemblyRules {
    version: ExtractionVersion::FIFTH,
    ..RULES
};

#[test]
fn bare_program_keeps_its_first_statement() {
    let task: TaskType = TaskType::function("f");
    let extracted =
        |rules, reply: &str| CodeAssembler::new(rules, &task, "").extract(reply, FinishReason::Stop);

    for (first, is_found_in_prose) in [
        ("import re  # patterns", true),
        ("import re; import os", true),
        ("from math import*", true),
        ("def g(\n    a,\n):\n    return a", true),
        ("class A(\n    int,\n):\n    pass", true),
        (
            "try:  # optional\n    import re\nexcept ImportError:\n    pass",
            true,
        ),
        ("[a, b] = 1, 2", false),
        ("*a, = range(3)", false),
        ("for a in range(3): pass", false),
        ("r\"\"\"Solves\nx = this task.\"\"\"", false),
    ] {
        let program = format!("{first}\ndef f():\n    return 1\n");
        assert_eq!(extracted(RULES, &program).as_ref(), Some(&program));
        assert_ne!(extracted(FIFTH, &program).as_ref(), Some(&program));

        let in_prose = extracted(RULES, &format!("Here it is:\n{program}That is all."));
        assert_eq!(in_prose == Some(program), is_found_in_prose, "{first}");
    }

    for label in [
        "python",
        "[PYTHON]",
        "solution.py (fixed)",
        "(Python)",
        "[code=python]",
        "try this:",
        "with recursion:",
        "Answer =",
        "f(1) == 3",
        "assert f(1) == 3",
        "import this first # please",
    ] {
        assert_eq!(
            extracted(RULES, &format!("{label}\ndef f(): pass")).as_deref(),
            Some("def f(): pass\n")
        );
    }
}

#[test]
fn untidy_import_reaches_the_function() {
    let task: TaskType = TaskType::function("f");
    for extraction in [ExtractionRule::Usual, ExtractionRule::Definitions] {
        let assembler = CodeAssembler::new(AssemblyRules { extraction, ..RULES }, &task, "");
        for import in [
            "import m  # a module",
            "from importlib import util as m",
            "import re; import m",
        ] {
            let reply = format!("```python\n{import}\n```\nThen:\n```python\ndef f(): return m\n```");
            assert_eq!(
                assembler
                    .assemble_reply(&reply)
                    .expect("the reply has code")
                    .program,
                format!("{import}\ndef f(): return m\n")
            );
        }
    }
}

#[test]
fn signature_gets_its_names_from_typing() {
    let task: TaskType = TaskType::function("f");
    let head = "def f(xs: List[int]) -> Optional[int]:\n    \"\"\"Any Set.\"\"\"\n";
    let import = "from typing import List, Optional\n";

    for (preamble, answer, is_added) in [
        ("", "HEAD    return 1\n", true),
        ("", "    return 1\n", true),
        ("", "HEAD    from typing import List, Optional\n", true),
        ("import re\n", "HEAD    return 1\n", true),
        ("import re\n", "    return 1\n", true),
        (
            "def g(xs: List): pass\n",
            "from typing import *\ndef f(xs): return 1\n",
            true,
        ),
        ("", "def f(xs): return 1\n", false),
        ("", "from typing import *\nHEAD    return 1\n", false),
        ("from typing import *\n", "HEAD    return 1\n", false),
        ("class List: pass\nOptional = list\n", "HEAD    return 1\n", false),
    ] {
        let statement = format!("{preamble}{head}");
        let answer = answer.replace("HEAD", head);
        let [earlier, current] = [FIFTH, RULES].map(|rules| CodeAssembler::new(rules, &task, &statement));

        let before = earlier.assemble(&answer).program;
        let expected = if is_added {
            format!("{import}{before}")
        } else {
            before.clone()
        };
        assert_eq!(current.assemble(&answer).program, expected);
        for finished in [&before, &expected] {
            assert_eq!(&current.assemble_run_program(finished).program, finished);
        }
        for saved in [&answer, &before, &expected] {
            assert_eq!(current.assemble_sample(saved).program, expected, "{saved}");
        }
    }
}

#[test]
fn infill_loses_the_lines_that_it_repeats() {
    let (before, gap, after) = (
        "def f(xs):\n    s = 0\n",
        "    for x in xs:\n",
        "        s += x\n    return s\n",
    );
    let (task, statement): (TaskType, _) = (
        TaskType::function("f"),
        [before, roundhouse_proto::GAP_MARK, after].concat(),
    );
    let judged = |version, code: &str| {
        let assembler = CodeAssembler::new(AssemblyRules { version, ..RULES }, &task, &statement);
        let assembled = assembler.assemble_reply(&format!("```python\n{code}```"));
        assembled.map(|assembled| assembled.program).unwrap_or_default()
    };
    let whole = [before, gap, after].concat();
    for code in [
        [gap, "        s += x\n"],
        [gap, after],
        [before, gap],
        ["    s = 0\n", gap],
    ] {
        assert_eq!(judged(RULES.version, &code.concat()), whole);
        assert_ne!(judged(ExtractionVersion::FOURTH, &code.concat()), whole);
    }
    let rewritten = [before, "    return sum(xs)\n"].concat();
    assert_eq!(
        judged(RULES.version, &rewritten),
        judged(ExtractionVersion::FOURTH, &rewritten)
    );
}

#[test]
fn quote_of_the_statement_does_not_replace_the_fix() {
    let block = |code: &str| format!("Text.\n```python\n{code}```\n");
    for (task, faulty) in [
        (TaskType::<()>::function("f"), "def f(x):\n\n    return x - 1\n"),
        (TaskType::Stdio, "x = int(input())\nprint(x - 1)\n"),
    ] {
        let (fixed, statement) = (faulty.replace('-', "+"), block(&faulty.replace("\n\n", " \n")));
        let extract = |version, blocks: [&str; 2]| {
            let assembly = CodeAssembler::new(AssemblyRules { version, ..RULES }, &task, &statement);
            assembly.extract(&blocks.map(block).concat(), FinishReason::Stop)
        };
        for (version, blocks, program) in [
            (RULES.version, [&fixed, faulty], &*fixed),
            (RULES.version, [faulty, &fixed], &fixed),
            (RULES.version, ["print(1)\n", faulty], faulty),
            (ExtractionVersion::THIRD, [&fixed, faulty], faulty),
        ] {
            assert_eq!(extract(version, blocks).as_deref(), Some(program), "{blocks:?}");
        }
    }
}

#[test]
fn standalone_answer_gets_nothing_from_the_statement() {
    let task: TaskType = TaskType::function("f");
    let statement = "import math\ndef f(x):\n";
    for (extraction, added) in [
        (ExtractionRule::Definitions, "import math\n\n\n"),
        (ExtractionRule::Standalone, ""),
    ] {
        let assembly = CodeAssembler::new(AssemblyRules { extraction, ..RULES }, &task, statement);
        let code = assembly.extract(
            "```python\ndef f(x): return math.pi\nf(1)\n```",
            FinishReason::Stop,
        );
        let program = assembly.assemble(&code.unwrap_or_default()).program;
        assert_eq!(program, format!("{added}def f(x): return math.pi\n"));
    }
}

#[test]
fn only_a_fragment_is_put_into_the_gap() {
    let task: TaskType = TaskType::function("f");
    let (prefix, suffix) = (
        "import math\n\ndef f(xs):\n    s = 0\n",
        "        s += x\n    return s\n",
    );
    let statement = [prefix, roundhouse_proto::GAP_MARK, suffix].concat();
    let whole = [prefix, "    for x in xs:\n", suffix].concat();
    let assembly = CodeAssembler::new(RULES, &task, &statement);
    let rewritten = "def f(xs):\n    return sum(xs)\n";
    for (code, program) in [
        ("    for x in xs:\n", whole.clone()),
        (&whole, whole.clone()),
        (rewritten, format!("import math\n\n\n{rewritten}")),
    ] {
        let extracted = assembly.extract(&format!("```python\n{code}```"), FinishReason::Stop);
        assert_eq!(assembly.assemble(&extracted.unwrap_or_default()).program, program);
        assert_eq!(assembly.assemble_sample(code).program, program);
    }
}

#[test]
fn answer_to_joined_task_needs_no_entry_point() {
    let task: TaskType = TaskType::Joined { open_braces: 1 };
    let assembly = CodeAssembler::new(
        AssemblyRules {
            language: Language::Cpp,
            ..RULES
        },
        &task,
        "long add(long a) {\n",
    );
    let open = "long add(long a) {\n    return a;\n";
    for reply in [
        format!("```cpp\n{open}}}\n```\nUse it so:\n```cpp\nint main() {{\n    add(1);\n}}\n```"),
        format!("Here it is:\n\n{open}}}\n\nThat is all."),
        "```java\n    return a;\n}\n```".to_owned(),
    ] {
        let code = assembly.extract(&reply, FinishReason::Stop).unwrap_or_default();
        assert_eq!(assembly.assemble(&code).program, open, "{reply}");
    }
    assert_eq!(
        assembly.extract(&format!("```cpp\n{open}"), FinishReason::Length),
        None
    );
    let sample = format!("{open}}}\nint main() {{");
    assert_eq!(assembly.assemble_sample(&sample).program, sample);
}

#[test]
fn repaired_function_survives_tests_that_call_its_helper() {
    let task: TaskType = TaskType::Joined { open_braces: 0 };
    let program =
        "const half = (x) => {\n  return x / 2\n}\n\nconst findTwice = (x) => {\n  return x / half(1)\n}\n";
    let tests = "const testTwice = () => {\n  let found = findTwice(2)\n  console.assert(half(found) == 2)\n}\ntestTwice()";
    let statement =
        format!("```javascript\n{program}\n{tests}\n```\n\nThe function `findTwice` fails these tests.\n");
    let rules = AssemblyRules {
        language: Language::JavaScript,
        ..RULES
    };
    let assembly = CodeAssembler::new(rules, &task, &statement);
    assert_eq!(assembly.assemble(program).program, program);
}

#[test]
fn repaired_function_gets_the_helpers_of_its_program() {
    let task: TaskType = TaskType::Joined { open_braces: 0 };
    let (helper, function) = (
        "func Half(x int) int {\n    return x / 2\n}",
        "func Quarter(x int) int {\n    return Half(Half(x))\n}\n",
    );
    let statement = format!("```go\n{helper}\n{function}```\n\nThe function `Quarter` fails these tests.\n");
    let rules = AssemblyRules {
        language: Language::Go,
        ..RULES
    };
    assert_eq!(
        CodeAssembler::new(rules, &task, &statement)
            .assemble(function)
            .program
            .matches(helper)
            .count(),
        1
    );
}

#[test]
fn assembled_programs_are_recognised() {
    let statement = "\n\nimport math\n\n\ndef f(x):\n    \"\"\"Root.\"\"\"\n";
    let rules = AssemblyRules {
        preamble: "import math\n",
        ..RULES
    };
    let tasks: [TaskType; 2] = [TaskType::Stdio, TaskType::function("f")];
    for task in &tasks {
        let assembly = CodeAssembler::new(rules, task, statement);
        for code in [
            "",
            "def f(x): return 1\n",
            "# A comment.\n\ndef f(x): return 1\n",
            "from __future__ import annotations\ndef f(x): return 1\n",
            "x = math.pi\n\nimport math\n\n\ndef f(x): return 1\n",
        ] {
            assert!(!assembly.has_beginning(code), "{code}");
            assert!(assembly.has_beginning(&assembly.assemble(code).program), "{code}");
        }
    }
}

mod prose;
