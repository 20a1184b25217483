//! Table-driven tests that check reply formats against every built-in language and one user-defined language.

use std::sync::LazyLock;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use roundhouse_proto::language::LanguageSpec;
use roundhouse_proto::{FinishReason, Language};
use roundhouse_tests::fuzz::fuzz;

use super::{program, without_thinking};
use crate::extraction::syntax::ExtractionSyntax;
use crate::signature::{ProvidedSignature, RequestedFunction};

fn program_in(
    reply: &str,
    syntax: ExtractionSyntax,
    finish: FinishReason,
    function: Option<RequestedFunction<'_>>,
) -> Option<String> {
    crate::extraction::program_in(&without_thinking(reply).text, syntax, finish, function)
}

/// An example program that adds two numbers, written in one language. It consists of `imports`, `helper` and `main`.
#[derive(Clone, Copy)]
struct SampleProgram {
    /// Alternative fence tags, in addition to the language's first tag.
    tags: &'static [&'static str],
    imports: &'static str,
    helper: &'static str,
    /// The main code. The marker `READ` follows the line that reads input.
    main: &'static str,
    /// Example code that calls the helper.
    usage: &'static str,
    /// A multiline constant or comment that contains `TEXT`.
    text: &'static str,
}

const PYTHON: SampleProgram = SampleProgram {
    tags: &["Python3", "python3.11", "py", "pypy3"],
    imports: "import sys\n",
    helper: "def add(a, b):\n    return a + b\n",
    main: "a, b = map(int, sys.stdin.read().split())READ\nprint(add(a, b))\n",
    usage: "print(add(2, 3))\n",
    text: "NOTE = '''\nTEXT\n'''\n",
};
const C: SampleProgram = SampleProgram {
    tags: &["C", "c99", "c11"],
    imports: "#include <stdio.h>\n",
    helper: "int add(int a, int b)\n{\n    return a + b;\n}\n",
    main: "int main() {\n    int a, b;\n    scanf(\"%d %d\", &a, &b);READ\n    printf(\"%d\\n\", add(a, b));\n}\n",
    usage: "int main() {\n    printf(\"%d\", add(2, 3));\n}\n",
    text: "/*\nTEXT\n*/\n",
};
const CPP: SampleProgram = SampleProgram {
    tags: &["C++", "c++14", "cpp23", "C++ 17", "cxx", "c"],
    text: "auto note = R\"(\nTEXT\n)\";\n",
    ..C
};
const RUST: SampleProgram = SampleProgram {
    tags: &["rs", "rust,no_run", "Rust2021"],
    imports: "use std::io;\n",
    helper: "fn add<'a>(v: &'a [i64]) -> i64 {\n    v[0] + v[1]\n}\n",
    main: "fn main() {\n    let text = io::read_to_string(io::stdin()).unwrap();READ\n    \
           let v: Vec<i64> = text.split(' ').map(|n| n.trim().parse().unwrap()).collect();\n    \
           println!(\"{}\", add(&v));\n}\n",
    usage: "fn main() {\n    assert_eq!(add(&[2, 3]), 5);\n}\n",
    text: "const NOTE: &str = \"\nTEXT\n\";\n",
};
const GO: SampleProgram = SampleProgram {
    tags: &["golang", "go1.21", "Go"],
    imports: "package main\nimport (\n\t\"fmt\"\n)\n",
    helper: "func add(a, b int) int {\n\treturn a + b\n}\n",
    main: "func main() {\n\tvar a, b int\n\tfmt.Scan(&a, &b)READ\n\tfmt.Println(add(a, b))\n}\n",
    usage: "fmt.Println(add(2, 3))\n",
    text: C.text,
};
const JAVA: SampleProgram = SampleProgram {
    tags: &["Java", "java17", "java 8"],
    imports: "import java.util.*;\n",
    helper: "class Sum {\n    static int of(int a, int b) { return a + b; }\n}\n",
    main: "public class Main {\n    public static void main(String[] args) {\n        \
           Scanner in = new Scanner(System.in);READ\n        \
           System.out.println(Sum.of(in.nextInt(), in.nextInt()));\n    }\n}\n",
    usage: "System.out.println(Sum.of(2, 3));\n",
    text: C.text,
};
const JAVASCRIPT: SampleProgram = SampleProgram {
    tags: &["js", "JavaScript", "node.js", "nodejs18", "mjs"],
    imports: "'use strict'\n",
    helper: "function add(a, b) {\n  return a + b\n}\n",
    main: "const [a, b] = require('fs').readFileSync(0, 'utf8').split(/[ (]/).map(Number)READ\nconsole.log(`${add(a, b)}`)\n",
    usage: "console.log(add(2, 3))\n",
    text: C.text,
};
const PERL: SampleProgram = SampleProgram {
    tags: &["pl", "Perl5"],
    imports: "",
    helper: "sub add {\n    return $_[0] + $_[1];\n}\n",
    main: "my ($a, $b) = split ' ', <STDIN>;READ\nprint add($a, $b), \"\\n\";\n",
    usage: "print add(2, 3);\n",
    text: "",
};

