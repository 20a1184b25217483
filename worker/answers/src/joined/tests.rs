//! Tests for turning each kind of answer into a program that shares one source file with its tests.

use roundhouse_tests::fuzz::{fuzz, texts};

use super::*;

const CPP: &str = "#include<vector>\nusing namespace std;\nlong half(long n) { return n / 2; }\n// Adds {.\nlong add(long a) {\n";
const JAVA: &str =
    "import java.util.*;\nclass Problem {\n    // Adds.\n    public static long add(long a) {\n";

fn task(statement: &str, language: Language, open_braces: u8) -> JoinedTask<'_> {
    JoinedTask::new(statement, language, open_braces, ExtractionVersion::CURRENT)
}

/// Returns the adapted program, collapsed onto one line, and the imports that were added.
fn fitted(statement: &str, language: Language, open_braces: u8, answer: &str) -> (String, Vec<String>) {
    let PatchedProgram { program, added } = task(statement, language, open_braces).fit(answer);
    (Vec::from_iter(program.split_whitespace()).join(" "), added)
}

#[test]
fn complete_file_loses_main_and_gains_helpers() {
    let answer =
        "#include <vector>\nlong add(long a)\n{\n    return '}' + a;\n}\nint main() {\n    add(1);\n}\n";
    let program = "#include <vector> using namespace std; long half(long n) { return n / 2; } long add(long a) { return '}' + a;";
    let added = vec!["using namespace std;".to_owned()];
    assert_eq!(
        fitted(CPP, Language::Cpp, 1, answer),
        (program.to_owned(), added.clone())
    );
    assert_eq!(
        fitted(CPP, Language::Cpp, 0, answer),
        (format!("{program} }}"), added)
    );
}

#[test]
fn function_named_like_one_of_std_stays_unambiguous() {
    let answer = "using namespace std;\nlong search(long a) {\n    return a;\n}\n";
    let (program, _) = fitted("long search(long a) {\n", Language::Cpp, 1, answer);
    assert!(
        program.ends_with("return a; #define search ::search"),
        "{program}"
    );
}

#[test]
fn exports_and_model_written_tests_are_removed() {
    let function = "function add(a) { return a; }";
    for (answer, program) in [
        (format!("export {function}\n"), function),
        (
            format!("{function}\nfunction test() {{ add(1); }}\ntest();\n"),
            function,
        ),
        (
            "export const add = (a) => a;\n".to_owned(),
            "const add = (a) => a;",
        ),
    ] {
        assert_eq!(
            fitted("function add(a){\n", Language::JavaScript, 0, &answer).0,
            program
        );
    }
    let helped = "function add(a) { return testOne(a); }\nfunction testOne(a) { return a; }";
    assert_eq!(
        fitted("function add(a){\n", Language::JavaScript, 0, helped).0,
        helped.replace('\n', " ")
    );
    let function = "func add(a int) int { return a }";
    let answer = format!("{function}\nfunc TestAdd(t *testing.T) {{ add(1) }}\n");
    assert_eq!(
        fitted("func add(a int) int {\n", Language::Go, 0, &answer).0,
        function
    );
}

#[test]
fn body_or_method_is_appended_to_problem_statement() {
    let program =
        "import java.util.*; class Problem { // Adds. public static long add(long a) { return add(a);";
    for answer in [
        "return add(a);\n",
        "        return add(a);\n    }\n}\n",
        "public static long add(long a) {\n    return add(a);\n}\n",
        "public static long add(long a) {\n    return add(a);\n}\npublic static void main(String[] a) {}\n",
    ] {
        assert_eq!(
            fitted(JAVA, Language::Java, 2, answer),
            (program.to_owned(), vec![]),
            "{answer}"
        );
        assert_eq!(
            fitted(JAVA, Language::Java, 0, answer).0,
            format!("{program} }} }}"),
            "{answer}"
        );
    }
    let with_import = fitted(JAVA, Language::Java, 2, "import a.B;\nreturn B.c;\n").0;
    assert!(
        with_import.starts_with("import java.util.*; import a.B; class Problem {"),
        "{with_import}"
    );
}

