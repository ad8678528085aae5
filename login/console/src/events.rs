//! Which events the query of `/events` asks for, and the query of the page after it.

use base::time::Timestamp;
use login::applications::Form;
use login::{Event, EventFilter};
use url::form_urlencoded::Serializer;

pub(crate) const EVENTS_AT_ONCE: usize = 100;

/// One page of events.
pub(crate) struct Found {
    pub(crate) events: Vec<Event>,
    /// The address of the next page.
    pub(crate) older: Option<String>,
}

pub(crate) fn typed(query: &Form, name: &str) -> Option<String> {
    Some(query.get(name)?.trim().to_owned()).filter(|text| !text.is_empty())
}

/// `None` if `day` is no date. A later page has the time `until` of its first event, and `skip`s those of that second
/// that were shown. So new events do not shift the pages.
pub(crate) fn filter_of(query: &Form) -> Option<EventFilter> {
    let end_of_day = match query.get("day") {
        Some(day) => Some(
            format!("{day}T23:59:59.000Z")
                .parse::<Timestamp>()
                .ok()?
                .unix_seconds()
                .cast_signed(),
        ),
        None => None,
    };

    Some(EventFilter {
        what: typed(query, "what"),
        client: typed(query, "app"),
        until: query
            .get("until")
            .and_then(|time| time.parse().ok())
            .or(end_of_day),
        skip: query
            .get("skip")
            .and_then(|count| count.parse().ok())
            .unwrap_or(0),
    })
}

/// The address of the events before `shown`, which are the oldest first.
pub(crate) fn older_than(shown: &[Event], query: &Form, filter: &EventFilter) -> Option<String> {
    let until = shown.first()?.at;
    let before = if filter.until == Some(until) {
        filter.skip as usize
    } else {
        0
    };
    let skip = before + shown.iter().filter(|event| event.at == until).count();

    let kept = ["name", "what", "app", "day"]
        .into_iter()
        .filter_map(|name| Some((name, query.get(name)?)));
    let query = Serializer::new(String::new()).extend_pairs(kept).finish();
    Some(format!("/events?until={until}&skip={skip}&{query}"))
}
