//! What an experiment has read under a variant's name, which its later runs read too.

use roundhouse_core::run::DataSet;
use roundhouse_proto::Digest;

/// The user's own files, which a stored run has read as a variant. Release 0.7 read all files of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VariantData {
    /// The variant's name.
    pub variant: String,
    /// The digest of the files.
    pub sha256: Digest,
}

impl VariantData {
    /// Returns `None` unless the run has read one path of the user's under a variant's name.
    pub fn from_data_set(data_set: &DataSet) -> Option<Self> {
        let rules = &data_set.benchmark;
        if rules.has_own_files || !data_set.paths.is_empty() {
            return None;
        }

        let in_name = || Some(rules.name.as_ref()?.rsplit_once(':')?.1.to_owned());
        Some(Self {
            variant: rules.rules_of_variant.clone().or_else(in_name)?,
            sha256: data_set.sha256,
        })
    }
}
