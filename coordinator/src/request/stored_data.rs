//! How an experiment has read the user's files. Its later runs read them in the same way.

use roundhouse_core::run::DataSet;
use roundhouse_proto::Digest;

/// The user's own files, as a stored run has read them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredData {
    /// What the run took them for.
    pub read_as: ReadAs,
    /// The digest of the files.
    pub sha256: Digest,
}

/// What a run has taken the user's files for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadAs {
    /// The variant of this name. Release 0.7 read all files of a directory.
    Variant(String),
    /// The benchmark with this title, which was recognised from the rows. Release 0.10 took MBPP-ET for MBPP.
    Recognised(String),
}

impl StoredData {
    /// Returns `None` if the run has named a benchmark, unless it has read one path of the user's as a variant.
    pub fn from_data_set(data_set: &DataSet) -> Option<Self> {
        let rules = &data_set.benchmark;
        let read_as = match &rules.name {
            None => ReadAs::Recognised(data_set.name.clone()),
            Some(_) if rules.has_own_files || !data_set.paths.is_empty() => return None,
            Some(name) => {
                let in_name = || Some(name.rsplit_once(':')?.1.to_owned());
                ReadAs::Variant(rules.rules_of_variant.clone().or_else(in_name)?)
            }
        };

        Some(Self {
            read_as,
            sha256: data_set.sha256,
        })
    }
}
