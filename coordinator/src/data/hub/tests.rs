//! Tests for downloads and the cache, using a mock hub.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use roundhouse_runtime::backoff::Backoff;
use roundhouse_tests::encodings::with_byte_order_marks;
use roundhouse_tests::entries;
use roundhouse_tests::hub::{DownloadFault, HeaderRewrite, MockHub};

use super::*;
use crate::messages::list::MessageList;

const REPOSITORY: &str = "owner/set";
const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";
const LARGE: &str = "data/large.parquet";
const LARGE_NAME: &str = "large.parquet";
const SMALL: &str = "small.jsonl";
/// The output of `git hash-object` for the small file.
const SMALL_ID: &str = "ce013625030ba8dba906f756967f9e9ca394464a";

fn large() -> Vec<u8> {
    (0..200_000u32).map(|i| (i * 7 % 251) as u8).collect()
}

struct HubFixture {
    mock: MockHub,
    hub: Hub,
    home: tempfile::TempDir,
}

impl HubFixture {
    fn new() -> Self {
        let (mock, home) = (MockHub::start(), tempfile::tempdir().unwrap());
        mock.put(REPOSITORY, LARGE, large());
        mock.put(REPOSITORY, SMALL, "hello\n");
        let mut hub = with(&[
            ("HF_HOME", home.path().to_str().unwrap()),
            ("HF_ENDPOINT", &mock.url()),
        ]);
        hub.retries = RetryPolicy {
            fruitless_max: 3,
            tries_max: 10,
            backoff: Backoff {
                first: Duration::from_millis(1),
                longest: Duration::from_millis(5),
            },
            requested_max: Duration::from_millis(5),
            ..RetryPolicy::DEFAULT
        };
        Self { mock, hub, home }
    }

    /// Downloads a source and returns the file contents, or the first line of the error.
    fn read(&self, source: RemoteSource<'_>) -> Result<Vec<Vec<u8>>, String> {
        let contents = self.hub.locate(source).and_then(|files| {
            self.hub.download("the test", files.iter())?;
            remember(&files);
            Ok(files.iter().map(|file| fs::read(file.path()).unwrap()).collect())
        });
        contents.map_err(|error| {
            let text = format!("{error:#}").lines().next().unwrap().to_owned();
            let text = text.replace(
                &format!("{}/datasets/{REPOSITORY}/resolve/{COMMIT}/", self.mock.url()),
                "",
            );
            let text = text.replace(&self.mock.storage_url(), "STORAGE");
            text.replace(self.home.path().to_str().unwrap(), "HOME")
        })
    }

    fn read_at(&self, revision: &str, files: &[&str]) -> Result<Vec<Vec<u8>>, String> {
        let files: Vec<String> = files.iter().map(|file| (*file).to_owned()).collect();
        self.read(RemoteSource::Repository {
            name: REPOSITORY,
            revision,
            files: &files,
        })
    }

    fn read_large(&self) -> Result<(), String> {
        self.read_at(COMMIT, &[LARGE])
            .map(|contents| assert!(contents == [large()]))
    }

    fn path(&self, path: &str) -> PathBuf {
        self.home.path().join("hub/datasets--owner--set").join(path)
    }

    fn blob(&self, ending: &str) -> PathBuf {
        self.path(&format!("blobs/{}{ending}", Digest::compute(&large())))
    }
}

fn with(variables: &[(&str, &str)]) -> Hub {
    Hub::from_variables(|name| Some(variables.iter().find(|(found, _)| *found == name)?.1.to_owned()))
}

fn write(path: &Path, content: &[u8]) {
    cache::create_parent(path).unwrap();
    fs::write(path, content).unwrap();
}