#[test]
fn braces_in_types_do_not_start_the_body() {
    for head in [
        "func add(a []interface{}) interface{} {",
        "function add(): {[key: string]: number} {",
    ] {
        assert_eq!(
            fitted(head, Language::Go, 0, "return a\n").0,
            format!("{head} return a }}")
        );
    }
}

#[test]
fn enclosing_class_is_moved_to_the_end() {
    let answer = "class Problem {\n  static long add(long a) {\n    return a;\n  }\n}\nclass Pair {\n}\n\
                  public class Main {\n  public static void main(String[] a) {\n  }\n}\n";
    let program = "import java.util.*; class Pair { } class Problem { static long add(long a) { return a;";
    assert_eq!(fitted(JAVA, Language::Java, 2, answer).0, program);
}

#[test]
fn imports_are_never_duplicated() {
    let go = "package add_test\n\nimport (\n    \"testing\"\n    \"fmt\"\n)\n\nfunc add(a int) int {\n";
    let answer = "package main\nimport \"fmt\"\nfunc add(a int) int {\n    return a\n}\n";
    assert_eq!(fitted(go, Language::Go, 0, answer).1, ["import \"testing\""]);
    let rust = "use std::{cmp::max, collections::HashMap};\nuse std::fmt;\nfn add(a: i32) -> i32 {\n";
    let answer = "use std::cmp::max;\nfn add(a: i32) -> i32 { a }\n#[cfg(test)]\nmod tests {\n}\n";
    let program = "use std::cmp::max; mod statement_imports { pub use std::{cmp::max, collections::HashMap}; \
                   pub use std::fmt; } use statement_imports::*; fn add(a: i32) -> i32 { a }";
    assert_eq!(fitted(rust, Language::Rust, 0, answer).0, program);
}

#[test]
fn instructions_and_unused_imports_are_excluded() {
    let statement =
        "Write `add {`.\n\nIt adds.\n\n```go\nimport (\n    \"math\"\n)\nfunc add(a int) int {\n```\n";
    let function = "func add(a int) int { return a }";
    let answer = format!("import \"fmt\"\n{function}\nfunc main() {{ fmt.Println(add(1)) }}\n");
    assert_eq!(fitted(statement, Language::Go, 0, &answer).0, function);
    assert_eq!(
        fitted(statement, Language::Go, 0, "return math.MaxInt\n").0,
        "import ( \"math\" ) func add(a int) int { return math.MaxInt }"
    );
}

#[test]
fn repeated_tests_are_removed_from_repaired_program() {
    let program = "const add = (a) => {\n  return a\n}\n";
    let statement = format!("{program}const testAdd = () => {{\n  console.assert(add(1))\n}}\ntestAdd()\n");
    let script = task(&statement, Language::JavaScript, 0);
    assert_eq!(script.function(), Some("add"));
    assert_eq!(script.fit(&statement).program, program);
    let program = "int add(int a) {\n  return a;\n}\n";
    let statement = format!("{program}bool same(int a) {{\n}}\nint main() {{\n  assert(same(add(1)));\n}}\n");
    assert_eq!(
        task(&statement, Language::Cpp, 0).fit(&statement).program,
        program
    );
}

#[test]
fn members_after_the_function_are_kept_unless_the_session_is_older() {
    let class =
        "class Problem {\n  static long add(long a) {\n    return a + ONE;\n  }\n  static long ONE = 1;\n}\n";
    let beginning = "import java.util.*; class Problem { static long add(long a) { return a + ONE;";
    let program = format!("{beginning} }} static long ONE = 1; static {{");
    assert_eq!(fitted(JAVA, Language::Java, 2, class).0, program);
    let older = JoinedTask::new(JAVA, Language::Java, 2, ExtractionVersion::SECOND).fit(class);
    assert_eq!(
        Vec::from_iter(older.program.split_whitespace()).join(" "),
        beginning
    );
}