/// A user-defined language whose definition has none of the optional settings that help extraction.
static PERL_DEFINITION: LazyLock<LanguageSpec> = LazyLock::new(|| LanguageSpec {
    extension: "pl".to_owned(),
    tags: vec!["perl".to_owned(), "pl".to_owned()],
    ..LanguageSpec::default()
});

/// Reply templates from which `CODE` should be extracted. [`filled`] substitutes the uppercase placeholders.
const COMPLETE_REPLIES: &[&str] = &[
    "```TAG\nCODE\n```",
    "~~~TAG\nCODE\n~~~",
    "`````TAG\nCODE\n`````",
    "``` TAG\nCODE\n```<|im_end|>",
    "```TAG:main.EXT\nCODE\n```",
    "```TAG title=\"main.EXT\"\nCODE\n```",
    "```{.TAG .numberLines}\nCODE\n```",
    "```language-TAG\nCODE\n```",
    "```main.EXT\nCODE\n```",
    "```\nCODE\n```",
    "```\nTAG\nCODE\n```",
    "```text\nCODE\n```",
    "\u{feff}```TAG\n\u{200b}CODE\n```",
    // Fences that are missing or misplaced.
    "Here it is: ```TAG\nCODE\n```",
    "```TAG\nCODE```",
    "```TAG\nCODE\n``` That is all.",
    "```TAG\nCODE",
    "```TAG\nCODE\n\nThis program prints the sum.",
    "```TAG\nDRAFT\n```TAG\nCODE\n```",
    "CODE\n```",
    "CODE```",
    "CODE\n```\nThat is all.",
    // No fences.
    "CODE",
    "Sure, here's my solution:\n\nCODE\n\nIt's short (and fast).",
    "CODE\n\nThis program reads two numbers, and\nprints their sum.",
    "## Solution\n\nCODE\n\n**Explanation**\n- It adds `a` and `b`;",
    "CODE\n\n---\n\nThat is all.",
    "CODE\nComplexity: O(1)",
    "代码如下：\nCODE\n以上是答案。",
    "<answer>\nCODE\n</answer>",
    "[Code]\nCODE\n[/Code]",
    "CODE\n\nOutput:\n```\n5\n```",
    // Replies with additional blocks.
    "```TAG\nDRAFT\n```\nThat is wrong. Better:\n```TAG\nCODE\n```",
    "```TAG\nCODE\n```\nThis line reads:\n```TAG\nQUOTE\n```",
    "```TAG\nCODE\n```\nThe sum is here:\n```TAG\nHELPER\n```",
    "```TAG\nHELPER\n```\nAll together:\n```TAG\nCODE\n```",
    "```TAG\nCODE\n```\nTry it:\n```TAG\nUSAGE\n```",
    "```\nCODE\n```\nThis line reads:\n```TAG\nQUOTE\n```",
    "```\nCODE\n```\nInput:\n```\n2 3\n```\nOutput:\n```\n5\n```",
    "```TAG\nCODE\n```\nRun it:\n```bash\necho 2 3 | ./main\n```\n```\n5\n```",
    "```TAG\nCODE\n```\nThe same in Ruby:\n```ruby\nputs gets.split.sum(&:to_i)\n```",
    "```TAG\nIMPORTS\nHELPER\n```\nThen:\n```TAG\nMAIN\n```",
    // Reasoning.
    "<think>\n```TAG\nDRAFT\n```\n</think>\nCODE",
    "```TAG\nDRAFT\n```\n</think>\n```\nCODE\n```",
];

/// Replies without a program.
const EMPTY: &[&str] = &[
    "",
    "I cannot help with that: it is (too) hard.",
    "Error code: 400 - {'error': {'message': 'no channels'}}",
    "```TAG\n\n```",
    "```ruby\nputs gets.split.sum(&:to_i)\n```",
    "<think>\n```TAG\nCODE\n```",
];