#[test]
fn downloads_are_cached_in_hub_layout() {
    let world = HubFixture::new();
    let contents = Ok(vec![b"hello\n".to_vec(), large()]);
    assert_eq!(world.read_at(COMMIT, &[SMALL, "data/*.parquet"]), contents);
    let link = |name| fs::read_link(world.path(&format!("snapshots/{COMMIT}/{name}"))).unwrap();
    assert_eq!(link(SMALL), Path::new("../../blobs").join(SMALL_ID));
    assert_eq!(
        link(LARGE),
        Path::new("../../../blobs").join(Digest::compute(&large()).to_string())
    );
    assert_eq!(entries(&world.path("blobs")).len(), 2);
    world.mock.take_requests();
    assert_eq!(world.read_at(COMMIT, &[SMALL, "data/*.parquet"]), contents);
    assert_eq!(world.mock.take_requests(), [""; 0]);
}

#[test]
fn copied_cache_without_symlinks_works_offline() {
    let mut world = HubFixture::new();
    world.hub.is_offline = true;
    let offline = format!("`{LARGE}` is not in the cache, and `HF_HUB_OFFLINE` forbids downloading it");
    assert_eq!(world.read_large(), Err(offline.clone()));
    let path = world.path(&format!("snapshots/{COMMIT}/{LARGE}"));
    write(&world.blob(""), &large());
    write(&path, &large());
    assert_eq!(world.read_large(), Ok(()));
    write(&path, &large()[..100]);
    assert_eq!(world.read_large(), Err(offline));
    assert_eq!(world.mock.take_requests(), [""; 0]);
}

#[test]
fn damaged_cached_file_is_downloaded_again() {
    let world = HubFixture::new();
    let contents = world.read_at(COMMIT, &[SMALL, LARGE]).unwrap();
    write(&world.blob(""), &large()[..100]);
    write(&world.path(&format!("blobs/{SMALL_ID}")), b"hallo\n");
    assert_eq!(world.read_at(COMMIT, &[SMALL, LARGE]), Ok(contents));
    assert_eq!(world.mock.take_downloads(), [SMALL, LARGE, SMALL, LARGE]);
}

#[test]
fn interrupted_download_resumes_across_processes() {
    let world = HubFixture::new();
    world.mock.fail([
        DownloadFault::Cut(50_000),
        DownloadFault::Status(429),
        DownloadFault::Cut(70_000),
    ]);
    world.mock.fail([DownloadFault::Status(500); 3]);
    let error = format!("get `{LARGE_NAME}` from `STORAGE`: the server answered 500 Internal Server Error");
    assert_eq!(world.read_large(), Err(error));
    assert!(!world.blob("").exists());
    world.mock.take_downloads();
    assert_eq!(world.read_large(), Ok(()));
    assert_eq!(world.mock.take_downloads(), [format!("{LARGE} from 120000")]);
}

#[test]
fn broken_connection_names_the_host_of_the_redirect() {
    let world = HubFixture::new();
    world.mock.fail([DownloadFault::Cut(0); 3]);

    let error = world.read_large().unwrap_err();

    assert!(
        error.starts_with(&format!("get `{LARGE_NAME}` from `STORAGE`: ")),
        "{error}"
    );
    assert!(!error.contains("signed"), "{error}");
}

#[test]
fn corrupt_partial_download_is_replaced() {
    for (bytes, fault) in [
        (150_000, None),
        (150_000, Some(DownloadFault::RangeIgnored)),
        (300_000, None),
    ] {
        let world = HubFixture::new();
        write(&world.blob(".incomplete"), &vec![1; bytes]);
        world.mock.fail(fault);
        assert_eq!(world.read_large(), Ok(()));
    }
}

#[test]
fn bad_download_fails_without_leaving_files() {
    let checksum = Digest::compute(&large());
    let from_storage = format!("get `{LARGE_NAME}` from `STORAGE`");
    for (fault, error) in [
        (
            DownloadFault::Damaged,
            format!(
                "get `{LARGE}`: the content does not have the checksum {checksum}; the download was deleted"
            ),
        ),
        (
            DownloadFault::Half,
            format!("{from_storage}: expected 200000 bytes, but the server has 100000"),
        ),
        (
            DownloadFault::Status(404),
            format!("{from_storage}: the server answered 404 Not Found"),
        ),
    ] {
        let world = HubFixture::new();
        world.mock.fail([fault]);
        assert_eq!(world.read_large(), Err(error));
        assert_eq!(entries(&world.path("blobs")), [""; 0]);
        assert_eq!(world.mock.take_downloads(), [LARGE]);
    }
}

