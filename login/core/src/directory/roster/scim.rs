//! A resource of SCIM (RFC 7643), as an entry like any other in JSON. The case of an attribute's name does not count.

use serde_json::{Map, Value};

use super::cells;
use crate::name_normalisation::shorten;

/// The attributes that are read, or that tell a user from other resources, in the RFC's spelling.
const ATTRIBUTES: &str = "schemas meta resourceType id userName name formatted givenName familyName displayName emails \
    primary type value groups display members active locale preferredLanguage";

/// Pages that were joined into one list have lost their wrapper, but each resource says what it is.
pub(super) fn is_resource(entry: &Map<String, Value>) -> bool {
    let is_of_scim = |name: &str| name.to_ascii_lowercase().contains(":scim:");
    kind_of(entry).is_some() || schemas_of(entry).any(is_of_scim)
}

/// The user, with plain members in the place of the nested ones that are read. `None` for any other resource.
pub(super) fn flatten_user(
    entry: Map<String, Value>,
) -> Result<Option<Map<String, Value>>, String> {
    let mut user = normalise_attribute_names(entry)?;
    if !is_a_user(&user) {
        return Ok(None);
    }

    if let Some(Value::Array(emails)) = user.get("emails") {
        // Entra writes "True".
        let is_true = |value: &Value| {
            *value == true || value.as_str().and_then(cells::parse_bool) == Some(true)
        };
        let is_of_work = |one: &&Value| {
            one["type"]
                .as_str()
                .is_some_and(|kind| kind.eq_ignore_ascii_case("work"))
        };

        let primary = emails.iter().find(|one| is_true(&one["primary"]));
        let best = primary
            .or(emails.iter().find(is_of_work))
            .or(emails.first());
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
    Ok(Some(user))
}

/// A resource that nothing marks as another kind counts as a user, because leaving a user out would disable them.
fn is_a_user(resource: &Map<String, Value>) -> bool {
    let is_user = |name: &str| {
        name.rsplit(':')
            .next()
            .is_some_and(|last| last.eq_ignore_ascii_case("user"))
    };

    let mut kinds = kind_of(resource)
        .into_iter()
        .chain(schemas_of(resource))
        .peekable();
    let is_marked = kinds.peek().is_some()
        || resource.contains_key("members")
        || resource.get("name").is_some_and(Value::is_string);
    resource.contains_key("userName") || !is_marked || kinds.any(is_user)
}

fn kind_of(resource: &Map<String, Value>) -> Option<&str> {
    attribute(attribute(resource, "meta")?.as_object()?, "resourceType")?.as_str()
}

fn schemas_of(resource: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let schemas = attribute(resource, "schemas").and_then(Value::as_array);
    schemas.into_iter().flatten().filter_map(Value::as_str)
}

pub(super) fn attribute<'r>(resource: &'r Map<String, Value>, name: &str) -> Option<&'r Value> {
    let mut all = resource.iter();
    all.find_map(|(own, value)| own.eq_ignore_ascii_case(name).then_some(value))
}

fn normalise_attribute_names(attributes: Map<String, Value>) -> Result<Map<String, Value>, String> {
    let mut all = Map::new();
    for (name, mut value) in attributes {
        let known = ATTRIBUTES
            .split(' ')
            .find(|one| one.eq_ignore_ascii_case(&name));
        let inner = match &mut value {
            _ if known.is_none() => &mut [][..],
            Value::Array(items) => items,
            one => std::slice::from_mut(one),
        };
        for part in inner.iter_mut().filter_map(Value::as_object_mut) {
            *part = normalise_attribute_names(std::mem::take(part))?;
        }

        if all
            .insert(known.unwrap_or(&name).to_owned(), value)
            .is_some()
        {
            return Err(format!(
                "an entry has the attribute {:?} twice, in two spellings",
                shorten(&name)
            ));
        }
    }
    Ok(all)
}