/// Replies that were truncated after the end of the program (`CODE`).
const CUT_AFTER: &[&str] = &[
    "```TAG\nCODE",
    "```TAG\nCODE\n",
    "```TAG\nCODE\n``",
    "```TAG\nCODE\n```\nThis prog",
    "```TAG\nCODE\n\nThis prog",
    "```TAG\nCODE\n\nCOMMENT For the input 2 3, it pri",
    "```TAG\nCODE\n\nCOMMENT Examples\nUSAGE\nassert(add(2,",
    "```TAG\nCODE\n\nCODE\n\nHALF",
    "```TAG\nCODE\n```\nA faster version:\n```TAG\nHALF",
    "```TAG\nCODE\n```\nTry it:\n```TAG\nUSAGE",
    "```TAG\nCODE\n```\nInput:\n```\n2",
    "```TAG\nDRAFT\n```\nBetter:\n```TAG\nCODE\n",
    "<think>\nEasy.\n</think>\n```TAG\nCODE\n",
    "CODE\n",
    "Here it is:\n\nCODE\n\nIt reads two numbers and\nthen",
    "CODE\n```\nThis prog",
];

/// Replies that were truncated in the middle of their program or reasoning.
const CUT_INSIDE: &[&str] = &[
    "```TAG\n",
    "```TAG\nHALF",
    "HALF",
    "```TAG\nIMPORTS\nHELPER\n",
    "```TAG\nHELPER\n```\nNow the rest. We",
    "```TAG\nQUOTE\n```\nAll together:\n```TAG\nHALF",
    "```TAG\nIMPORTS\nMAIN\nHALF_HELPER",
    "```TAG\nIMPORTS\nMAIN\n```\nAnd the helper:\n```TAG\nHALF_HELPER",
    "<think>\n```TAG\nCODE\n```\nBut wait",
    "Let me think.\nWe need a sum.\nIt may be large.\nA first try:\nCODE\nBut wait, what if",
];

fn languages() -> Vec<(ExtractionSyntax, SampleProgram)> {
    let sample = |language| match language {
        Language::Python3 | Language::Pypy3 => PYTHON,
        Language::Cpp => CPP,
        Language::C => C,
        Language::Rust => RUST,
        Language::Java => JAVA,
        Language::JavaScript => JAVASCRIPT,
        Language::Go => GO,
        Language::Custom(_) => PERL,
    };
    let built_in = Language::NUMBERED.map(|language| {
        (
            ExtractionSyntax::new(
                language.definition(),
                roundhouse_proto::ExtractionVersion::CURRENT,
            ),
            sample(language),
        )
    });
    built_in
        .into_iter()
        .chain([(
            ExtractionSyntax::new(&PERL_DEFINITION, roundhouse_proto::ExtractionVersion::CURRENT),
            PERL,
        )])
        .collect()
}

impl SampleProgram {
    fn code(self) -> String {
        [self.imports, self.helper, self.main]
            .concat()
            .replace("READ", "")
    }
}

fn filled(shape: &str, syntax: ExtractionSyntax, sample: SampleProgram) -> String {
    let code = sample.code();
    let before_read = sample.main.split("READ").next().unwrap_or("");
    let words = [
        ("CODE", code.as_str()),
        ("DRAFT", &code.replace(" + ", " - ")),
        ("HALF_HELPER", sample.helper.split('+').next().unwrap_or("")),
        ("HALF", &[sample.imports, sample.helper, before_read].concat()),
        ("IMPORTS", sample.imports),
        ("HELPER", sample.helper),
        ("MAIN", &sample.main.replace("READ", "")),
        ("QUOTE", before_read.lines().last().unwrap_or("").trim()),
        ("USAGE", sample.usage),
        ("COMMENT", &syntax.definition.comment),
        ("TAG", &syntax.definition.tags[0]),
        ("EXT", &syntax.definition.extension),
    ];
    let fill = |reply: String, (word, text): &(&str, &str)| reply.replace(word, text.trim_end());
    words.iter().fold(shape.to_owned(), fill)
}

/// Tries each template in every language, with both LF and CRLF line endings. Returns the replies that do not yield the
/// expected program.
fn misread(
    shapes: &[&str],
    finish: FinishReason,
    expected: fn(SampleProgram) -> Option<String>,
) -> Vec<String> {
    let mut misread = Vec::new();
    for (syntax, sample) in languages() {
        for shape in shapes {
            let reply = filled(shape, syntax, sample);
            let found =
                [reply.replace('\n', "\r\n"), reply].map(|reply| program_in(&reply, syntax, finish, None));
            if let Some(found) = found.iter().find(|found| **found != expected(sample)) {
                misread.push(format!(
                    "{}: {shape:?} gives {found:?}",
                    syntax.definition.extension
                ));
            }
        }
    }
    misread
}

#[track_caller]
fn assert_none(misread: &[String]) {
    assert!(misread.is_empty(), "{}", misread.join("\n"));
}

