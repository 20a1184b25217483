//! Finds the classes in a Java program. The classes may have arbitrary names.

use std::collections::HashMap;

use roundhouse_proto::language::{Language, Lexer, is_word, tokens};

/// Maximum nesting depth for types. Deeper types are ignored, which bounds the length of class names.
const NESTING_MAX: usize = 4;
/// The keywords that declare a type.
const TYPES: [&str; 4] = ["class", "interface", "enum", "record"];
/// The class name that most online judges require.
const DEFAULT_CLASS: &str = "Main";

/// A type that a program declares.
#[derive(Debug, Default)]
struct JavaClass<'a> {
    /// The class file's name, such as `Outer$Inner`.
    name: String,
    /// Number of braces that enclose the type's members.
    depth: usize,
    is_public: bool,
    /// The superclass's simple name.
    parent: Option<&'a str>,
    main: Option<MainMethod>,
    /// The token index of the type's last `main` method.
    main_at: Option<usize>,
}

/// The kind of a `main` method. Variants are ordered from the least to the most likely entry point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MainMethod {
    /// Any other signature, which only newer Java releases can use as an entry point.
    Other,
    /// `public static void main(String[])`.
    Classic,
}

/// Returns the required source file name (the public class's name) and the fully qualified name of the class with the
/// `main` method. Both default to `Main` if the source has no class.
pub(crate) fn file_and_main_class(source: &str) -> [String; 2] {
    let code = without_text(source);
    let words: Vec<&str> = tokens(&code, is_part_of_name).map(|(word, _)| word).collect();
    let classes = classes(&words);
    let by_name: HashMap<&str, &JavaClass<'_>> = classes.iter().map(|class| (&*class.name, class)).collect();

    // Iterate in reverse, so that the first candidate wins a tie.
    let ranked = classes.iter().rev().filter_map(|class| {
        let inherited = || by_name.get(class.parent?)?.main;
        let is_top_level = class.depth == 1;
        let rank = (
            class.main.or_else(inherited)?,
            is_top_level,
            class.is_public,
            class.name == DEFAULT_CLASS,
        );
        Some((rank, class))
    });
    let main = ranked.max_by_key(|(rank, _)| *rank).map(|(_, class)| class);

    names(&words, &classes, main)
}

/// Like `file_and_main_class`, but for a source file that holds both a program and its test. The last `main` method
/// belongs to the test.
pub(super) fn file_and_test_class(source: &str) -> [String; 2] {
    let code = without_text(source);
    let words: Vec<&str> = tokens(&code, is_part_of_name).map(|(word, _)| word).collect();
    let classes = classes(&words);

    let test_class = classes.iter().max_by_key(|class| class.main_at);
    names(&words, &classes, test_class)
}

fn names(words: &[&str], classes: &[JavaClass<'_>], main: Option<&JavaClass<'_>>) -> [String; 2] {
    let public = classes.iter().find(|class| class.depth == 1 && class.is_public);
    let main = main.or(public).map_or(DEFAULT_CLASS, |class| &class.name);
    let package = match words.split_first() {
        Some((&"package", rest)) => rest.iter().take_while(|word| **word != ";").copied().collect(),
        Some(_) | None => String::new(),
    };

    let dot = if package.is_empty() { "" } else { "." };
    let file = public.map_or(main, |class| &class.name);
    [file.to_owned(), format!("{package}{dot}{main}")]
}

/// Returns the top-level types and their member types, in source order.
fn classes<'a>(words: &[&'a str]) -> Vec<JavaClass<'a>> {
    let mut classes: Vec<JavaClass<'a>> = Vec::new();
    // Indices of the classes that enclose the current token.
    let mut open: Vec<usize> = Vec::new();
    let mut depth = 0_usize;
    let mut parentheses = 0_usize;
    let mut statement_start = 0;

    for (at, word) in words.iter().enumerate() {
        match *word {
            "(" => parentheses += 1,
            ")" => parentheses = parentheses.saturating_sub(1),
            // Ignore braces inside parentheses, because they belong to annotations, lambdas or array literals.
            _ if parentheses > 0 => {}
            "{" => {
                let head = &words[statement_start..at];
                let outer = open.last().copied();
                let is_member = depth == open.len() && depth < NESTING_MAX;
                depth += 1;
                statement_start = at + 1;
                if !is_member {
                    continue;
                }

                if let Some(mut class) = declared(head) {
                    if let Some(outer) = outer {
                        class.name = format!("{}${}", classes[outer].name, class.name);
                    }
                    open.push(classes.len());
                    classes.push(JavaClass { depth, ..class });
                } else if let Some(outer) = outer
                    && let Some(method) = main_method(head)
                {
                    let class = &mut classes[outer];
                    class.main = class.main.max(Some(method));
                    class.main_at = Some(at);
                }
            }
            "}" => {
                depth = depth.saturating_sub(1);
                open.truncate(depth);
                statement_start = at + 1;
            }
            ";" => statement_start = at + 1,
            _ => {}
        }
    }

    classes
}

