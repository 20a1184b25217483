//! Tests of statements whose code has no fence around it.

use super::*;

const HEAD: &str = "def twice(n):\n";
const BODY: &str = "    return 2 * n\n";
const FUNCTION: &str = "def twice(n):\n    return 2 * n\n";

fn assembled(statement: &str, code: &str) -> String {
    let task: TaskType = TaskType::function("twice");
    CodeAssembler::new(RULES, &task, statement).assemble(code).program
}

fn joined(language: &str, open_braces: u8, statement: &str, code: &str) -> String {
    let task: TaskType = TaskType::Joined { open_braces };
    let rules = AssemblyRules {
        language: language.parse().expect("the language is built in"),
        ..RULES
    };
    CodeAssembler::new(rules, &task, statement).assemble(code).program
}

#[test]
fn prose_around_a_signature_is_left_out() {
    for before in [
        "Write a function that doubles a number. Use this signature:\n\n",
        "## Task\nDouble the keeper's number (or fail.\n\n## Signature\n",
        "### Task\n    Double the number.\n",
        "将数字加倍\n",
        "Doubling (easy)\n",
        "\"Double it, he said\n",
        "Input\n3\nOutput\nyes\n",
        "For example:\nn = 5\nmax = 7\nAB = 5cm\nCD = n + 1\nEF = 1, GH = 2\n",
        "For example:\nlow, high = 5\nfirst, second = 1, 2, 3\nx, y = 1, 2\n",
        "assert twice(2) == 4\n",
        "Think of the\nclass of even numbers:\nimport java.util.Scanner;\n",
        "@everyone has a number\n",
        "Example:\n```\n2\n```\nNow write this.\n",
        "@@@...\n",
        "~~~python\n",
        "def unfinished(n):\n\n",
    ] {
        for after in [
            "",
            "The number is small.\n",
            "    The number is small.\n",
            "    \"\n",
        ] {
            let statement = format!("{before}{HEAD}{after}");
            assert_eq!(assembled(&statement, FUNCTION), FUNCTION, "{statement}");
            assert_eq!(assembled(&statement, BODY), FUNCTION, "{statement}");
        }
    }
}

#[test]
fn imports_and_helpers_between_prose_still_join() {
    let imports = "import math\nfrom typing import (\n    List,\n)\n";
    let helper = "MOD = 10**9 + 7\nbase = math.e\n@staticmethod\ndef log(n):\n    \"\"\"Helps.\nA lot.\"\"\"\n    \
                  return math.log(n, base)\n";
    let statement =
        format!("You may use:\n{imports}Here's a helper (it is\nfast):\n{helper}Now write:\n{HEAD}");

    assert_eq!(
        assembled(&statement, BODY),
        format!("{imports}{helper}{FUNCTION}")
    );
}

#[test]
fn variables_before_the_signature_still_join() {
    let variables = "mod = 10**9 + 7\ndx, dy = [0, 1], [1, 0]\n";
    let function = "def total(nums):\n    return sum(nums) % mod\n";
    let statement = format!("Add them up.\nnums = [1, 2]\n{variables}def total(nums):\n");
    let task: TaskType = TaskType::function("total");

    let assembled = CodeAssembler::new(RULES, &task, &statement).assemble(function);

    assert_eq!(assembled.program, format!("{variables}\n\n{function}"));
}

#[test]
fn statement_that_is_code_joins_as_a_whole() {
    let preamble = "\"\"\"A module.\"\"\"\nimport sys\n\n# Deep.\nsys.setrecursionlimit(10**6)\nmax = 7\ntable = [\n1,\n]\n\
                    try:\n    WindowsError\n    import numpy\nexcept ImportError:\n    pass\nclass Box:\n    Size: int\n    \
                    def open(self): ...\n\n";

    assert_eq!(
        assembled(&format!("{preamble}{HEAD}"), BODY),
        format!("{preamble}{FUNCTION}")
    );
}

#[test]
fn completion_continues_only_the_code() {
    let task: TaskType = TaskType::function("twice");
    for (statement, completion) in [
        (format!("Double it.\n{HEAD}"), BODY),
        (format!("Double it.\n{HEAD}"), FUNCTION),
        (format!("Double it.\n{HEAD}    return "), "2 * n\n"),
        (format!("{HEAD}Write the body.\n"), BODY),
        (format!("Double it.\n```python\n{HEAD}"), BODY),
        ("Write a function that doubles.\n".to_owned(), FUNCTION),
    ] {
        let assembler = CodeAssembler::new(RULES, &task, &statement);
        let text = format!("{statement}{completion}");
        assert_eq!(assembler.assemble_sample(&text).program, FUNCTION, "{text}");
        assert_eq!(assembler.reduced(text), FUNCTION);
    }
}

#[test]
fn seventh_version_keeps_the_prose() {
    let task: TaskType = TaskType::function("twice");
    let rules = AssemblyRules {
        version: ExtractionVersion::SEVENTH,
        ..RULES
    };
    let statement = format!("Double it.\n{HEAD}");
    let assembler = CodeAssembler::new(rules, &task, &statement);

    let program = format!("{statement}{BODY}");
    assert_eq!(assembler.assemble(BODY).program, program);
    assert_eq!(assembler.reduced(program.clone()), program);
}

#[test]
fn prose_changes_no_joined_program() {
    let prose = "# Task\nDouble the keeper's number (by\nusing an addition, and\nuse no loop or\nimport of any kind).\n\
                 Example:\n- the keeper's input\nn = 2;\n{2, 4}\n";

    for (language, open_braces, imports, head) in [
        (
            "cpp",
            1,
            "#include <vector>\nusing namespace std;\n",
            "int twice(int n) {\n",
        ),
        ("rust", 1, "use std::cmp::max;\n", "fn twice(n: i32) -> i32 {\n"),
        (
            "go",
            0,
            "package main\nimport (\n  \"fmt\"\n)\n",
            "func twice(n int) int {\n",
        ),
        (
            "java",
            2,
            "import java.util.*;\n",
            "class Problem {\n  static int twice(int n) {\n",
        ),
        ("javascript", 0, "const ONE = 1;\n", "function twice(n) {\n"),
        ("php", 0, "<?php\n", "function twice($n) {\n"),
    ] {
        let code = format!("{imports}{head}");
        let statement = format!("{prose}{imports}{prose}{head}The number is small.\n");
        let body = "    return 2;\n}\n";
        let function = format!("{}\n{body}", head.lines().last().unwrap_or(""));

        for answer in [body, &function] {
            assert_eq!(
                joined(language, open_braces, &statement, answer),
                joined(language, open_braces, &code, answer),
                "{language}"
            );
        }
    }
}
