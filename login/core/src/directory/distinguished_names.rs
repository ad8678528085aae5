//! Distinguished names (RFC 4514). A directory may spell one name in several ways, and here each spelling would be a
//! group of its own.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::name_normalisation::normalise_group;
use crate::records::{User, UserUpdate};
use crate::settings::LoginSettings;

/// A list's people with each group in the spelling that the instance uses, and a warning for each spelling that was
/// replaced.
///
/// Applications know a group by the spelling that users have, so that one stays. If users have several, those stay that
/// the settings name, so that nobody loses an application.
pub(super) fn unify_group_spellings<'p>(
    people: &'p [UserUpdate],
    users: &[User],
    settings: &LoginSettings,
) -> (Cow<'p, [UserUpdate]>, Vec<String>) {
    let listed = filter_distinguished(people.iter().flat_map(|one| one.groups.iter().flatten()));
    let held = filter_distinguished(users.iter().flat_map(|user| &user.groups));
    // The case of a protected group does not count.
    let named = settings
        .named_groups()
        .filter(|named| named.key != "protected_groups");
    let named = filter_distinguished(named.map(|named| named.group));

    let mut kept = HashMap::<_, Vec<_>>::new();
    for group in held.intersection(&named) {
        kept.entry(normalise_dn(group)).or_default().push(*group);
    }
    for group in held
        .intersection(&listed)
        .chain(&held)
        .chain(listed.intersection(&named))
        .chain(&listed)
    {
        kept.entry(normalise_dn(group))
            .or_insert_with(|| vec![*group]);
    }

    let others = listed
        .iter()
        .map(|group| (*group, &kept[&normalise_dn(group)][..]));
    let others = BTreeMap::from_iter(others.filter(|(group, kept)| *kept != [*group]));
    let warning = |(group, kept): (&&String, &&[&String])| {
        let kept = Vec::from_iter(kept.iter().map(|one| format!("{one:?}"))).join(" and ");
        format!("the list's group {group:?} is treated as {kept}, following LDAP's matching rules")
    };

    let mut people = Cow::Borrowed(people);
    if !others.is_empty() {
        for groups in people.to_mut().iter_mut().flat_map(|one| &mut one.groups) {
            let mut seen = BTreeSet::new();
            let respelt = groups
                .iter()
                .flat_map(|group| others.get(group).map_or(vec![group], |kept| kept.to_vec()));
            *groups = respelt
                .filter(|group| seen.insert(*group))
                .cloned()
                .collect();
        }
    }

    (people, others.iter().map(warning).collect())
}

fn filter_distinguished<'g>(groups: impl Iterator<Item = &'g String>) -> BTreeSet<&'g String> {
    let is_distinguished = |group: &&String| {
        let kind = group.split_once('=').unwrap_or_default().0.trim_end();
        kind.eq_ignore_ascii_case("cn")
            || kind.eq_ignore_ascii_case("ou")
            || normalise_dn(group).contains(",\"dc\"=")
    };
    let distinct = HashSet::<_>::from_iter(groups.filter(|group| group.contains('=')));
    distinct.into_iter().filter(is_distinguished).collect()
}

/// A distinguished name without what may differ between its spellings: case, the number of blanks, and the two
/// ways to escape a character (RFC 4514, section 2.4).
pub(super) fn normalise_dn(dn: &str) -> String {
    let mut parts = String::new();
    let mut part = Vec::new();
    let mut rest = dn.as_bytes();
    loop {
        let (byte, length) = match rest {
            [b'\\', next, ..] => match rest.get(1..3).and_then(|digits| hex::decode(digits).ok()) {
                Some(byte) => (byte[0], 3),
                None => (*next, 2),
            },
            [] | [b',' | b'=' | b'+', ..] => {
                let text = String::from_utf8_lossy(&part).to_lowercase();
                let text = Vec::from_iter(text.split_whitespace()).join(" ");
                // Its quotation marks keep an escaped comma apart from one that divides.
                parts.extend((!text.is_empty()).then(|| format!("{:?}", normalise_group(&text))));

                let Some((divider, after)) = rest.split_first() else {
                    return parts;
                };
                parts.push(char::from(*divider));
                (part, rest) = (Vec::new(), after);
                continue;
            }
            [byte, ..] => (*byte, 1),
        };

        part.push(byte);
        rest = &rest[length..];
    }
}
