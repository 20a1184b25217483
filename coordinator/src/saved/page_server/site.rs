//! Handles requests: finds the runs that a URL refers to, and renders their pages.

use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_LANGUAGE, CONTENT_TYPE, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use roundhouse_core::run::ReportLanguage;
use tokio::sync::Semaphore;
use url::form_urlencoded;

use super::catalogue::{self, RunGroup, directory_named, in_progress, owner_of};
use super::visitors::cookie;
use crate::client::live::{LivePoller, LiveRun, LiveStatus};
use crate::client::live_tables;
use crate::saved::runs::library::RunLibrary;
use crate::saved::runs::{RunPath, problem_files};
use roundhouse_results::files::run_dir::ProblemReader;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::output::pages::index::Entry;
use roundhouse_results::output::pages::progress::LiveProgress;
use roundhouse_results::output::pages::runs::ListedRun;
use roundhouse_results::output::pages::{self, PageContext, RunPlace, SCRIPT, STYLE, comparison, problem};
use roundhouse_results::sentences::Texts;

/// The maximum number of pages rendered concurrently. Further requests wait.
const CONCURRENT_RENDERS_MAX: usize = 4;
/// How many of the newest runs to load before the first request.
const PRELOADED: usize = 4;
/// The cookie that stores the user's chosen language.
const LANGUAGE_COOKIE: &str = "roundhouse_lang";

/// The data sources for the pages.
pub(super) struct SiteData {
    library: RunLibrary,
    pub(super) live: LivePoller,
    render_permits: Semaphore,
}

/// The page that a URL path selects.
#[derive(Clone, Copy, Debug)]
enum PageRoute {
    First,
    Scores,
    Run,
    Problem,
    Compare,
    Workers,
    Missing,
}

/// A rendered page, or `None` if the URL refers to something that does not exist.
type RenderResult = anyhow::Result<Option<String>>;

impl SiteData {
    pub(super) fn new(library: RunLibrary, live: LivePoller) -> Self {
        Self {
            library,
            live,
            render_permits: Semaphore::new(CONCURRENT_RENDERS_MAX),
        }
    }