#[test]
fn function_is_found_without_braces_or_a_line_of_its_own() {
    let statement = "class Problem {\n    public static long Add(long a) {\n";
    for answer in [
        "class Problem {\n    public static long Add(long a) => a;\n}\n",
        "public static long Add(long a) =>\n    a;\n",
        "class Problem { public static long Add(long a) { return a; } }",
    ] {
        let csharp = Language::from_tag("cs").unwrap_or(Language::Java);
        let program = "class Problem { public static long Add(long a) { return a;";
        assert_eq!(fitted(statement, csharp, 2, answer).0, program, "{answer}");
    }
    let statement = "const half = (a) => {\n  return a / 2\n}\nconst add = (a) => {\n";
    for (answer, program) in [
        (
            "let add = (a) => a;\n",
            "let add = (a) => a; const half = (a) => { return a / 2 }",
        ),
        (
            "const half = (a) => a;\nvar add = half;\n",
            "const half = (a) => a; var add = half;",
        ),
    ] {
        assert_eq!(fitted(statement, Language::JavaScript, 0, answer).0, program);
    }
}

#[test]
fn body_may_have_a_variable_named_like_the_function() {
    for (tag, head, body) in [
        ("php", "<?php\nfunction add($a) {", "$add = f($a);\nreturn $add;"),
        ("js", "function add(a) {", "let add = a;\nreturn add;"),
        ("cpp", "long add(long a) {", "long add(a);\nreturn add;"),
        ("rs", "fn add(a: i32) -> i32 {", "    let add = a;\n    add"),
        ("sh", "add() {", "add=$1\necho $add"),
    ] {
        let language = Language::from_tag(tag).unwrap_or(Language::Python3);
        let program = Vec::from_iter(format!("{head} {body} }}").split_whitespace()).join(" ");
        assert_eq!(fitted(&format!("{head}\n"), language, 0, body).0, program);
    }
}

#[test]
fn random_files_are_fitted_in_every_language() {
    const PARTS: [&str; 24] = [
        "{",
        "}",
        "\n",
        "\n",
        "\n",
        "(",
        ")",
        ";",
        "é",
        "\"",
        "'",
        " ",
        "=>",
        "=",
        "import ",
        " from ",
        "export ",
        "namespace A",
        "private ",
        "add",
        "Main",
        "test",
        "function ",
        "# ",
    ];
    let languages = ["cpp", "cs", "go", "java", "js", "php", "rs", "sh"]
        .into_iter()
        .filter_map(Language::from_tag);
    fuzz(300, &(texts(&PARTS, 20), texts(&PARTS, 20)), |(before, after)| {
        let answer = format!("{before}\nfunction add(a) {{\n}}\n{after}");
        for language in languages.clone() {
            for (statement, open_braces) in [(JAVA, 2), ("function add(a) {\n", 1)] {
                let program = task(statement, language, open_braces).fit(&answer).program;
                assert!(
                    program.len() <= 8 * (statement.len() + answer.len()),
                    "{answer:?}"
                );
            }
        }
    });
}

#[test]
fn random_answers_yield_programs_of_bounded_size() {
    const PARTS: [&str; 16] = [
        "{",
        "}",
        "\n",
        "\n",
        "(",
        ")",
        ";",
        "é",
        "\"",
        "//",
        "long add",
        "int main()",
        "class A",
        "import ",
        "@",
        " ",
    ];
    fuzz(
        1_000,
        &(texts(&PARTS, 23), texts(&PARTS, 23)),
        |(statement, answer)| {
            for statement in [JAVA, &statement] {
                let program = task(statement, Language::Java, 2).fit(&answer).program;
                assert!(
                    program.len() <= 4 * (statement.len() + answer.len()) + 8,
                    "{answer:?}"
                );
            }
        },
    );
}
