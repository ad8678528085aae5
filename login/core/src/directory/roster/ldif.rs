//! A directory's people and groups in LDIF (RFC 2849), as `ldapsearch`, `slapcat` and `ldifde` write it.
//!
//! A group is named by its distinguished name, whether a person's `memberOf` names the group or the group's entry
//! names the person. No message repeats a line of the file, because hashes of passwords may be among them.

use std::collections::{BTreeMap, HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::json::Entries;
use super::{Source, Table, cells};
use crate::names::{composed, shortened};

const PERSON_CLASSES: &str = "person inetorgperson organizationalperson user account posixaccount";
const GROUP_CLASSES: &str = "group groupofnames groupofuniquenames groupofmembers posixgroup";
/// Active Directory counts its machines, and the addresses of outsiders, as persons.
const OTHER_CLASSES: &str = "computer contact";
const NAMES: [&str; 4] = ["uid", "samaccountname", "userprincipalname", "mail"];
const MEMBERS: [&str; 3] = ["member", "uniquemember", "memberuid"];
/// What `memberOf` is called here if the directory has given only some of its values.
const SOME_GROUPS: &str = "memberof;range";
const SEARCH_AGAIN: &str =
    "export it again, in pages (`-E pr=500/noprompt`) or as an account without a limit";

struct Entry {
    line: usize,
    dn: String,
    /// By their names in lower case.
    attributes: BTreeMap<String, Vec<String>>,
}

pub(super) fn is_ldif(text: &str) -> bool {
    let mut lines = text.lines().map(str::to_ascii_lowercase);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(['#', ' ']));
    let starts = ["dn:", "version: 1", "version:1", "search: ", "ref: "];
    text.starts_with("# extended LDIF")
        || first.is_some_and(|line| starts.iter().any(|start| line.starts_with(start)))
}

pub(super) fn table(text: &str) -> Result<Table, String> {
    let entries = entries_of(text)?;
    let named_groups = entries.iter().flat_map(|entry| entry.values("memberof"));
    let named_groups: HashSet<_> = named_groups.map(|dn| comparable(dn)).collect();
    let is_group =
        |entry: &Entry| entry.is_group() || named_groups.contains(&comparable(&entry.dn));

    // The groups of each member, who is a distinguished name or a `uid`.
    let (mut groups_of, mut has_members) = (HashMap::<_, Vec<_>>::new(), false);
    for group in &entries {
        for attribute in MEMBERS {
            for member in group.values(attribute) {
                let key = match attribute {
                    "memberuid" => member.clone(),
                    // A unique member may end in a number of its own (RFC 4517, section 3.3.21).
                    _ => comparable(member.rsplit_once("#'").map_or(member, |(dn, _)| dn)),
                };
                groups_of.entry(key).or_default().push(&group.dn);
                has_members = true;
            }
        }
    }

    let (mut table, mut others) = (Entries::default(), 0);
    for entry in &entries {
        if !entry.is_person(is_group(entry)) {
            others += usize::from(!is_group(entry));
            continue;
        }
        let keys = entry.values("uid").iter().cloned();
        let keys = keys.chain([comparable(&entry.dn)]);
        let by_entries = keys.filter_map(|key| groups_of.get(&key)).flatten();
        let (mut members, mut seen) = (entry.members(), HashSet::new());
        let groups = entry.values("memberof").iter().chain(by_entries.copied());
        let groups = Vec::from_iter(groups.filter(|dn| seen.insert(comparable(dn))).cloned());
        if members.remove(SOME_GROUPS).is_some() {
            members.insert("memberof".to_owned(), cells::CUT_OFF.into());
        } else if has_members || !groups.is_empty() {
            members.insert("memberof".to_owned(), groups.into());
        }
        table.add(entry.line, members)?;
    }
    let mut table = table.finish(Source::Ldif)?;
    if others > 0 {
        let note = format!("entries that are neither a person with a name nor a group: {others}");
        table.notes.push(note);
    }
    Ok(table)
}

