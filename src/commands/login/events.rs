//! `dta user events`: reads the events in pages, so that the verifier never holds more than one page.

use base::Result;
use base::time::{Timestamp, check_period, parse_since, parse_until};
use cli_support::output;
use login::{EventFilter, LoginEvent, Seconds};
use login_server::verifier::operator::LoginOperatorRequest;

use super::report;
use super::verifier_client::{VerifierArgs, call_verifier};

const DEFAULT_COUNT: u32 = 100;
const PAGE_LEN: u32 = 1_000;

#[derive(Debug, clap::Args)]
pub(crate) struct EventsArgs {
    /// Show only this user's events. Takes a name or a sub, also of a removed user.
    name: Option<String>,
    /// How many events to show [default: 100, or all with --since].
    #[arg(long)]
    last: Option<u32>,
    /// Only events from this day or time on: 2026-11-20, or 2026-11-20T18:48:00Z (UTC).
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<Timestamp>,
    /// Only events up to the end of this day, or before this time (UTC).
    #[arg(long, value_name = "TIME", value_parser = parse_until)]
    until: Option<Timestamp>,
}

impl EventsArgs {
    pub(crate) fn run(&self, verifier_args: &VerifierArgs) -> Result {
        check_period(self.since, self.until)?;
        let config = verifier_args.config()?;

        let events = self.read_pages(|filter, most| {
            let request = LoginOperatorRequest::Events {
                name: self.name.clone(),
                most,
                filter: Some(filter.clone()).filter(|filter| *filter != EventFilter::default()),
            };
            call_verifier(&config, &request)
        })?;
        output::print(&events, |all| report::print_events(all))
    }

    /// Reads from the newest page back, and returns the events oldest first. The command applies `--since` itself,
    /// because the verifier's filter has no lower bound.
    fn read_pages(
        &self,
        mut fetch: impl FnMut(&EventFilter, u32) -> Result<Vec<LoginEvent>>,
    ) -> Result<Vec<LoginEvent>> {
        let since = self
            .since
            .map_or(Seconds::MIN, |since| since.unix_seconds().cast_signed());
        let mut left = match (self.last, self.since) {
            (Some(last), _) => last,
            (None, Some(_)) => u32::MAX,
            (None, None) => DEFAULT_COUNT,
        };
        // `--until` is exclusive, and the filter is not.
        let until = self
            .until
            .map(|until| until.unix_millis().div_ceil(1_000).cast_signed() - 1);
        let mut filter = EventFilter {
            until,
            ..EventFilter::default()
        };

        let mut events = Vec::new();
        loop {
            let most = left.min(PAGE_LEN);
            left -= most;
            let mut page = fetch(&filter, most)?;
            page.retain(|event| event.at >= since);

            let has_more = left > 0 && page.len() == most as usize;
            let older = filter.before(&page).filter(|_| has_more);
            events.extend(page.into_iter().rev());
            match older {
                Some(older) => filter = older,
                None => break,
            }
        }

        events.reverse();
        Ok(events)
    }
}
