//! The rules for comparing a program's output with the expected one. The worker implements them.

use std::fmt;
use std::str::FromStr;

use crate::digest::Digest;
use crate::language::Language;
use crate::package::PackageKind;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A rule for comparing a program's output with the expected one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Comparator {
    /// The CodeContests rule. Compares whitespace-separated tokens, ignoring ASCII case. Numbers match within an
    /// absolute tolerance of 1e-5, except that two integers must be equal.
    CodeContests,
    /// Compares whitespace-separated tokens byte for byte.
    Tokens,
    /// Compares lines, ignoring trailing whitespace and trailing empty lines.
    Lines,
    /// Compares the output byte for byte.
    Exact,
    /// Compares whitespace-separated tokens. Numbers match if they differ by at most `abs`, or by at most `rel` times
    /// the expected number.
    Float {
        /// The absolute tolerance.
        abs: f64,
        /// The tolerance relative to the expected number.
        rel: f64,
    },
    /// Like `Lines`, but ignores the order of the lines.
    UnorderedLines,
    /// The LiveCodeBench rule. Compares trimmed lines, which must be equal either as text or as numbers.
    LiveCodeBench,
    /// The SandboxFusion rule. Only a worker's judging service uses it. The parser does not accept its name, so a run
    /// cannot select it.
    SandboxFusion,
    /// Compares whitespace-separated tokens. Case counts, except in answers such as yes and no, and so do leading zeros.
    Strict {
        /// Whether the problem's answers are real numbers, which match within an absolute tolerance of 1e-5. The judge
        /// also sets this if a test expects such a number.
        has_fractions: bool,
    },
    /// Accepts any output. Only a worker's judging service uses it.
    Any,
    /// A Python checker decides the verdict from the input, the output and the expected output.
    Checker {
        /// Digest of the checker's source.
        program: Digest,
    },
    /// A C++ checker decides the verdict from the input, the output and the expected output, and uses testlib's exit
    /// statuses.
    Testlib {
        /// Digest of the checker's source.
        program: Digest,
    },
    /// A Python interactor communicates with the judged program and decides the verdict, as a checker would.
    Interactor {
        /// Digest of the interactor's source.
        program: Digest,
    },
    /// Like `Interactor`, but written in C++ and using testlib's exit statuses.
    TestlibInteractor {
        /// Digest of the interactor's source.
        program: Digest,
    },
    /// An interactor communicates with the judged program, and then a checker reads the file that the interactor wrote.
    ///
    CheckedInteractor {
        /// Digest of the combined interactor and checker sources. [`crate::checker::parts`] splits them.
        program: Digest,
        /// Whether either program is written in C++.
        has_cpp: bool,
    },
    /// The rules of a contest package decide the verdicts and the points.
    Package {
        /// Digest of the encoded [`crate::package::PackageRules`].
        rules: Digest,
        /// Whether the package's validator or grader needs the compiler for C++.
        has_cpp: bool,
        /// Whether its validator is an interactor.
        is_interactive: bool,
        /// What else the rules need.
        kind: PackageKind,
    },
}

impl Comparator {
    /// The comparator that is called `strict`.
    pub const STRICT: Self = Self::Strict { has_fractions: false };

    /// Returns the digest of the checker's or interactor's source, or of a package's rules.
    pub fn checker(self) -> Option<Digest> {
        match self {
            Self::Checker { program }
            | Self::Testlib { program }
            | Self::Interactor { program }
            | Self::TestlibInteractor { program }
            | Self::CheckedInteractor { program, .. }
            | Self::Package { rules: program, .. } => Some(program),
            Self::CodeContests
            | Self::Tokens
            | Self::Lines
            | Self::Exact
            | Self::SandboxFusion
            | Self::Strict { .. }
            | Self::Any
            | Self::Float { .. }
            | Self::UnorderedLines
            | Self::LiveCodeBench => None,
        }
    }