impl Entry {
    fn values(&self, attribute: &str) -> &[String] {
        self.attributes.get(attribute).map_or(&[], Vec::as_slice)
    }

    fn has_any(&self, attributes: &[&str]) -> bool {
        attributes.iter().any(|name| !self.values(name).is_empty())
    }

    fn is_of(&self, classes: &str) -> bool {
        let is_among = |own: &String| classes.split(' ').any(|one| own.eq_ignore_ascii_case(one));
        self.values("objectclass").iter().any(is_among)
    }

    fn is_group(&self) -> bool {
        self.is_of(GROUP_CLASSES) || self.has_any(&MEMBERS) || self.has_any(&["grouptype"])
    }

    /// A search need not ask for the classes.
    fn is_person(&self, is_group: bool) -> bool {
        let may_be = !is_group && (self.has_any(&["uid"]) || !self.has_any(&["objectclass"]));
        self.has_any(&NAMES) && !self.is_of(OTHER_CLASSES) && (may_be || self.is_of(PERSON_CLASSES))
    }

    /// As an entry in JSON would have them. Of several values the first counts, except where it names the user.
    fn members(&self) -> Map<String, Value> {
        let mut members = Map::new();
        for (name, values) in &self.attributes {
            let value = match &**name {
                "objectclass" | "name" => continue,
                "uid" => {
                    let dn = comparable(&self.dn);
                    let is_own =
                        |uid: &&String| dn.starts_with(&comparable(&format!("uid={uid},")));
                    let own = values.iter().find(is_own);
                    own.map_or_else(|| values.clone().into(), |uid| uid.clone().into())
                }
                "proxyaddresses" => values.clone().into(),
                _ => values.first().cloned().into(),
            };
            members.insert(name.clone(), value);
        }
        if let Some(common_name) = members.remove("cn") {
            members.entry("displayname").or_insert(common_name);
        }
        members
    }
}

/// Refuses a file that shows any sign of being a part of the directory.
fn entries_of(text: &str) -> Result<Vec<Entry>, String> {
    let (mut entries, mut open) = (Vec::new(), None::<Entry>);
    // `ldapsearch` announces a search in a comment and reports its end, unless it is told to write no comments.
    let (mut is_searching, mut has_more_pages) = (false, false);
    for (line, content) in unfolded(text) {
        let at_line = |mistake: &str| format!("line {line}: {mistake}");
        if let Some((_, cookie)) = content.split_once("cookie=")
            && content
                .trim_start_matches("# ")
                .starts_with("pagedresults:")
        {
            has_more_pages = !cookie.trim().is_empty();
            continue;
        }
        if let Some(comment) = content.strip_prefix('#') {
            match comment.trim() {
                "extended LDIF" | "LDAPv3" => is_searching = true,
                end if end.starts_with("numResponses:") => is_searching = false,
                _ => {}
            }
            continue;
        }
        if content.trim().is_empty() {
            entries.extend(open.take());
            continue;
        }
        let (name, value) = attribute(&content).map_err(|mistake| at_line(&mistake))?;
        match (&*name, &mut open) {
            ("dn", None) => {
                open = Some(Entry {
                    line,
                    dn: value,
                    attributes: BTreeMap::new(),
                });
            }
            ("dn", Some(_)) => return Err(at_line("expected an empty line before this entry")),
            ("result", None) if value.split(' ').next() == Some("0") => is_searching = false,
            ("result", None) => {
                return Err(at_line(&format!(
                    "the search ended with {:?}, so the list is cut off; {SEARCH_AGAIN}",
                    shortened(&value)
                )));
            }
            ("version" | "search" | "ref" | "control" | "text" | "matcheddn", None) => {}
            (_, None) => return Err(at_line("an entry of LDIF must begin with `dn:`")),
            ("changetype", Some(_)) if value.eq_ignore_ascii_case("add") => {}
            ("changetype", Some(_)) => {
                return Err(at_line(
                    "this LDIF describes changes; export the entries themselves",
                ));
            }
            (_, Some(entry)) => entry.attributes.entry(name).or_default().push(value),
        }
    }
    entries.extend(open);
    if has_more_pages {
        return Err(format!(
            "the search has more pages, so the list is cut off; {SEARCH_AGAIN}"
        ));
    }
    if is_searching || !text.ends_with('\n') {
        return Err(
            "this LDIF is cut off: it lacks the search's result, or its last line break; export it again".to_owned(),
        );
    }
    Ok(entries)
}

