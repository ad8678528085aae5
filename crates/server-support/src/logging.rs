//! A server process's log, on standard error. Logging never blocks.
//!
//! One thread writes. If the queue is full or a write fails, the line is lost, and a later line reports the count.
//! Repeated warnings are suppressed.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use base::clock::{Clock, SystemClock};
use base::sync::lock;
use http::HeaderValue;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{Directive, LevelFilter};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

/// Limit on lines waiting for the reader: about a megabyte.
const MAX_QUEUED_LINES: usize = 4_096;
/// How long an exiting process waits for the reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// A warning is repeated after this time, or after an `info` line: the state may have changed in between.
const REPEAT_AFTER: Duration = Duration::from_secs(3_600);
const REMEMBERED_WARNINGS: usize = 1_024;

static QUEUE: OnceLock<SyncSender<LogJob>> = OnceLock::new();
static LOST: AtomicU64 = AtomicU64::new(0);

tokio::task_local! {
    /// The id of the request that this task is answering, if the request has one.
    static CURRENT_REQUEST_ID: Option<HeaderValue>;
}

enum LogJob {
    Line(Vec<u8>),
    AfterFlush(Box<dyn FnOnce() + Send>),
}

/// Starts the log. It is JSON when `DTA_LOG_FORMAT=json`, and filtered by `DTA_LOG` (default `info`).
pub(super) fn start() -> io::Result<()> {
    let json = std::env::var_os("DTA_LOG_FORMAT").is_some_and(|format| format == "json");
    let (queue, jobs) = mpsc::sync_channel(MAX_QUEUED_LINES);
    std::thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || write_lines(jobs, json))?;
    QUEUE.get_or_init(|| queue);

    let setting = std::env::var_os("DTA_LOG").unwrap_or_default();
    let setting = setting.to_string_lossy();
    let (filter, ignored) = parse_filter(&setting);
    // `cryptoki` logs an error for each vendor mechanism that it does not know.
    let filter = filter.add_directive("cryptoki=off".parse().expect("a directive of this form"));

    let lines = tracing_subscriber::fmt::layer()
        .with_writer(|| LogQueueWriter)
        .with_target(false)
        .with_ansi(false);
    let lines = if json {
        let lines = lines.json().flatten_event(true);
        lines.map_event_format(RequestIdFormat).boxed()
    } else {
        lines.map_event_format(RequestIdFormat).boxed()
    };

    // The default hook writes directly to standard error, and could block there.
    std::panic::set_hook(Box::new(|panic| tracing::error!("{panic}")));
    tracing_subscriber::registry()
        .with(filter)
        .with(RepeatedWarningFilter::default())
        .with(lines)
        .try_init()
        .map_err(io::Error::other)?;

    for part in ignored {
        tracing::warn!(
            "ignoring {part:?} in DTA_LOG: expected error, warn, info, debug, trace or off, or CRATE=LEVEL"
        );
    }
    Ok(())
}

/// Parses a list of `LEVEL` and `CRATE=LEVEL`. Also returns the parts that are neither.
///
/// `EnvFilter`'s own parser takes an unknown level for a crate's name, and silences every crate that is not named.
fn parse_filter(setting: &str) -> (EnvFilter, Vec<&str>) {
    let mut filter = EnvFilter::new("info");
    let mut ignored = Vec::new();
    for part in setting.split(',').map(str::trim) {
        match parse_directive(part) {
            Some(directive) => filter = filter.add_directive(directive),
            None if part.is_empty() => {}
            None => ignored.push(part),
        }
    }
    (filter, ignored)
}

fn parse_directive(text: &str) -> Option<Directive> {
    match text.rsplit_once('=') {
        None => Some(parse_level(text)?.into()),
        Some(("", _)) => None,
        Some((target, level)) => format!("{target}={}", parse_level(level)?).parse().ok(),
    }
}

/// Accepts syslog's names too. It refuses 0, which is `off` for `EnvFilter`, but the most severe level for syslog.
fn parse_level(name: &str) -> Option<LevelFilter> {
    match name.to_ascii_lowercase().as_str() {
        "" | "0" => None,
        "warning" => Some(LevelFilter::WARN),
        "err" => Some(LevelFilter::ERROR),
        name => name.parse().ok(),
    }
}

