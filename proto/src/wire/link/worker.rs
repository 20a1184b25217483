//! Wire conversions of a worker's messages.

use crate::language::Language;
use crate::link::{
    CallEnd, CallProgress, CallWanted, CpuLimits, EndpointOffer, Hello, JobResult, OutputVisibility,
    ProbeResult, RunningLease, WorkerMsg,
};
use crate::protocol::PROTOCOL;
use crate::wire::bounds::{CPUS_MAX, LEASES_MAX, TRAITS_MAX};
use crate::wire::fields::{number_of, same_words};
use crate::wire::languages::custom_id;
use crate::wire::{FieldReader, WireError, v1};
use crate::work::Role;

message!(WorkerMsg { msg: oneof } as WorkerMsg => { msg });

oneof! {
    WorkerMsg as worker_msg::Msg, wrapping Hello;
    Inventory(Inventory {
        running: each(LEASES_MAX),
        spooled: each(LEASES_MAX),
        is_leaving,
    }),
    Credit(Credit { role: choice(Role), n: number }),
    Ping(Ping { seq }),
    Started(Started { lease: required }),
    Session(SessionMsg {
        seq: at_least(1),
        job: required,
        lease: required,
        event: required,
    }),
    Result(ResultMsg {
        job: required,
        lease: required,
        result: required,
    }),
    Benched(Benched {
        endpoint: name,
        refusal: required,
    }) => { WorkerMsg::EndpointUnusable { endpoint, refusal } },
    CallWanted(CallWanted {
        lease: required,
        call,
        speaker: choice(Speaker),
        prompt_tokens: number,
        max_tokens,
        context_tokens,
        has_begun,
    }) => {
        WorkerMsg::CallWanted {
            lease,
            wanted: CallWanted { call, speaker, prompt_tokens, max_tokens, context_tokens, has_begun },
        }
    },
    CallEnded(CallEnded {
        call,
        tokens,
        answer_tokens,
        throttled_ms,
        is_broken,
        error: optional(reason),
        has_remedy,
        visibility: optional(choice(OutputVisibility)),
        failed_tries: if_present,
    }) => {
        WorkerMsg::CallEnded {
            call,
            end: CallEnd { tokens, answer_tokens, throttled_ms, is_broken, error, has_remedy, visibility, failed_tries },
        }
    },
    CallsProgressed(CallsProgressed { calls: each(LEASES_MAX) }),
    Probed(Probed { call, result: choice(ProbeResult) }),
    Checked(Checked { lease: required, answer: required }),
    MethodsOffered(MethodsOffered { methods: each(TRAITS_MAX) }),
    Nack(Nack {
        lease: required,
        reason: reason,
        unaccounted: number,
        outage,
        needed_api: known_name,
        edited_file: optional(reason),
        small_context,
    }) => { WorkerMsg::Nack { lease, reason, unaccounted, is_outage: outage, needed_api, edited_file, small_context } },
    Abandoned(Abandoned { lease: required }),
    Dropped(Dropped { lease: required }),
    Goodbye(Goodbye { reason: reason }),
}

impl From<Hello> for v1::Hello {
    fn from(hello: Hello) -> Self {
        let (custom, built_in): (Vec<_>, Vec<_>) = hello
            .session_languages
            .into_iter()
            .partition(|language| matches!(language, Language::Custom(_)));

        Self {
            protocol_min: PROTOCOL,
            protocol_max: PROTOCOL,
            build: hello.build,
            worker: hello.worker.into(),
            name: hello.name,
            slots: hello.slots.into_iter().map(Into::into).collect(),
            languages: hello.languages.into_iter().map(Into::into).collect(),
            allows_method_arguments: hello.allows_method_arguments,
            allows_loopback: hello.allows_loopback,
            libraries: hello.libraries,
            custom_session_languages: custom.into_iter().map(custom_id).collect(),
            session_languages: built_in.into_iter().map(number_of::<_, v1::Language>).collect(),
            isolation: hello.isolation.map(number_of::<_, v1::Isolation>),
            cores: hello.cores.into(),
            boot_id: hello.boot_id,
            cpus: hello.cpu_limits.cpus.into_iter().map(Into::into).collect(),
            cpu_quotas: hello.cpu_limits.quotas.into_iter().map(Into::into).collect(),
            labels: hello.labels.into_iter().map(Into::into).collect(),
            endpoints: hello.endpoints.into_iter().map(Into::into).collect(),
            methods: hello.methods.into_iter().map(Into::into).collect(),
            time_limit_ms: hello.time_limit_ms,
            test_sets: hello.test_sets.into_iter().map(Into::into).collect(),
            process: hello.process.into(),
        }
    }
}

