//! Selects the code of an answer whose functions a contest package's driver calls.
//!
//! The driver has the entry point. So a snippet that looks like a whole program is only an example of usage, unless the
//! reply has nothing else.

use std::collections::BTreeMap;

use roundhouse_proto::{ExtractionVersion, FinishReason, Language};

use super::syntax::ExtractionSyntax;
use super::{finished_parts, groups_of, script, statements, with_newline};

/// Returns the last snippet that has definitions and no entry point, with its helpers. If the reply was truncated, only
/// closed blocks are considered.
pub(crate) fn code(
    reply: &str,
    language: Language,
    version: ExtractionVersion,
    finish: FinishReason,
) -> Option<String> {
    let syntax = ExtractionSyntax::for_joined(language.definition(), version);
    let parts = finished_parts(reply, syntax, finish);

    let groups = groups_of(&parts, syntax, None);
    let has_definitions = |code: &str| !definitions(code, syntax).is_empty();
    let group = groups
        .iter()
        .find(|group| group.iter().any(|code| has_definitions(code)))?;

    let is_answer = |code: &str| {
        let has_entry_point = syntax.needs_entry_point() && syntax.has_effect(code);
        has_definitions(code) && !has_entry_point
    };
    let code = script::best_by(group, syntax, is_answer).filter(|code| is_answer(code))?;

    // A corrected answer may have a `main` that does no harm, such as one under `#ifdef LOCAL`.
    let mut later = group.iter().rev().take_while(|other| *other != code);
    let correction = later.find(|other| !is_answer(other) && rewrites(other, code, syntax));
    let code = correction.map_or(code, String::as_str);

    Some(with_newline(&script::with_others(code, &groups, syntax)))
}

/// Returns the masked text of each function and type by its name, except for those that only run or test others.
fn definitions(code: &str, syntax: ExtractionSyntax) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for statement in statements::split(code, syntax) {
        if let Some(name) = statement.name(syntax)
            && statement.is_definition(syntax)
            && !matches!(name, "main" | "test")
            && !name.starts_with("test_")
        {
            found.insert(name.to_owned(), statement.masked());
        }
    }
    found
}

fn rewrites(later: &str, earlier: &str, syntax: ExtractionSyntax) -> bool {
    let earlier = definitions(earlier, syntax);
    let later = definitions(later, syntax);
    later
        .iter()
        .any(|(name, text)| earlier.get(name).is_some_and(|before| before != text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(reply: &str, language: Language, finish: FinishReason) -> Option<String> {
        super::code(reply, language, ExtractionVersion::CURRENT, finish)
    }

    const CPP: &str = "#include \"twice.h\"\nint twice(int n) {\n    return 2 * n;\n}\n";
    const CPP_MAIN: &str = "int main() {\n    return twice(0);\n}\n";

    fn reply(language: Language, blocks: &[&str]) -> String {
        let tag = language.definition().tag();
        blocks
            .iter()
            .map(|block| format!("Here it is.\n\n```{tag}\n{block}```\n\n"))
            .collect()
    }

    #[test]
    fn example_of_usage_is_not_the_answer() {
        for (language, answer, example) in [
            (Language::Cpp, CPP, CPP_MAIN),
            (
                Language::Python3,
                "def twice(n):\n    return 2 * n\n",
                "def main():\n    print(twice(1))\nmain()\n",
            ),
            (Language::Cpp, CPP, "int twice(int n);\n"),
            (
                Language::Python3,
                "def twice(n):\n    return 2 * n\n",
                "print(twice(int(input())))\n",
            ),
            (
                Language::Rust,
                "pub fn twice(n: i32) -> i32 {\n    2 * n\n}\n",
                "fn main() {\n    twice(1);\n}\n",
            ),
            (
                Language::Go,
                "package main\n\nfunc twice(n int) int {\n    return 2 * n\n}\n",
                "func main() {\n    twice(1)\n}\n",
            ),
            (
                Language::Java,
                "public class Twice {\n    static int of(int n) { return 2 * n; }\n}\n",
                "class Main {\n    public static void main(String[] a) { Twice.of(1); }\n}\n",
            ),
        ] {
            for blocks in [[answer, example], [example, answer]] {
                let found = code(&reply(language, &blocks), language, FinishReason::Stop);
                assert_eq!(found.as_deref(), Some(answer), "{blocks:?}");
            }
        }
    }

    #[test]
    fn later_snippet_with_main_counts_only_if_it_corrects_the_answer() {
        let draft = CPP.replace("2 *", "3 *");
        let with_main = format!("{CPP}#ifdef LOCAL\n{CPP_MAIN}#endif\n");

        for (first, expected) in [(draft.as_str(), with_main.as_str()), (CPP, CPP)] {
            let reply = reply(Language::Cpp, &[first, &with_main]);
            assert_eq!(
                code(&reply, Language::Cpp, FinishReason::Stop).as_deref(),
                Some(expected)
            );
        }
    }

    #[test]
    fn truncated_reply_keeps_only_closed_blocks() {
        let closed = reply(Language::Cpp, &[CPP]);
        let open = "```cpp\nint twice(int n) {\n    int";

        let found = |reply: &str| code(reply, Language::Cpp, FinishReason::Length);
        assert_eq!(found(&format!("{closed}{open}")).as_deref(), Some(CPP));
        assert_eq!(found(open), None);
    }

    #[test]
    fn whole_program_is_left_to_the_usual_rules() {
        let whole = reply(Language::Cpp, &[&[CPP, CPP_MAIN].concat()]);
        assert_eq!(code(&whole, Language::Cpp, FinishReason::Stop), None);
    }
}