/// Adds a request's id to every line that `work` logs.
pub fn with_request_id<F: Future>(
    id: Option<HeaderValue>,
    work: F,
) -> impl Future<Output = F::Output> {
    CURRENT_REQUEST_ID.scope(id, work)
}

/// Logs `line` as it is, whatever the log's format and level. `line` must contain no line break.
pub fn write_line(line: &str) {
    #[expect(
        clippy::let_underscore_must_use,
        reason = "the writer never fails: it counts a lost line instead"
    )]
    let _ = LogQueueWriter.write_all(format!("{line}\n").as_bytes());
}

/// Flushes the queue and then runs `after_flush`, but does not wait long for a slow reader.
pub fn finish(after_flush: impl FnOnce() + Send + 'static) {
    let Some(queue) = QUEUE.get() else {
        return after_flush();
    };

    let (done, wait) = mpsc::channel::<()>();
    let job = LogJob::AfterFlush(Box::new(move || {
        after_flush();
        drop(done);
    }));
    if queue.try_send(job).is_ok() {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "a slow reader must not hold up the exit"
        )]
        let _ = wait.recv_timeout(FLUSH_TIMEOUT);
    }
}

/// How many lines were lost since start-up.
pub(super) fn lost_lines() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// Formats an event inside the span of the current request.
///
/// The span exists only while a line is formatted, because most requests log nothing and a span is costly.
struct RequestIdFormat<F>(F);

impl<S, N, F> FormatEvent<S, N> for RequestIdFormat<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let id = CURRENT_REQUEST_ID.try_with(Clone::clone).ok().flatten();
        // At level `error`, the span appears whatever the log's level is.
        let _span = id.map(|id| {
            tracing::error_span!("request", id = id.to_str().unwrap_or_default()).entered()
        });

        self.0.format_event(context, writer, event)
    }
}

/// Puts log lines into the queue. Each write is one whole line.
struct LogQueueWriter;

impl Write for LogQueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if QUEUE
            .get()
            .is_none_or(|queue| queue.try_send(LogJob::Line(line.to_vec())).is_err())
        {
            LOST.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines(jobs: Receiver<LogJob>, json: bool) {
    let mut out = io::stderr();
    let mut reported = 0;
    for job in jobs {
        let unreported = lost_lines() - reported;
        if unreported > 0
            && out
                .write_all(lost_lines_warning(unreported, json).as_bytes())
                .is_ok()
        {
            reported += unreported;
        }

        match job {
            LogJob::Line(line) => {
                LOST.fetch_add(out.write_all(&line).is_err().into(), Ordering::Relaxed);
            }
            LogJob::AfterFlush(after_flush) => after_flush(),
        }
    }
}

fn lost_lines_warning(count: u64, json: bool) -> String {
    let now = SystemClock.now().wall;
    let message = "log lines were lost";
    match json {
        true => serde_json::json!({ "timestamp": now, "level": "WARN", "message": message, "count": count }).to_string() + "\n",
        false => format!("{now}  WARN {message} count={count}\n"),
    }
}

/// Suppresses repeated warnings, by recording when each was last logged.
#[derive(Default)]
struct RepeatedWarningFilter(Mutex<HashMap<String, Instant>>);

impl<S: Subscriber> Layer<S> for RepeatedWarningFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let level = *event.metadata().level();
        if level > Level::INFO {
            return true;
        }

        let mut text = String::new();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "writing to a string cannot fail"
            )]
            let _ = write!(text, "{value:?} ");
        });

        let mut logged = lock(&self.0);
        if level == Level::INFO || logged.len() >= REMEMBERED_WARNINGS {
            logged.clear();
        }

        let is_due = logged
            .get(&text)
            .is_none_or(|then| then.elapsed() >= REPEAT_AFTER);
        if is_due {
            logged.insert(text, Instant::now());
        }
        is_due
    }
}
