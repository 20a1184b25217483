//! Applies the language that a user has chosen, and tells a user who has chosen none how to get English.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_core::run::ReportLanguage;

use super::messages::note;
use crate::messages::note_language;

/// Whether [`offer_english`] has yet to print its line.
static OWES_OFFER: AtomicBool = AtomicBool::new(false);

/// Applies the language from the flag, the variable or the experiment file, before a command's first note.
pub fn apply(chosen: Option<ReportLanguage>) {
    note_language::set(chosen.unwrap_or_default());

    let needs_offer = chosen.is_none() && io::stderr().is_terminal() && !is_locale_chinese(std::env::var_os);
    OWES_OFFER.store(needs_offer, Ordering::Relaxed);
}

/// Says once how to get English, if a console in `lang` may be unreadable to the user.
pub(super) fn offer_english(lang: ReportLanguage) {
    if lang != ReportLanguage::En && OWES_OFFER.swap(false, Ordering::Relaxed) {
        note!("for English, add `--lang en` or set `ROUNDHOUSE_LANG=en`");
    }
}

/// Reads the locale of messages. The first variable that is set decides, in the order of GNU gettext.
fn is_locale_chinese(variable: impl Fn(&'static str) -> Option<OsString>) -> bool {
    let mut values = ["LANGUAGE", "LC_ALL", "LC_MESSAGES", "LANG"]
        .into_iter()
        .filter_map(variable);
    let locale = values.find(|value| !value.is_empty());
    locale.is_some_and(|locale| locale.as_encoded_bytes().starts_with(b"zh"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_locale_variable_decides() {
        let is_chinese = |set: &[(&str, &str)]| {
            is_locale_chinese(|name| {
                let (_, value) = set.iter().find(|(known, _)| *known == name)?;
                Some(value.into())
            })
        };

        assert!(is_chinese(&[("LANG", "zh_CN.UTF-8"), ("LC_ALL", "")]));
        assert!(is_chinese(&[("LANG", "en_US.UTF-8"), ("LANGUAGE", "zh_TW:en")]));
        assert!(!is_chinese(&[("LANG", "zh_CN.UTF-8"), ("LC_ALL", "C")]));
        assert!(!is_chinese(&[]));
    }
}