    /// Returns the language that a worker needs in order to run this comparator, or `None` if Python is enough.
    pub fn language(self) -> Option<Language> {
        let has_cpp = matches!(
            self,
            Self::Testlib { .. }
                | Self::TestlibInteractor { .. }
                | Self::CheckedInteractor { has_cpp: true, .. }
                | Self::Package { has_cpp: true, .. }
        );
        has_cpp.then_some(Language::Cpp)
    }

    /// Whether this rule of a benchmark accepts outputs that are wrong, such as a number in another spelling.
    pub fn is_lenient(self) -> bool {
        matches!(self, Self::CodeContests | Self::LiveCodeBench)
    }

    /// Whether the judged program communicates with an interactor.
    pub fn is_interactive(self) -> bool {
        matches!(
            self,
            Self::Interactor { .. }
                | Self::TestlibInteractor { .. }
                | Self::Package {
                    is_interactive: true,
                    ..
                }
        ) || self.is_checked_interactor()
    }

    /// Whether these are the rules of a contest package.
    pub fn is_package(self) -> bool {
        matches!(self, Self::Package { .. })
    }

    /// Whether a package adds its code to the program, which can then read that code and forge its verdict.
    pub fn is_linked(self) -> bool {
        matches!(self, Self::Package { kind, .. } if kind == PackageKind::Linked)
    }

    /// Returns the comparator for cases that a method wrote, if a program cannot run without its package's code.
    pub fn for_written_cases(mut self) -> Option<Self> {
        if let Self::Package { is_interactive, .. } = &mut self {
            *is_interactive = false;
        }
        self.is_linked().then_some(self)
    }

    /// Whether a checker runs after the interactor.
    pub fn is_checked_interactor(self) -> bool {
        matches!(self, Self::CheckedInteractor { .. })
    }
}

/// The error for an unknown comparator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "no comparator is called `{0}`: expected `code-contests`, `strict`, `tokens`, `lines`, `exact`, \
     `float`, `float:abs=1e-6,rel=1e-6`, `unordered-lines`, `livecodebench`, `checker:FILE` or `interactor:FILE`"
)]
pub struct UnknownComparator(pub String);

impl fmt::Display for Comparator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CodeContests => f.write_str("code-contests"),
            Self::Tokens => f.write_str("tokens"),
            Self::Lines => f.write_str("lines"),
            Self::Exact => f.write_str("exact"),
            Self::SandboxFusion => f.write_str("sandbox-fusion"),
            Self::Strict { has_fractions: false } => f.write_str("strict"),
            Self::Strict { has_fractions: true } => f.write_str("strict-float"),
            Self::Any => f.write_str("any"),
            Self::Float { abs, rel } => write!(f, "float:abs={abs:e},rel={rel:e}"),
            Self::UnorderedLines => f.write_str("unordered-lines"),
            Self::LiveCodeBench => f.write_str("livecodebench"),
            Self::Checker { program } => write!(f, "checker:{program}"),
            Self::Testlib { program } => write!(f, "testlib:{program}"),
            Self::Interactor { program } => write!(f, "interactor:{program}"),
            Self::TestlibInteractor { program } => write!(f, "testlib-interactor:{program}"),
            Self::CheckedInteractor { program, has_cpp } => {
                if *has_cpp {
                    write!(f, "testlib-checked-interactor:{program}")
                } else {
                    write!(f, "checked-interactor:{program}")
                }
            }
            Self::Package {
                rules,
                has_cpp,
                is_interactive,
                kind,
            } => {
                let language = if *has_cpp { "cpp-" } else { "" };
                let interaction = if *is_interactive { "interactive-" } else { "" };
                let kind = match kind {
                    PackageKind::Plain => "",
                    PackageKind::Extended => "extended-",
                    PackageKind::Linked => "linked-",
                };
                write!(f, "{language}{interaction}{kind}package:{rules}")
            }
        }
    }
}

impl FromStr for Comparator {
    type Err = UnknownComparator;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let unknown = || UnknownComparator(text.to_owned());
        let (name, options) = text.split_once(':').unwrap_or((text, ""));