    /// Reads the newest runs in the background.
    pub(super) fn preload(self: &Arc<Self>) {
        let site = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            for run in site.library.list().iter().take(PRELOADED) {
                // Ignore errors here, because the run's page shows them.
                let _ = site.library.run(run);
            }
        });
    }

    /// Returns the live progress of the runs.
    async fn progress(self: &Arc<Self>) -> Arc<LiveStatus> {
        let site = Arc::clone(self);
        let dirs = tokio::task::spawn_blocking(move || site.library.with_state()).await;
        self.live.runs(&dirs.unwrap_or_default()).await
    }

    fn make(&self, page: PageRoute, frame: &PageContext, reported: &LiveStatus) -> RenderResult {
        let live = &reported.runs;
        let groups = || catalogue::groups(&self.library, live);
        match page {
            PageRoute::First => self.first_page(frame, groups()).map(Some),
            PageRoute::Scores => self.selection(frame, groups()),
            PageRoute::Run => self.run(frame, &groups(), live),
            PageRoute::Problem => self.problem(frame, &groups(), live),
            PageRoute::Compare => self.compare(frame, groups()),
            PageRoute::Workers => {
                let words = &Texts::for_language(frame.lang).pages;
                let workers = reported.workers.as_deref();
                let table = workers.map(|workers| live_tables::workers(words, workers));
                Ok(Some(pages::workers::page(frame, table.as_ref())?))
            }
            PageRoute::Missing => Ok(None),
        }
    }

    /// Lists the experiments and the single runs. If there is nothing but one experiment, shows that instead.
    fn first_page(&self, frame: &PageContext, groups: Vec<RunGroup>) -> anyhow::Result<String> {
        if let [only] = &*groups
            && only.experiment.is_some()
        {
            return self.scores(frame, only.experiment.as_deref(), &only.runs, &only.dirs);
        }

        let mut entries = Vec::new();
        for group in groups {
            match group.experiment {
                Some(key) => entries.push(Entry::Experiment {
                    key,
                    runs: group.runs,
                    scores: self.library.scores(&group.dirs),
                }),
                None => entries.extend(group.runs.into_iter().map(Box::new).map(Entry::Run)),
            }
        }
        Ok(pages::index::page(frame, &entries)?)
    }

    /// Shows the runs that the parameters `experiment` and `run` select, or all runs if there are none. Returns `None` if
    /// one of those does not exist.
    fn selection(&self, frame: &PageContext, groups: Vec<RunGroup>) -> RenderResult {
        let experiments = frame.values_of("experiment");
        let keys = frame.values_of("run");
        let selects_all = experiments.is_empty() && keys.is_empty();

        let has_experiment = |key: &&str| {
            groups
                .iter()
                .any(|group| group.experiment.as_deref() == Some(key))
        };
        let has_run = |key: &&str| groups.iter().any(|group| group.has_run(key));
        if !experiments.iter().all(has_experiment) || !keys.iter().all(has_run) {
            return Ok(None);
        }

        let mut runs = Vec::new();
        let mut dirs = Vec::new();
        for group in groups {
            let is_whole = selects_all || group.experiment.is_some_and(|key| experiments.contains(&&*key));
            let is_selected = |key: &str| is_whole || keys.contains(&key);
            runs.extend(group.runs.into_iter().filter(|run| is_selected(&run.key)));
            dirs.extend(group.dirs.into_iter().filter(|dir| is_selected(&dir.key)));
        }

        let experiment = match (&*experiments, &*keys) {
            ([only], []) => Some(*only),
            _ => None,
        };
        self.scores(frame, experiment, &runs, &dirs).map(Some)
    }

    fn scores(
        &self,
        frame: &PageContext,
        experiment: Option<&str>,
        runs: &[ListedRun],
        dirs: &[RunPath],
    ) -> anyhow::Result<String> {
        let scores = self.library.scores(dirs);
        let newest = self.library.newest_comparison(&scores, dirs).unwrap_or_default();
        Ok(pages::runs::page(
            frame,
            experiment,
            runs,
            &scores,
            Option::as_ref(&newest),
        )?)
    }

    /// Adds the experiment of the page's runs, if they all have the same one, and the first run's label in it.
    fn with_place(&self, frame: &PageContext, groups: &[RunGroup]) -> PageContext {
        let keys = frame.values_of("run");
        let place_in = |group: &RunGroup| {
            Some(RunPlace {
                experiment: group.experiment.clone()?,
                method: self
                    .library
                    .scores(&group.dirs)
                    .method_of(keys.first()?, frame.lang),
            })
        };

        let group = groups
            .iter()
            .find(|group| keys.iter().all(|key| group.has_run(key)));
        PageContext {
            place: group.and_then(place_in),
            ..frame.clone()
        }
    }

    fn run(&self, frame: &PageContext, groups: &[RunGroup], live: &[LiveRun]) -> RenderResult {
        let frame = &self.with_place(frame, groups);
        let Some(name) = frame.param("run") else {
            return Ok(None);
        };

        let here = directory_named(groups, name);
        let (live, owner) = match here {
            Some(run) => (in_progress(run, live), owner_of(run, live)),
            None => {
                let run = live.iter().find(|run| run.key() == name);
                (run, run.and_then(|run| run.owner.as_deref()))
            }
        };
        // The page of a problem reports why the files cannot be read.
        let files = here.and_then(|run| run.files().ok());

        let mut progress = None;
        let mut interim = None;
        if let Some(live) = live {
            let progress = progress.insert(live.progress.clone());
            // If the run directory is local, keep the page polling until the final reports can replace the progress
            // view.
            progress.is_over &= here.is_none();
            interim = add_details(progress, live, files.as_ref(), frame.lang);
        }

        let data = match (interim, here) {
            (Some(interim), _) => Ok(Arc::new(interim)),
            (None, Some(run)) => self.library.run(run),
            (None, None) if live.is_some() => Ok(Arc::default()),
            (None, None) => return Ok(None),
        };
        let error = data.as_ref().err().map(|error| format!("{error:#}"));
        let data = data.unwrap_or_default();

        let statement = |problem: &str| match &files {
            Some(files) => problem_files::statement_beginning(files, problem),
            None => String::new(),
        };
        let page = pages::run::page(
            frame,
            name,
            owner,
            &data,
            progress.as_ref(),
            error.as_deref(),
            &statement,
        )?;
        Ok(Some(page))
    }

    fn problem(&self, frame: &PageContext, groups: &[RunGroup], live: &[LiveRun]) -> RenderResult {
        let frame = &self.with_place(frame, groups);
        let Some(run) = frame.param("run").and_then(|name| directory_named(groups, name)) else {
            return Ok(None);
        };
        let Some(name) = frame.param("name") else {
            return Ok(None);
        };
        let reader = run.files()?;
        if !reader.has(name) {
            return Ok(None);
        }

        let mut files = problem_files::read(&reader, name)?;
        files.transcript = problem_files::transcript(&reader, name)?;
        let data = match in_progress(run, live).and_then(|live| live.details(name).ok()) {
            Some(details) => {
                files.evaluation = serde_json::from_slice(&details.evaluation).ok();
                Arc::new(RunData::interim(details))
            }
            None => self.library.run(run)?,
        };
        Ok(Some(problem::page(frame, &run.key, &data, name, &files)?))
    }

    /// Shows two runs side by side, and any other selection as a table.
    fn compare(&self, frame: &PageContext, groups: Vec<RunGroup>) -> RenderResult {
        let page = match (&*frame.values_of("run"), &*frame.values_of("experiment")) {
            ([], []) => None,
            ([a, b], []) => match directory_named(&groups, a).zip(directory_named(&groups, b)) {
                Some((a, b)) => Some(self.pair(&self.with_place(frame, &groups), a, b, &groups)?),
                None => None,
            },
            _ => self.selection(frame, groups)?,
        };

        match page {
            Some(page) => Ok(Some(page)),
            None => Ok(Some(comparison::without_runs(frame)?)),
        }
    }

    fn pair(
        &self,
        frame: &PageContext,
        a: &RunPath,
        b: &RunPath,
        groups: &[RunGroup],
    ) -> anyhow::Result<String> {
        let is_reversed = self.library.run(b)?.is_baseline_of(&*self.library.run(a)?);
        let (a, b) = if is_reversed { (b, a) } else { (a, b) };

        // The runs keep the labels that they have in their experiments.
        let related: Vec<RunPath> = groups
            .iter()
            .filter(|group| group.has_run(&a.key) || group.has_run(&b.key))
            .flat_map(|group| group.dirs.clone())
            .collect();
        let table = self.library.scores(&related);
        let pair = self.library.pair(&table, a, b)?;
        let data_a = self.library.run(a)?;
        let data_b = self.library.run(b)?;
        let readers = [a.files()?, b.files()?];
        let files = |run: usize, name: &str| {
            let reader = &readers[run];
            if !reader.has(name) {
                return None;
            }
            problem_files::read(reader, name).ok()
        };

        let page = match &*pair {
            Some(pair) => comparison::page(
                frame,
                [(&a.key, &data_a), (&b.key, &data_b)],
                pair,
                &table,
                &files,
            ),
            None => {
                let without = if data_a.summary.is_none() || data_a.is_unjudged() {
                    a
                } else {
                    b
                };
                comparison::without_results(frame, &without.key)
            }
        };
        Ok(page?)
    }
}