#[test]
fn wrong_commit_or_missing_file_is_an_error() {
    let world = HubFixture::new();
    let error = "no file of the repository `owner/set` matches `*.arrow`";
    assert_eq!(world.read_at(COMMIT, &["*.arrow"]), Err(error.to_owned()));
    world.mock.ignore_revisions();
    for file in [LARGE, "data/*"] {
        let error = world.read_at(COMMIT, &[file]).unwrap_err();
        assert!(error.contains("the answer is about another commit"), "{error}");
    }
}

#[test]
fn branch_is_resolved_online_or_else_from_cache() {
    let mut world = HubFixture::new();
    assert_eq!(world.read_at("main", &[SMALL]), Ok(vec![b"hello\n".to_vec()]));
    world.mock.put(REPOSITORY, SMALL, "new\n");
    let new = Ok(vec![b"new\n".to_vec()]);
    assert_eq!(world.read_at("main", &[SMALL]), new);
    world.hub.endpoint.push_str("/gone");
    assert_eq!(world.read_at("main", &[SMALL]), new);
}

#[test]
fn failed_branch_update_keeps_older_copy() {
    let mut world = HubFixture::new();
    let old = world.read_at("main", &[SMALL]).unwrap();
    world.mock.put(REPOSITORY, SMALL, "new\n");
    world.mock.fail([DownloadFault::Damaged]);
    world.read_at("main", &[SMALL]).unwrap_err();
    world.hub.is_offline = true;
    assert_eq!(world.read_at("main", &[SMALL]), Ok(old));
}

#[test]
fn file_without_checksum_is_verified_online_once() {
    let mut world = HubFixture::new();
    let path = world.path(&format!("snapshots/{COMMIT}/{LARGE}"));
    write(&path, &large());
    for (is_offline, requests) in [(true, 0), (false, 1), (false, 0)] {
        world.hub.is_offline = is_offline;
        assert_eq!(world.read_large(), Ok(()));
        assert_eq!(world.mock.take_requests().len(), requests);
    }
    world.hub.is_offline = true;
    write(&path, b"damaged");
    world.read_large().unwrap_err();
}

#[test]
fn mirrors_with_different_headers_are_supported() {
    /// The output of `sha1sum` for the small file.
    const SHA1: &str = "f572d396fae9206628714fb2ce00f72e94f2258f";
    let mirrors: [(&str, bool, HeaderRewrite); 4] = [
        (LARGE, true, |headers| {
            headers.retain(|(name, _)| *name != "x-linked-size");
        }),
        (SMALL, true, |headers| {
            headers.retain(|(name, _)| *name != "content-length");
        }),
        (SMALL, true, |headers| {
            headers.insert(0, ("etag", SHA1.to_owned()));
        }),
        (SMALL, false, |headers| {
            headers.insert(0, ("etag", "5".repeat(32)));
        }),
    ];
    for (name, has_blob, rewrite) in mirrors {
        let world = HubFixture::new();
        world.mock.rewrite(rewrite);
        let contents = world.read_at(COMMIT, &[name]).unwrap();
        assert_eq!(world.path("blobs").exists(), has_blob);
        world.mock.take_requests();
        world.read_at(COMMIT, &[name]).unwrap();
        assert_eq!(world.mock.take_requests(), [""; 0]);
        write(&world.path(&format!("snapshots/{COMMIT}/{name}")), b"hallo\n");
        assert_eq!(world.read_at(COMMIT, &[name]), Ok(contents));
    }
}

#[test]
fn default_variant_is_chosen_once_and_prefers_cache() {
    let world = HubFixture::new();
    let parse =
        || crate::spec::benchmark::BenchmarkChoice::parse("humaneval+", &mut MessageList::default()).unwrap();
    let earlier = parse();
    assert_eq!(earlier.variant(&world.hub).unwrap().0, "hub");
    let sha256 = "272720b90ac375502c8ed23cd791c2a93dfb22a911641a494da74a426c09f101";
    let path = format!("roundhouse/downloads/{sha256}/HumanEvalPlus.jsonl.gz");
    write(&world.hub.assets.join(path), b"");
    assert_eq!(parse().variant(&world.hub).unwrap().0, "v0.1.10");
    assert_eq!(earlier.variant(&world.hub).unwrap().0, "hub");
}

