//! Separates what a run asks of a contest package from what only judges it: hidden tests, and derived time limits.

use roundhouse_dataset::UnpackedProblem;
use roundhouse_dataset::judging::ProblemRule;
use roundhouse_proto::package::PackageRules;
use roundhouse_proto::run::{AskedRules, PackageQuestion};
use roundhouse_proto::{Digest, Language};

/// Returns what a new run asks of a problem, if that is a package.
pub(super) fn question_of(
    unpacked: &UnpackedProblem,
    rule: &ProblemRule,
    language: Language,
) -> Option<Box<PackageQuestion>> {
    let package = unpacked.package.as_ref()?;
    let digest = match &rule.text {
        Some(blob) if rule.comparator.is_package() => digest_for_samples(blob),
        Some(_) | None => None,
    };

    let own = AskedRules {
        time_limit_ms: package.stated_time_limit_ms,
        digest,
    };
    Some(Box::new(PackageQuestion {
        own,
        kept: None,
        wording: None,
        has_driver: unpacked.has_driver(language),
    }))
}

/// Returns the digest of those rules in `blob` that judge the samples.
pub(crate) fn digest_for_samples(blob: &[u8]) -> Option<Digest> {
    let rules = PackageRules::from_bytes(blob).ok()?;
    Some(rules.digest_for_samples())
}