/// Fetches a run's details, adds them to `progress`, and returns the results so far. If the request fails, adds a
/// warning instead.
fn add_details(
    progress: &mut LiveProgress,
    live: &LiveRun,
    files: Option<&ProblemReader>,
    lang: ReportLanguage,
) -> Option<RunData> {
    let words = &Texts::for_language(lang).pages;
    let details = match live.details("") {
        Ok(details) => details,
        Err(error) => {
            progress
                .warnings
                .push(live_tables::without_details(words, &error));
            return None;
        }
    };

    progress.waits = live_tables::waits(words, &details);
    progress.tables = live_tables::for_run(words, &details);
    progress.waiting = details
        .waiting
        .iter()
        .map(|jobs| jobs.jobs_n)
        .fold(0, u64::saturating_add);

    let mut data = RunData::interim(details);
    let first = data.rows.first().zip(files);
    data.lacks_files = !first.is_some_and(|(row, files)| files.has(&row.id));
    progress.recount(&data);
    Some(data)
}

/// Builds the site's routes, without the checks in [`super::guard`].
pub(super) fn router(site: Arc<SiteData>) -> Router {
    let page = |page: PageRoute| {
        get(move |site: State<Arc<SiteData>>, request: Request| answer(site, page, request))
    };
    let file =
        |kind: &'static str, text: &'static str| get(move || async move { ([(CONTENT_TYPE, kind)], text) });

    Router::new()
        .route("/", page(PageRoute::First))
        .route("/scores", page(PageRoute::Scores))
        .route("/run", page(PageRoute::Run))
        .route("/problem", page(PageRoute::Problem))
        .route("/compare", page(PageRoute::Compare))
        .route("/workers", page(PageRoute::Workers))
        .route("/style.css", file("text/css; charset=utf-8", STYLE))
        .route("/page.js", file("text/javascript; charset=utf-8", SCRIPT))
        .fallback_service(page(PageRoute::Missing).with_state(Arc::clone(&site)))
        .with_state(site)
}

