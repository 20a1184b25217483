//! Length limits for strings and lists on the wire. The receiver rejects anything longer.

/// The maximum size of an inline payload, in bytes. This limit can exceed the one for stored records, because the
/// receiver moves a long value to a blob before storing it.
pub const WIRE_INLINE_MAX: usize = 64 << 10;
/// The maximum length of a name, version or label, in bytes.
pub const NAME_MAX_BYTES: usize = 256;
/// The maximum length of informational text, in bytes. The sender truncates longer text.
pub const REASON_MAX_BYTES: usize = 4 << 10;
/// The maximum length of a statement, program or clipped output, in bytes.
pub const TEXT_MAX_BYTES: usize = 8 << 20;
/// The maximum number of cases in a test set, and of results in a report.
pub const CASES_MAX: usize = 100_000;
/// The maximum number of entries in each list that a worker advertises: roles, languages, labels and endpoints.
pub const TRAITS_MAX: usize = 64;
/// The maximum number of CPUs that a worker lists.
pub const CPUS_MAX: usize = 4_096;
/// The maximum length of each lease list that a worker reports: running leases, and leases with queued results.
pub const LEASES_MAX: usize = 65_536;
/// The maximum number of jobs in one message.
pub const GRANTS_MAX: usize = 1_024;
/// The maximum number of earlier events that are sent with a resumed session.
pub const EVENTS_MAX: usize = 4_096;
/// The maximum number of earlier test reports that are sent with a resumed session.
pub const REPORTS_MAX: usize = 1_024;
/// The maximum number of added code snippets, and of notes, in a session's result.
pub const NOTES_MAX: usize = 1_024;
/// The maximum number of model overrides for individual roles (analyst, coder or tester).
pub const SPEAKERS_MAX: usize = 16;
/// The maximum number of calls in a recorded session.
pub const CALLS_MAX: usize = 4_096;
/// The maximum number of templates in a prompt set.
pub const TEMPLATES_MAX: usize = 64;
/// The maximum size of one chunk of a blob or file, in bytes.
pub const CHUNK_MAX_BYTES: usize = 256 << 10;
/// The maximum number of digests in one blob request.
pub const DIGESTS_MAX: usize = 1_024;
/// The maximum number of digests with which a client describes its copy of a run directory.
pub const HELD_DIGESTS_MAX: usize = 25_000;
/// The maximum sampling temperature. Model servers enforce far lower limits.
pub const TEMPERATURE_MAX: f64 = 100.0;
/// The maximum number of stop sequences per run, and per problem.
pub const STOPS_MAX: usize = 64;
/// The maximum length of a stop sequence, in bytes.
pub const STOP_MAX_BYTES: usize = 256;
/// The maximum size of a model call's request parameters, in bytes. The sender omits parameters that are larger.
pub const PARAMETERS_MAX_BYTES: usize = 2 << 10;