#[test]
fn every_reply_format_yields_program() {
    assert_none(&misread(COMPLETE_REPLIES, FinishReason::Stop, |sample| {
        Some(sample.code())
    }));
}

#[test]
fn reply_without_code_yields_nothing() {
    assert_none(&misread(EMPTY, FinishReason::Stop, |_| None));
}

#[test]
fn complete_program_survives_truncation() {
    assert_none(&misread(CUT_AFTER, FinishReason::Length, |sample| {
        Some(sample.code())
    }));
}

#[test]
fn truncated_program_yields_nothing() {
    assert_none(&misread(CUT_INSIDE, FinishReason::Length, |_| None));
}

#[test]
fn every_incomplete_prefix_of_a_program_is_rejected() {
    for (syntax, sample) in languages() {
        let code = sample.code();
        // Stop early for Perl, whose last line is already a complete statement as soon as `print` has an argument.
        let end = match code.ends_with(";\n") {
            true => code.rfind("add").unwrap_or(0),
            false => code.trim_end().len() - 1,
        };
        for at in 0..=end {
            let reply = format!("```{}\n{}", syntax.definition.tags[0], &code[..at]);
            assert_eq!(
                program_in(&reply, syntax, FinishReason::Length, None),
                None,
                "{reply}"
            );
        }
    }
}

#[test]
fn alternative_tags_and_nested_fences_are_recognized() {
    for (syntax, sample) in languages() {
        let (code, tag) = (sample.code(), &syntax.definition.tags[0]);
        let prefixed = |prefix: &str| {
            code.lines()
                .map(|line| format!("{prefix}{line}\n"))
                .collect::<String>()
        };
        // The draft would be preferred over an untagged block, so if the later block is extracted, its tag must have
        // been recognized.
        let draft = filled("```TAG\nDRAFT\n```\n", syntax, sample);
        let tagged = sample
            .tags
            .iter()
            .map(|tag| format!("{draft}```{tag}\n{code}```"));
        let nested = [
            format!("1. ```{tag}\n{}   ```", prefixed("   ")),
            format!("> ```{tag}\n{}> ```", prefixed("> ")),
        ];
        let on_fence = (!sample.imports.is_empty()).then(|| format!("```{tag} {code}```"));
        for reply in tagged.chain(nested).chain(on_fence) {
            let found = program_in(&reply, syntax, FinishReason::Stop, None);
            assert_eq!(found.as_ref(), Some(&code), "{reply}");
        }
    }
}

#[test]
fn multiline_text_inside_program_is_kept() {
    for (syntax, sample) in languages() {
        for (shape, text) in [
            ("```TAG\nCODE\n```", "```\nx\n```"),
            ("CODE\nThat is all.", "This is a sentence {."),
        ] {
            let whole = [
                sample.imports,
                &sample.text.replace("TEXT", text),
                sample.helper,
                sample.main,
            ];
            let code = whole.concat().replace("READ", "");
            let reply = shape
                .replace("TAG", &syntax.definition.tags[0])
                .replace("CODE", code.trim_end());
            assert_eq!(program_in(&reply, syntax, FinishReason::Stop, None), Some(code));
        }
    }
}

#[test]
fn truncated_script_must_end_with_output() {
    let read = "n = int(input())\n";
    for (rest, is_complete) in [
        ("for i in range(n):\n    print(i)\n", true),
        ("if n:\n    print(1)\nelse:\n    print(2)", true),
        (
            "def main():\n    print(n)\n\nif __name__ == '__main__':\n    main()",
            true,
        ),
        ("def main():\n    print(n)\n", false),
        ("def main():\n    print(n)\nif __name__ == '__main__':\n", false),
        ("if n:\n    print(1)\n", false),
        ("print(n)\nprint(*ran", false),
        ("print(n)\nfor i i", false),
        ("print(n)\nm = int(input())\n", false),
    ] {
        let found = program(
            &format!("```python\n{read}{rest}"),
            Language::Python3,
            FinishReason::Length,
            None,
        );
        assert_eq!(
            found,
            is_complete.then(|| format!("{read}{}\n", rest.trim_end())),
            "{rest}"
        );
    }
}

fn function_in(reply: &str, name: &str, finish: FinishReason) -> Option<String> {
    let signature = ProvidedSignature::parse(
        "def twice(n):\n    \"\"\"Doubles.\"\"\"\n",
        name,
        roundhouse_proto::ExtractionVersion::CURRENT,
    );
    let function = RequestedFunction {
        name,
        signature: &signature,
    };
    program(reply, Language::Python3, finish, Some(function))
}

