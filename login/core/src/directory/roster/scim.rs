//! A user of SCIM (RFC 7643, section 4.1), as an entry like any other in JSON.

use serde_json::{Map, Value};

/// Pages that were joined into one list have lost their wrapper, but each user names their schemas.
pub(super) fn is_resource(entry: &Map<String, Value>) -> bool {
    let schemas = entry.get("schemas").and_then(Value::as_array);
    let mut names = schemas.into_iter().flatten().filter_map(Value::as_str);
    names.any(|name| name.contains(":scim:"))
}

/// Replaces the nested members that we read with plain ones.
pub(super) fn flatten(user: &mut Map<String, Value>) {
    if let Some(Value::Array(emails)) = user.get("emails") {
        let primary = emails.iter().find(|one| one["primary"] == true);
        let at_work = || emails.iter().find(|one| one["type"] == "work");
        let best = primary.or_else(at_work).or(emails.first());
        let address = best.map_or("".into(), |one| one.get("value").unwrap_or(one).clone());
        user.remove("emails");
        user.insert("email".to_owned(), address);
    }
    if let Some(Value::Array(groups)) = user.get_mut("groups") {
        for group in groups {
            let mut names = ["display", "value"].iter().filter_map(|key| group.get(key));
            if let Some(name) = names.find(|name| name.is_string()).cloned() {
                *group = name;
            }
        }
    }
    let formatted = user.get("name").and_then(|name| name.get("formatted"));
    if let Some(formatted) = formatted.cloned() {
        user.entry("displayName").or_insert(formatted);
    }
}
