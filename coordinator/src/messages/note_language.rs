//! The language of the notes that precede a run. The state belongs to the process, like standard error.
//!
//! The notes are in English until a command begins a run. So previews and the commands that inspect data, whose results
//! are in English, have no Chinese notes.

use parking_lot::Mutex;
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::sentences::Texts;

static LANGUAGE: Mutex<ReportLanguage> = Mutex::new(ReportLanguage::En);

/// Switches to the language of a run.
pub(crate) fn set(lang: ReportLanguage) {
    *LANGUAGE.lock() = lang;
}

/// Returns the messages of the current language.
pub(crate) fn texts() -> &'static Texts {
    Texts::for_language(*LANGUAGE.lock())
}