const FUNCTION: &str = "import math\n\ndef twice(n):\n    if n == 0:\n        return 0\n    return 2 * n\n";
const METHOD: &str = "class Solution:\n    def twice(self, n):\n        return 2 * n\n";

#[test]
fn complete_function_survives_truncation() {
    let helped = "def twice(n):\n    return times(n, TWO)\n\nTWO = 2\n\ndef times(a, b):\n    return a * b\n";
    let branches = "def twice(n):\n    if n:\n        return 2 * n\n    else:\n        return 0\n";
    for (name, code) in [
        ("twice", FUNCTION),
        ("twice", helped),
        ("twice", branches),
        ("twice", "    return 2 * n\n"),
        ("Solution.twice", METHOD),
    ] {
        for after in [
            "",
            "``",
            "\n# Exam",
            "\npri",
            "\nn = twi",
            "\n# Examples\nprint(twice(2))\nassert twice(1) == 3\nprint(twi",
            "\nn = int(input())\nprint(",
            "\nif __name__ == '__main__':\n    print(twice(",
            "\ndef test_twice():\n    assert twice(",
            "\n\"\"\"\nIt doubles",
            "\nThis function doub",
            "```\nA test:\n```python\nassert twice(",
        ] {
            for before in ["```python\n", "", "Here it is:\n\n```\n"] {
                let reply = format!("{before}{code}{after}");
                assert_eq!(
                    function_in(&reply, name, FinishReason::Length).as_deref(),
                    Some(code),
                    "{reply}"
                );
            }
        }
    }
    for again in [
        "\ndef twice(n):\n    if n",
        "```\nBetter:\n```python\ndef twice(n):\n    if n",
    ] {
        let found = function_in(
            &format!("```python\n{FUNCTION}{again}"),
            "twice",
            FinishReason::Length,
        );
        assert_eq!(found.as_deref(), Some(FUNCTION), "{again}");
    }
}

#[test]
fn truncated_function_yields_nothing() {
    for code in [
        "import math\n",
        "def twice(n):\n",
        "def twice(n):\n    \"\"\"Doubles",
        "def twice(n):\n    m = 2 * n\n",
        "def twice(n):\n    if n == 0:\n        return 0\n",
        "def twice(n):\n    if n == 0:\n        return 0\n    # Otherwise",
        "def twice(n):\n    def inner():\n        return 2\n",
        "def twice(n):\n    return",
        "def twice(n):\n    return 2 *",
        "def twice(n):\n    return (2 * n",
        "def twice(n):\n    return 'ab",
        "def twice(n):\n    result = 2 * n\n    return res",
        "def times(a, b):\n    return a * b\n\ndef twi",
        "def twice(n):\n    return times(n, 2)\n\ndef times(a, b):\n    c = a",
        "def twice(n):\n    return n * TWO\n\nTWO = 1 +",
        "def twice(n):\n    ...\n```\nNow the body:\n```python\ndef twice(n):\n    m =",
        "n + n\n```\nThat is the idea. Next",
        "    m = 2 * n\n",
    ] {
        assert_eq!(
            function_in(&format!("```python\n{code}"), "twice", FinishReason::Length),
            None,
            "{code}"
        );
    }
}

#[test]
fn method_definition_is_preferred_over_later_blocks() {
    let reply = format!("```python\n{METHOD}```\nThe core:\n```python\nreturn 2 * n\n```");
    assert_eq!(
        function_in(&reply, "Solution.twice", FinishReason::Stop).as_deref(),
        Some(METHOD)
    );
}

#[test]
fn mixed_formats_never_yield_blank_program() {
    let shapes = [COMPLETE_REPLIES, CUT_AFTER, CUT_INSIDE].concat();
    let languages = languages();
    let excerpts = vec((select(shapes), 0..40_usize, 0..400_usize), 1..=3);
    let replies = (0..languages.len(), excerpts).prop_map(|(language, excerpts)| {
        let (syntax, sample) = languages[language];
        let mut reply = String::new();
        for (shape, start, length) in excerpts {
            reply.extend(filled(shape, syntax, sample).chars().skip(start).take(length));
        }
        (language, reply)
    });
    fuzz(1_000, &replies, |(language, reply)| {
        let (syntax, _) = languages[language];
        for finish in [FinishReason::Stop, FinishReason::Length] {
            let found = [
                program_in(&reply, syntax, finish, None),
                function_in(&reply, "twice", finish),
            ];
            for code in found.iter().flatten() {
                assert!(code.ends_with('\n') && !code.trim().is_empty(), "{reply:?}");
            }
        }
    });
}