/// Parses the tokens before an opening brace as a type declaration.
fn declared<'a>(head: &[&'a str]) -> Option<JavaClass<'a>> {
    // Require a name after the keyword, which rules out `Foo.class` and `record(…)`.
    let is_declaration = |pair: &[&str]| TYPES.contains(&pair[0]) && pair[1].starts_with(is_part_of_name);
    let keyword_at = head.windows(2).position(is_declaration)?;
    let (modifiers, rest) = head.split_at(keyword_at);
    let extends_clause = rest.windows(2).rfind(|pair| pair[0] == "extends");

    Some(JavaClass {
        name: rest[1].to_owned(),
        is_public: modifiers.contains(&"public"),
        parent: extends_clause.map(|pair| pair[1]),
        ..JavaClass::default()
    })
}

/// Parses the tokens before an opening brace as a `main` method declaration.
fn main_method(head: &[&str]) -> Option<MainMethod> {
    let signature_at = head.windows(3).position(|words| words == ["void", "main", "("])?;
    let (modifiers, rest) = head.split_at(signature_at);
    let parameters = rest.split(|word| *word == ")").next()?;

    let is_classic =
        modifiers.contains(&"static") && parameters.contains(&"String") && !parameters.contains(&",");
    Some(if is_classic {
        MainMethod::Classic
    } else {
        MainMethod::Other
    })
}

fn is_part_of_name(c: char) -> bool {
    is_word(c) || c == '$'
}

/// Replaces comments and string literals with spaces.
fn without_text(source: &str) -> String {
    // In Java, a carriage return ends a line even if no newline follows it.
    Lexer::new(Language::Java.definition()).mask(&source.replace('\r', "\n"), |_| Some(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_named_after_public_or_main_class() {
        for (source, expected) in [
            (
                "public class Main { public static void main(String[] a) {} }",
                "Main",
            ),
            (
                "import java.util.*;\npublic final class Solution{\n}\nclass Other{void main(){}}",
                "Solution",
            ),
            (
                "class Node { int x; }\nclass B { static void main(String[] a) {} }",
                "B",
            ),
            (
                "// public class Wrong {\nclass A { String s = \"} class X {\"; char c = '\"'; void main() {} }",
                "A",
            ),
            (
                "/* class */ class A { class Inner { void main() {} } void main() {} }",
                "A",
            ),
            ("", "Main"),
        ] {
            assert_eq!(file_and_main_class(source)[0], expected, "{source}");
        }
    }

    #[test]
    fn main_class_is_found_among_decoys() {
        // `M` stands for a standard `public static void main` method.
        for (source, expected) in [
            ("public class A { static class In { M } }", ["A", "A$In"]),
            ("public class A { static class In { M } M }", ["A", "A"]),
            ("class Test { M } class Main { M }", ["Main", "Main"]),
            ("class Main { M } public class A { M }", ["A", "A"]),
            ("public class A { void main() {} } class B { M }", ["A", "B"]),
            ("class A { static void main(int n) {} } class B { M }", ["B", "B"]),
            ("class Base { M } public class A extends Base {}", ["A", "A"]),
            (
                "public @X({\"a\"}) @Y(Z.class) final strictfp class A<T> { M }",
                ["A", "A"],
            ),
            ("import a.record.B; interface I { M }", ["I", "I"]),
            ("public enum E { X { void f() {} }, Y(() -> {}); M }", ["E", "E"]),
            ("record P(int x) {} public record R(int y) { M }", ["R", "R"]),
            (
                "class A { void record(int x) {} void f() { class L { M } } } class B { M }",
                ["B", "B"],
            ),
            (
                "class A { String s = \"\"\"\n\" { \\\"\"\" \"\"\"; } class B { M }",
                ["B", "B"],
            ),
            ("// public class X {\rclass A { M }", ["A", "A"]),
            ("/*/ public class X { */ class A { M }", ["A", "A"]),
        ] {
            let source = source.replace("M }", "static public void main(final String... a) {} }");
            assert_eq!(file_and_main_class(&source), expected, "{source}");
        }
    }

    #[test]
    fn non_public_main_class_keeps_its_package() {
        let source =
            "// x;\npackage a.b;\npublic class Tree {}\nclass Run { static void main(String[] a) {} }";
        assert_eq!(file_and_main_class(source), ["Tree", "a.b.Run"]);
    }
}
