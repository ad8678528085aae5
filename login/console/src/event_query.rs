//! Which events the query of `/events` asks for, and the query of the page after it.

use std::collections::BTreeMap;

use base::error::refused;
use base::time::Timestamp;
use login::applications::FormParams;
use login::{EventFilter, LoginEvent};
use url::form_urlencoded::Serializer;

pub(crate) const EVENTS_PER_PAGE: usize = 100;

/// One page of events.
pub(crate) struct EventPage {
    pub(crate) events: Vec<LoginEvent>,
    /// The address of the next page.
    pub(crate) older: Option<String>,
}

pub(crate) fn non_empty_field(query: &FormParams, name: &str) -> Option<String> {
    Some(query.get(name)?.trim().to_owned()).filter(|text| !text.is_empty())
}

/// `None` if `day` is no date. A later page has the time `until` of its first event, and `skip`s those of that second
/// that were shown. So new events do not shift the pages.
pub(crate) fn parse_filter(query: &FormParams) -> Option<EventFilter> {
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
        what: non_empty_field(query, "what"),
        client: non_empty_field(query, "app"),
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

/// The id of the application that somebody has typed by its id or its name. `apps` has the names by their ids. Any
/// other text stays as it is, since a removed application and a D-TA have events too.
pub(crate) fn client_id(apps: &BTreeMap<String, String>, typed: &str) -> base::Result<String> {
    let wanted = typed.to_lowercase();
    let named = apps
        .iter()
        .filter(|(id, name)| id.to_lowercase() == wanted || name.to_lowercase() == wanted);
    let ids = Vec::from_iter(named.map(|(id, _)| id.as_str()));
    match ids[..] {
        _ if apps.contains_key(typed) => Ok(typed.to_owned()),
        [] => Ok(typed.to_owned()),
        [id] => Ok(id.to_owned()),
        _ => Err(refused(format!(
            "several applications have this name; enter one of their client ids: {}",
            ids.join(", ")
        ))),
    }
}

/// The address of the events before `shown`, which are the oldest first.
pub(crate) fn older_page_url(
    shown: &[LoginEvent],
    query: &FormParams,
    filter: &EventFilter,
) -> Option<String> {
    let EventFilter { until, skip, .. } = filter.before(shown)?;
    let until = until?;

    let kept = ["name", "what", "app", "day"]
        .into_iter()
        .filter_map(|name| Some((name, query.get(name)?)));
    let query = Serializer::new(String::new()).extend_pairs(kept).finish();
    Some(format!("/events?until={until}&skip={skip}&{query}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_several_applications_have_is_refused_with_their_ids() {
        let apps = [("old", "Wiki"), ("new", "wiki"), ("shop", "Store")];
        let apps = BTreeMap::from(apps.map(|(id, name)| (id.to_owned(), name.to_owned())));

        assert_eq!(client_id(&apps, "store").unwrap(), "shop");
        assert_eq!(client_id(&apps, "Shop").unwrap(), "shop");
        assert_eq!(
            client_id(&apps, "WIKI").unwrap_err().to_string(),
            "several applications have this name; enter one of their client ids: new, old"
        );
    }
}