impl TryFrom<v1::Hello> for Hello {
    type Error = WireError;
    fn try_from(hello: v1::Hello) -> Result<Self, WireError> {
        let fields = FieldReader::new("Hello");
        fields.bounded("cpus", hello.cpus.len(), CPUS_MAX, "entries")?;

        let cpus = hello.cpus.iter().map(|cpu| fields.number("cpus", *cpu));

        Ok(Self {
            build: fields.name("build", hello.build)?,
            worker: fields.part("worker", hello.worker)?,
            name: fields.name("name", hello.name)?,
            slots: fields.map("slots", hello.slots, TRAITS_MAX)?,
            languages: fields.each("languages", hello.languages, TRAITS_MAX)?,
            session_languages: fields
                .session_languages(hello.session_languages, &hello.custom_session_languages)?,
            allows_method_arguments: hello.allows_method_arguments,
            allows_loopback: hello.allows_loopback,
            libraries: hello
                .libraries
                .map(|list| fields.text("libraries", list))
                .transpose()?,
            isolation: hello
                .isolation
                .map(|number| fields.choice::<v1::Isolation, _>("isolation", number))
                .transpose()?,
            cores: fields.number("cores", hello.cores)?,
            boot_id: fields.name("boot_id", hello.boot_id)?,
            cpu_limits: CpuLimits {
                cpus: cpus.collect::<Result<_, _>>()?,
                quotas: fields.map("cpu_quotas", hello.cpu_quotas, TRAITS_MAX)?,
            },
            labels: fields.map("labels", hello.labels, TRAITS_MAX)?,
            endpoints: fields.each("endpoints", hello.endpoints, TRAITS_MAX)?,
            methods: fields.each("methods", hello.methods, TRAITS_MAX)?,
            time_limit_ms: hello.time_limit_ms,
            test_sets: fields.digests("test_sets", &hello.test_sets)?,
            process: fields.part("process", hello.process)?,
        })
    }
}

message!(EndpointOffer {
    name: name,
    benched: if_present,
    server,
    command,
    checkpoint,
    has_key,
} as EndpointOffer => { EndpointOffer { name, unusable: benched, server, command, checkpoint, has_key } });

message!(CallProgress {
    call,
    silent_ms,
    chunks_n,
    answer_tokens,
    visibility: choice(OutputVisibility)
});

same_words!(OutputVisibility {
    Unknown,
    Shown,
    Hidden
});
same_words!(ProbeResult { Answered, Unanswered });

message!(CpuQuota { group, cores: number } as (u64, u32) => { (group, cores) });

message!(RoleSlots { role: choice(Role), n: number } as (Role, u32) => { (role, n) });

impl From<(Language, String)> for v1::InstalledLanguage {
    fn from((language, version): (Language, String)) -> Self {
        Self {
            language: number_of::<_, v1::Language>(language),
            custom_language: custom_id(language),
            version,
        }
    }
}

impl TryFrom<v1::InstalledLanguage> for (Language, String) {
    type Error = WireError;
    fn try_from(installed: v1::InstalledLanguage) -> Result<Self, WireError> {
        let fields = FieldReader::new("InstalledLanguage");
        Ok((
            fields.language(installed.language, &installed.custom_language)?,
            fields.name("version", installed.version)?,
        ))
    }
}

message!(Label { key: name, value: name } as (String, String) => { (key, value) });

message!(RunningLease {
    job: required,
    lease: required,
    last_seq,
    running_ms,
});

message!(JobResult { kind: oneof } as JobResult => { kind });

oneof! {
    JobResult as job_result::Kind;
    Evaluated(Evaluated {
        report: required,
        passed: number,
        total: number,
        busy_ms,
        internal_error: optional(reason),
        audit: or_default,
    }),
    Failed(Failed { failure: required, unaccounted: number }),
}