async fn answer(State(site): State<Arc<SiteData>>, page: PageRoute, request: Request) -> Response {
    let (mut frame, chosen) = frame(request.uri(), request.headers());
    let live = match page {
        PageRoute::Missing => Arc::default(),
        _ => site.progress().await,
    };
    frame.trouble.clone_from(&live.trouble);

    let _permit = site.render_permits.acquire().await;
    let made = {
        let site = Arc::clone(&site);
        let frame = frame.clone();
        tokio::task::spawn_blocking(move || site.make(page, &frame, &live)).await
    };

    let (status, made) = match made.context("make the page").flatten() {
        Ok(Some(page)) => (StatusCode::OK, Ok(page)),
        Ok(None) => (StatusCode::NOT_FOUND, pages::not_found(&frame)),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            pages::failed(&frame, &format!("{error:#}")),
        ),
    };
    let mut response = match made {
        Ok(page) => (status, Html(page)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    };

    if let Some(lang) = chosen {
        let cookie = format!("{LANGUAGE_COOKIE}={lang}; Path=/; SameSite=Strict; HttpOnly");
        if let Ok(cookie) = cookie.parse() {
            response.headers_mut().insert(SET_COOKIE, cookie);
        }
    }
    response
}

/// Parses a request. Also returns the language if the query explicitly selects one.
fn frame(uri: &Uri, headers: &HeaderMap) -> (PageContext, Option<ReportLanguage>) {
    let query = uri.query().unwrap_or_default();
    let mut params: Vec<(String, String)> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let asked = params.iter().find(|(name, _)| name == "lang");
    let chosen = asked.and_then(|(_, lang)| lang.parse().ok());
    params.retain(|(name, _)| name != "lang");

    let lang = chosen
        .or_else(|| cookie_language(headers))
        .unwrap_or_else(|| browser_language(headers));
    let frame = PageContext {
        lang,
        path: uri.path().to_owned(),
        params,
        trouble: None,
        place: None,
    };
    (frame, chosen)
}

/// Returns the language that the user chose on an earlier page.
fn cookie_language(headers: &HeaderMap) -> Option<ReportLanguage> {
    cookie(headers, LANGUAGE_COOKIE)?.parse().ok()
}

fn browser_language(headers: &HeaderMap) -> ReportLanguage {
    let accepted = headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    if accepted.is_some_and(|langs| langs.starts_with("zh")) {
        ReportLanguage::Zh
    } else {
        ReportLanguage::En
    }
}