#[test]
fn offline_default_is_the_cached_variant() {
    let home = tempfile::tempdir().unwrap();
    let hub = with(&[
        ("HF_HOME", home.path().to_str().unwrap()),
        ("HF_HUB_OFFLINE", "1"),
    ]);
    let parse =
        || crate::spec::benchmark::BenchmarkChoice::parse("humaneval+", &mut MessageList::default()).unwrap();
    assert_eq!(parse().variant(&hub).unwrap().0, "v0.1.10");
    let source = parse().benchmark.download.clone().unwrap();
    let repository = RepositoryCache::new(&hub.cache, &source.repository);
    write(&repository.path(&source.revision, "test.jsonl"), b"");
    assert_eq!(parse().variant(&hub).unwrap().0, "hub");
}

#[test]
fn snapshot_without_file_list_is_judged_by_its_names() {
    let (first, second) = ("a/test-00000-of-00002.json", "a/test-00001-of-00002.json");
    let coverage = |pattern: &str, names: &[&str]| {
        let cache = tempfile::tempdir().unwrap();
        let repository = RepositoryCache::new(cache.path(), REPOSITORY);
        for name in names {
            write(&repository.path(COMMIT, name), b"");
        }
        Some(repository.known(COMMIT, &[pattern.to_owned()])?.coverage)
    };
    assert!(coverage("a/test-*.json", &[first, second]) == Some(Coverage::AllShards));
    assert!(coverage("b/test-*.json", &[first, second]).is_none());
    for pattern in ["a/*.json", "*/test-*.json", "a/test*.json"] {
        assert!(
            coverage(pattern, &[first, second]) == Some(Coverage::Unknown),
            "{pattern}"
        );
    }
    assert!(coverage("a/test-*.json", &["a/test-1.json"]) == Some(Coverage::Unknown));
    for names in [&[first][..], &[second], &[first, "b/test-00001-of-00002.json"]] {
        assert!(
            matches!(coverage("*/*.json", names), Some(Coverage::Partial(_))),
            "{names:?}"
        );
    }
}

#[test]
fn snapshot_without_file_list_is_completed_online() {
    let world = HubFixture::new();
    world.mock.put(REPOSITORY, "other.jsonl", "more\n");
    world.read_at(COMMIT, &[SMALL]).unwrap();
    assert_eq!(world.read_at(COMMIT, &["*.jsonl"]).unwrap().len(), 2);
}

#[test]
fn plain_mirror_gets_the_token_once_it_refuses() {
    let mut world = HubFixture::new();
    // This address counts as another host, but leads to loopback.
    world.hub.endpoint = world.mock.url().replace("127.0.0.1", "0.0.0.0");
    world.hub.token = Some("secret".to_owned());

    assert_eq!(world.read_at(COMMIT, &[SMALL]), Ok(vec![b"hello\n".to_vec()]));
    let requests = world.mock.take_requests();
    assert!(!requests[0].ends_with(" token"), "{requests:?}");

    world.mock.require_token("secret");
    assert_eq!(world.read_large(), Ok(()));
    let head = format!("HEAD /datasets/{REPOSITORY}/resolve/{COMMIT}/{LARGE}");
    assert_eq!(world.mock.take_requests()[..2], [head.clone(), head + " token"]);
}