/// Each line with its number, joined with the lines that continue it after a blank.
fn unfolded(text: &str) -> impl Iterator<Item = (usize, String)> {
    let mut lines = (1..).zip(text.lines()).peekable();
    std::iter::from_fn(move || {
        let (number, first) = lines.next()?;
        let mut whole = first.to_owned();
        while let Some((_, more)) =
            lines.next_if(|(_, next)| !first.is_empty() && next.starts_with(' '))
        {
            whole.push_str(&more[1..]);
        }
        Some((number, whole))
    })
}

/// Its name in lower case, and its value.
fn attribute(line: &str) -> Result<(String, String), String> {
    let is_a_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.;=*".contains(c);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    let Some((name, rest)) = line.split_once(':').filter(|(name, _)| is_a_name(name)) else {
        // The tool's messages, if they went into the same file.
        return Err(match line.contains("limit exceeded") {
            true => format!(
                "the search ended on a size limit or a time limit, so the list is cut off; {SEARCH_AGAIN}"
            ),
            false => "expected `attribute: value`, as in LDIF".to_owned(),
        });
    };
    let name = name.to_ascii_lowercase();
    // Active Directory gives at most 1,500 values at a time.
    let name = match name.split_once(";range=") {
        None => name.trim_end_matches(";binary").to_owned(),
        Some((name, "0-*")) => name.to_owned(),
        Some(("memberof", _)) => SOME_GROUPS.to_owned(),
        // Anybody may be among the members that are missing.
        Some((name, _)) if MEMBERS.contains(&name) => {
            return Err(format!(
                "the directory has cut off the values of `{name}`; export only the people, with `memberOf`"
            ));
        }
        Some((name, _)) => name.to_owned(),
    };
    let value = match rest.strip_prefix(':') {
        Some(encoded) => {
            let bytes = STANDARD.decode(encoded.trim());
            let bytes = bytes.map_err(|_| "expected base64 after `::`; export the LDIF again")?;
            match <[u8; 16]>::try_from(&bytes[..]) {
                Ok(bytes) if name == "objectguid" => guid(bytes),
                _ => String::from_utf8_lossy(&bytes).into_owned(),
            }
        }
        // The value is in another file, which a list must not make us read.
        None if rest.starts_with('<') => cells::NESTED.to_owned(),
        None => rest.trim().to_owned(),
    };
    Ok((name, value))
}

/// As PowerShell prints it, so that a site can change between the two exports. The first three parts are little-endian.
fn guid(mut bytes: [u8; 16]) -> String {
    for part in [0..4, 4..6, 6..8] {
        bytes[part].reverse();
    }
    let parts = [0..4, 4..6, 6..8, 8..10, 10..16];
    parts.map(|part| hex::encode(&bytes[part])).join("-")
}

/// A distinguished name without what may differ between its spellings: case, blanks around its parts, and the two
/// ways to escape a character (RFC 4514, section 2.4).
fn comparable(dn: &str) -> String {
    let (mut parts, mut part, mut rest) = (String::new(), Vec::new(), dn.as_bytes());
    loop {
        let (byte, length) = match rest {
            [b'\\', next, ..] => match rest.get(1..3).and_then(|digits| hex::decode(digits).ok()) {
                Some(byte) => (byte[0], 3),
                None => (*next, 2),
            },
            [] | [b',' | b'=' | b'+', ..] => {
                let text = String::from_utf8_lossy(&part).trim().to_lowercase();
                // Its quotation marks keep an escaped comma apart from one that divides.
                parts.extend((!text.is_empty()).then(|| format!("{:?}", composed(&text))));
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