        if name == "float" {
            return parse_float_options(options).ok_or_else(unknown);
        }
        if let Ok(program) = options.parse() {
            return parse_program_kind(name, program).ok_or_else(unknown);
        }

        match text {
            "code-contests" => Ok(Self::CodeContests),
            "strict" => Ok(Self::STRICT),
            "tokens" => Ok(Self::Tokens),
            "lines" => Ok(Self::Lines),
            "exact" => Ok(Self::Exact),
            "unordered-lines" => Ok(Self::UnorderedLines),
            "livecodebench" => Ok(Self::LiveCodeBench),
            _ => Err(unknown()),
        }
    }
}

/// Parses the tolerances of `float`, such as `abs=1e-6,rel=1e-6`.
fn parse_float_options(options: &str) -> Option<Comparator> {
    let mut abs = 1e-6;
    let mut rel = 1e-6;

    for option in options.split(',').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=')?;
        let value: f64 = value.parse().ok()?;
        if !value.is_finite() || value < 0.0 {
            return None;
        }
        match key {
            "abs" => abs = value,
            "rel" => rel = value,
            _ => return None,
        }
    }

    Some(Comparator::Float { abs, rel })
}

/// Parses the name that precedes the digest of a checker, an interactor or a package's rules.
fn parse_program_kind(name: &str, program: Digest) -> Option<Comparator> {
    match name {
        "checker" => Some(Comparator::Checker { program }),
        "testlib" => Some(Comparator::Testlib { program }),
        "interactor" => Some(Comparator::Interactor { program }),
        "testlib-interactor" => Some(Comparator::TestlibInteractor { program }),
        "checked-interactor" | "testlib-checked-interactor" => Some(Comparator::CheckedInteractor {
            program,
            has_cpp: name.starts_with("testlib"),
        }),
        _ => parse_package(name, program),
    }
}

fn parse_package(name: &str, rules: Digest) -> Option<Comparator> {
    let after_language = name.strip_prefix("cpp-");
    let rest = after_language.unwrap_or(name);
    let after_interaction = rest.strip_prefix("interactive-");

    let kind = match after_interaction.unwrap_or(rest) {
        "package" => PackageKind::Plain,
        "extended-package" => PackageKind::Extended,
        "linked-package" => PackageKind::Linked,
        _ => return None,
    };
    Some(Comparator::Package {
        rules,
        has_cpp: after_language.is_some(),
        is_interactive: after_interaction.is_some(),
        kind,
    })
}

impl Serialize for Comparator {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Comparator {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparators_round_trip_through_text() {
        let float = Comparator::Float { abs: 1e-9, rel: 0.0 };
        for comparator in [
            Comparator::CodeContests,
            Comparator::STRICT,
            Comparator::Tokens,
            Comparator::Lines,
            Comparator::Exact,
            Comparator::UnorderedLines,
            Comparator::LiveCodeBench,
            Comparator::Checker {
                program: Digest::compute(b""),
            },
            Comparator::Testlib {
                program: Digest::compute(b""),
            },
            Comparator::Interactor {
                program: Digest::compute(b""),
            },
            Comparator::TestlibInteractor {
                program: Digest::compute(b""),
            },
            Comparator::CheckedInteractor {
                program: Digest::compute(b""),
                has_cpp: false,
            },
            Comparator::CheckedInteractor {
                program: Digest::compute(b""),
                has_cpp: true,
            },
            float,
        ] {
            assert_eq!(comparator.to_string().parse(), Ok(comparator));
        }
        assert_eq!("float".parse(), Ok(Comparator::Float { abs: 1e-6, rel: 1e-6 }));
    }

    #[test]
    fn unknown_comparator_error_includes_input() {
        for text in [
            "",
            "token",
            "float:abs=-1",
            "float:abs=nan",
            "float:eps=1",
            "tokens:abs=1",
        ] {
            assert_eq!(
                text.parse::<Comparator>(),
                Err(UnknownComparator(text.to_owned()))
            );
        }
    }
}