#[test]
fn token_is_sent_only_to_hub() {
    let mut world = HubFixture::new();
    world.mock.require_token("secret");
    assert_eq!(
        world.read_large(),
        Err(format!("get `{LARGE}`: the server answered 401 Unauthorized"))
    );
    world.hub.token = Some("secret".to_owned());
    world.mock.take_requests();
    assert_eq!(world.read_large(), Ok(()));
    let url = world.mock.url_elsewhere(REPOSITORY, SMALL);
    let source = RemoteSource::Url {
        url: &url,
        sha256: Digest::compute(b"hello\n"),
        bytes: 6,
    };
    for _ in 0..2 {
        assert_eq!(world.read(source), Ok(vec![b"hello\n".to_vec()]));
    }
    let file = format!("{REPOSITORY}/resolve/{COMMIT}/{LARGE}");
    assert_eq!(
        world.mock.take_requests(),
        [
            format!("HEAD /datasets/{file} token"),
            format!("GET /datasets/{file} token"),
            format!("GET /stored/{file}"),
            format!("GET /signed/{file}"),
            format!("GET /signed/{REPOSITORY}/resolve/main/{SMALL}"),
        ]
    );
}

#[test]
fn concurrent_readers_share_one_download() {
    let world = HubFixture::new();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| assert_eq!(world.read_large(), Ok(())));
        }
    });
    assert_eq!(world.mock.take_downloads(), [LARGE]);
}

#[test]
fn waiting_on_a_stalled_download_times_out() {
    let mut world = HubFixture::new();
    world.hub.retries.stalled_max = Duration::ZERO;
    let lock = format!(
        "hub/.locks/datasets--owner--set/{}.lock",
        Digest::compute(&large())
    );
    write(&world.home.path().join(&lock), b"");
    let other = fs::File::open(world.home.path().join(&lock)).unwrap();
    other.lock().unwrap();
    let error = format!("another process holds `HOME/{lock}`, and its download makes no progress");
    assert_eq!(world.read_large(), Err(error));
}

#[test]
fn insufficient_space_prevents_download() {
    let world = HubFixture::new();
    let url = world.mock.url_elsewhere(REPOSITORY, SMALL);
    let source = RemoteSource::Url {
        url: &url,
        sha256: Digest::compute(b""),
        bytes: u64::MAX,
    };
    let error = world.read(source).unwrap_err();
    assert!(error.ends_with("are free in `HOME/assets`"), "{error}");
    assert_eq!(world.mock.take_requests(), [""; 0]);
}

#[test]
fn token_file_may_have_a_byte_order_mark() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in with_byte_order_marks("stored\r\n") {
        std::fs::write(file.path(), bytes).unwrap();
        let hub = with(&[("HF_TOKEN_PATH", file.path().to_str().unwrap())]);
        assert_eq!(hub.token.as_deref(), Some("stored"));
    }
}

#[test]
fn environment_is_interpreted_as_in_python_client() {
    let cache = |variables: &[(&str, &str)]| with(&[variables, &[("HOME", "/u")]].concat()).cache;
    assert_eq!(cache(&[]), Path::new("/u/.cache/huggingface/hub"));
    assert_eq!(
        cache(&[("XDG_CACHE_HOME", "/x")]),
        Path::new("/x/huggingface/hub")
    );
    assert_eq!(
        cache(&[("XDG_CACHE_HOME", "/x"), ("HF_HOME", "~/h")]),
        Path::new("/u/h/hub")
    );
    assert_eq!(
        cache(&[("HF_HOME", "/h"), ("HF_HUB_CACHE", "/c")]),
        Path::new("/c")
    );

    let home = tempfile::tempdir().unwrap();
    write(&home.path().join("token"), b"stored\n");
    let hub = |name, value| with(&[("HF_HOME", home.path().to_str().unwrap()), (name, value)]);
    assert_eq!(hub("HF_TOKEN", "").token.as_deref(), Some("stored"));
    assert_eq!(hub("HF_TOKEN", "given").token.as_deref(), Some("given"));
    assert_eq!(hub("HF_HUB_DISABLE_IMPLICIT_TOKEN", "1").token, None);
    assert_eq!(
        ["True", "0"].map(|value| hub("HF_HUB_OFFLINE", value).is_offline),
        [true, false]
    );
    assert!(!hub("HF_ENDPOINT", "https://huggingface.co/").is_mirror());
    for text in [
        "huggingface.co",
        "ftp://x",
        "https://a:b@x",
        "https://x/?token=1",
        "",
    ] {
        assert!(endpoint(text).is_err(), "{text}");
    }
}
