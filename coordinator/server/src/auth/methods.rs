//! The roles that may call each gRPC method. Unlisted methods cannot be called.

use roundhouse_core::OwnerKind;
use roundhouse_runtime::access::CredentialRole;
use strum::Display;

use super::CredentialEntry;

/// The roles that may call a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
#[strum(serialize_all = "snake_case")]
pub(super) enum AllowedCallers {
    /// Workers only, because no other role may receive jobs.
    Workers,
    /// Clients and admins, for requests that cannot affect other clients' runs.
    #[strum(serialize = "clients and admins")]
    Clients,
    /// Every role.
    Everybody,
    /// Admins and personal credentials, for requests that stop or delete one run. The method itself checks that the
    /// run belongs to the personal credential.
    #[strum(serialize = "admins and the personal credential that owns the run")]
    Owners,
    /// Admins only, for requests that affect everyone's runs.
    Admins,
}

impl AllowedCallers {
    pub(super) fn include(self, credential: &CredentialEntry) -> bool {
        let role = credential.role;
        match self {
            Self::Workers => role == CredentialRole::Worker,
            Self::Clients => matches!(role, CredentialRole::Client | CredentialRole::Admin),
            Self::Everybody => true,
            Self::Owners => matches!(credential.owner().kind, OwnerKind::Admin | OwnerKind::Personal),
            Self::Admins => role == CredentialRole::Admin,
        }
    }
}

/// All gRPC methods, keyed by request path.
const METHODS: [(&str, AllowedCallers); 29] = [
    ("/roundhouse.v1.Link/Link", AllowedCallers::Workers),
    ("/roundhouse.v1.Blobs/Stat", AllowedCallers::Everybody),
    ("/roundhouse.v1.Blobs/Read", AllowedCallers::Everybody),
    ("/roundhouse.v1.Blobs/Write", AllowedCallers::Everybody),
    ("/roundhouse.v1.Blobs/WriteAll", AllowedCallers::Everybody),
    ("/roundhouse.v1.ControlPlane/Submit", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/ResolveRun", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/ListRuns", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/GetRun", AllowedCallers::Clients),
    (
        "/roundhouse.v1.ControlPlane/GetRunDetails",
        AllowedCallers::Clients,
    ),
    ("/roundhouse.v1.ControlPlane/WatchRun", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/Retry", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/ListWorkers", AllowedCallers::Clients),
    (
        "/roundhouse.v1.ControlPlane/CheckWorkers",
        AllowedCallers::Clients,
    ),
    ("/roundhouse.v1.ControlPlane/InspectRun", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/NoteRepeat", AllowedCallers::Clients),
    (
        "/roundhouse.v1.ControlPlane/SubmitComparison",
        AllowedCallers::Clients,
    ),
    (
        "/roundhouse.v1.ControlPlane/GetComparison",
        AllowedCallers::Clients,
    ),
    ("/roundhouse.v1.ControlPlane/Health", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/Fetch", AllowedCallers::Clients),
    (
        "/roundhouse.v1.ControlPlane/ListProblems",
        AllowedCallers::Clients,
    ),
    ("/roundhouse.v1.ControlPlane/Explain", AllowedCallers::Clients),
    ("/roundhouse.v1.ControlPlane/Cancel", AllowedCallers::Owners),
    ("/roundhouse.v1.ControlPlane/Pause", AllowedCallers::Owners),
    ("/roundhouse.v1.ControlPlane/Resume", AllowedCallers::Owners),
    ("/roundhouse.v1.ControlPlane/SetPriority", AllowedCallers::Admins),
    ("/roundhouse.v1.ControlPlane/Drain", AllowedCallers::Admins),
    ("/roundhouse.v1.ControlPlane/RemoveWorker", AllowedCallers::Admins),
    ("/roundhouse.v1.ControlPlane/DeleteRun", AllowedCallers::Owners),
];

/// Returns the roles that may call the method at `path`, or `None` if the method does not exist.
pub(super) fn callers(path: &str) -> Option<AllowedCallers> {
    let (_, callers) = METHODS.iter().find(|(method, _)| *method == path)?;
    Some(*callers)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// Parses the method paths from the schema files.
    fn of_the_schema() -> BTreeSet<String> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/schema/roundhouse/v1");
        let mut methods = BTreeSet::new();
        for file in std::fs::read_dir(dir).unwrap() {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            let mut service = "";
            for line in text.lines() {
                let mut words = line
                    .split(|c: char| c.is_whitespace() || c == '(')
                    .filter(|word| !word.is_empty());
                match (words.next(), words.next()) {
                    (Some("service"), Some(name)) => service = name,
                    (Some("rpc"), Some(name)) => {
                        methods.insert(format!("/roundhouse.v1.{service}/{name}"));
                    }
                    _ => {}
                }
            }
        }
        methods
    }

    #[test]
    fn every_schema_method_is_listed() {
        let listed: BTreeSet<String> = METHODS.iter().map(|(method, _)| (*method).to_owned()).collect();
        assert!(listed.contains("/roundhouse.v1.Link/Link"));
        assert_eq!(listed, of_the_schema());
        assert_eq!(listed.len(), METHODS.len(), "a method is listed twice");
    }

    #[test]
    fn roles_are_limited_to_their_methods() {
        let methods_of = |role: CredentialRole, personal: bool| -> Vec<&str> {
            let credential = CredentialEntry {
                name: "a".to_owned(),
                role,
                personal,
                digest: roundhouse_proto::Digest::compute(b"a"),
                created: jiff::Timestamp::UNIX_EPOCH,
                expires: None,
            };
            let of = METHODS.iter().filter(|(_, callers)| callers.include(&credential));
            of.filter_map(|(method, _)| method.rsplit('/').next()).collect()
        };
        let may = |role| methods_of(role, false);
        assert_eq!(
            methods_of(CredentialRole::Worker, true),
            may(CredentialRole::Worker)
        );
        assert_eq!(
            may(CredentialRole::Worker),
            ["Link", "Stat", "Read", "Write", "WriteAll"]
        );
        let clients = may(CredentialRole::Client);
        assert!(clients.contains(&"Submit") && !clients.contains(&"Link") && !clients.contains(&"Cancel"));
        let mut personal = methods_of(CredentialRole::Client, true);
        personal.retain(|method| !clients.contains(method));
        assert_eq!(personal, ["Cancel", "Pause", "Resume", "DeleteRun"]);
        let admins = may(CredentialRole::Admin);
        assert!(admins.contains(&"Cancel") && clients.iter().all(|method| admins.contains(method)));
        assert!(!admins.contains(&"Link"), "only workers receive jobs");
        assert_eq!(callers("/roundhouse.v1.ControlPlane/Nothing"), None);
    }
}
