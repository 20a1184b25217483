//! Wire conversions of languages.

use super::bounds::TRAITS_MAX;
use super::{FieldReader, WireError, v1};
use crate::language::{CustomLanguage, Language};

impl From<Language> for v1::Language {
    fn from(language: Language) -> Self {
        match language {
            Language::Python3 => Self::Python3,
            Language::Cpp => Self::Cpp,
            Language::C => Self::C,
            Language::Rust => Self::Rust,
            Language::Java => Self::Java,
            Language::JavaScript => Self::JavaScript,
            Language::Go => Self::Go,
            Language::Pypy3 => Self::Pypy3,
            Language::Custom(_) => Self::Custom,
        }
    }
}

/// Returns the value for a message's `custom_language` field. The value is empty if the language has a wire number.
pub(super) fn custom_id(language: Language) -> String {
    match language {
        Language::Custom(custom) => custom.id().to_owned(),
        _ => String::new(),
    }
}

impl FieldReader {
    /// Reads a language from the `language` and `custom_language` fields.
    pub(super) fn language(self, number: i32, custom: &str) -> Result<Language, WireError> {
        if number == i32::from(v1::Language::Custom) {
            return self.custom_language("custom_language", custom);
        }
        built_in(number).ok_or_else(|| self.refuse("language", "the number of a language", number))
    }

    fn custom_language(self, field: &str, id: &str) -> Result<Language, WireError> {
        let language = CustomLanguage::parse(id).map(Language::Custom);
        language.ok_or_else(|| {
            self.refuse(
                field,
                "a name and an extension, such as `perl.pl`",
                "another text",
            )
        })
    }

    /// Reads the languages in which a worker can generate programs.
    pub(super) fn session_languages(
        self,
        numbers: Vec<i32>,
        custom: &[String],
    ) -> Result<Vec<Language>, WireError> {
        self.bounded("session_languages", numbers.len(), TRAITS_MAX, "entries")?;
        self.bounded("custom_session_languages", custom.len(), TRAITS_MAX, "entries")?;

        let mut languages = Vec::new();
        for number in numbers {
            let language = built_in(number);
            languages.push(
                language
                    .ok_or_else(|| self.refuse("session_languages", "the number of a language", number))?,
            );
        }
        for id in custom {
            languages.push(self.custom_language("custom_session_languages", id)?);
        }
        Ok(languages)
    }
}

fn built_in(number: i32) -> Option<Language> {
    Language::NUMBERED
        .into_iter()
        .find(|language| i32::from(v1::Language::from(*language)) == number)
}
