//! A directory's people and groups in LDIF (RFC 2849), as `ldapsearch`, `slapcat` and `ldifde` write it.
//!
//! A group is named by its distinguished name, whether a person's entry names the group or the group's entry names the
//! person. No message repeats a line of the file, because hashes of passwords may be among them.

use std::collections::{BTreeMap, HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::json::Entries;
use super::{Memberships, Source, Table, cells};
use crate::directory::spellings::comparable;
use crate::names::shortened;

const PERSON_CLASSES: &str = "person inetorgperson organizationalperson user account posixaccount";
const GROUP_CLASSES: &str = "group groupofnames groupofuniquenames groupofmembers posixgroup";
/// Directories keep former and future people, and their own accounts, in containers with these names.
const OTHER_CONTAINERS: [&str; 4] = [
    "deleted objects",
    "deleted users",
    "staged users",
    "sysaccounts",
];
const NAMES: [&str; 4] = ["uid", "samaccountname", "userprincipalname", "mail"];
const MEMBERS: [&str; 3] = ["member", "uniquemember", "memberuid"];
/// What `memberOf` is called here if the directory has given only some of its values.
const SOME_GROUPS: &str = "memberof;range";
const SEARCH_AGAIN: &str =
    "export it again, in pages (`-E pr=500/noprompt`) or as an account without a limit";

struct Entry {
    line: usize,
    dn: String,
    /// The distinguished name, made comparable.
    key: String,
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
    let groups = Groups::of(&entries);

    let mut table = Entries::default();
    let mut memberships = Memberships::default();
    let mut others = 0;
    let mut without_primary = 0;
    for entry in &entries {
        let is_group = entry.is_group() || groups.are_named.contains(&entry.key);
        if !entry.is_person(is_group) {
            others += usize::from(!is_group);
            continue;
        }

        let mut members = entry.members();
        let own = groups.of_person(entry);
        // One line of a group's entry can stand for a long name, so the file's size does not limit these.
        memberships.add(own.iter().copied())?;
        without_primary +=
            usize::from(!entry.primary_ties().is_empty() && groups.primary_of(entry).is_empty());

        if members.remove(SOME_GROUPS).is_some() {
            members.insert("memberof".to_owned(), cells::CUT_OFF.into());
        } else if groups.have_members || !own.is_empty() {
            members.insert("memberof".to_owned(), own.into());
        }
        table.add(entry.line, members)?;
    }

    let mut table = table.finish(Source::Ldif)?;
    let notes = [
        (
            "entries that are neither a person with a name nor a group",
            others,
        ),
        (
            "people whose primary group is left out, because the file lacks it, has several with its number, or has no members and no memberOf",
            without_primary,
        ),
    ];
    let notes = notes.iter().filter(|(_, count)| *count > 0);
    table
        .notes
        .extend(notes.map(|(what, count)| format!("{what}: {count}")));
    Ok(table)
}

/// What ties a person to a group's entry.
#[derive(PartialEq, Eq, Hash)]
enum Tie {
    /// The person's distinguished name, made comparable.
    Dn(String),
    Uid(String),
    /// The `gidNumber` of POSIX, within the domain of an entry's name.
    Gid {
        domain: String,
        gid: u32,
    },
    /// Active Directory's `primaryGroupID`.
    Rid {
        domain: String,
        rid: u32,
    },
}

/// A group's name as it is to be stored, and made comparable.
type Group<'e> = (&'e str, String);

/// What a file says of its groups.
#[derive(Default)]
struct Groups<'e> {
    by_member: HashMap<Tie, Vec<&'e Entry>>,
    have_members: bool,
    /// Each value of a `memberOf`, with its group. The spelling of the group's own entry wins.
    by_spelling: HashMap<&'e str, Group<'e>>,
    /// The comparable names of the groups that some `memberOf` has.
    are_named: HashSet<String>,
}

impl<'e> Groups<'e> {
    fn of(entries: &'e [Entry]) -> Self {
        let mut groups = Self::default();
        let spellings =
            HashMap::<_, _>::from_iter(entries.iter().map(|entry| (&entry.key, &*entry.dn)));
        for dn in entries.iter().flat_map(|entry| entry.values("memberof")) {
            groups.by_spelling.entry(dn).or_insert_with(|| {
                let key = comparable(dn);
                groups.are_named.insert(key.clone());
                (spellings.get(&key).copied().unwrap_or(dn), key)
            });
        }

        for group in entries.iter().filter(|entry| !entry.is_deleted()) {
            let by_dn = ["member", "uniquemember"]
                .iter()
                .flat_map(|name| group.values(name));
            // A unique member may end in a number of its own (RFC 4517, section 3.3.21).
            let by_dn = by_dn.map(|member| {
                Tie::Dn(comparable(
                    member.rsplit_once("#'").map_or(member, |(dn, _)| dn),
                ))
            });
            let by_uid = group.values("memberuid").iter().cloned().map(Tie::Uid);

            let is_group = group.is_group() || groups.are_named.contains(&group.key);
            let as_primary = (is_group && !group.is_of(PERSON_CLASSES))
                .then(|| group.numbers_as_a_group())
                .into_iter()
                .flatten();

            for tie in by_dn.chain(by_uid).chain(as_primary) {
                groups.by_member.entry(tie).or_default().push(group);
            }
            groups.have_members |= group.has_any(&MEMBERS);
        }

        groups
    }

    /// A list with groups replaces all that were given by hand, and primary groups alone must not make it one.
    fn primary_of(&self, person: &Entry) -> Vec<&'e Entry> {
        let has_groups = self.have_members || !self.by_spelling.is_empty();
        let the_only_one = |tie: &Tie| match self.by_member.get(tie)?[..] {
            [group] if has_groups => Some(group),
            _ => None,
        };
        person
            .primary_ties()
            .iter()
            .filter_map(the_only_one)
            .collect()
    }

    fn of_person(&self, person: &Entry) -> Vec<&'e str> {
        let named = person
            .values("memberof")
            .iter()
            .map(|dn| &self.by_spelling[&**dn]);

        let ties = person
            .values("uid")
            .iter()
            .cloned()
            .map(Tie::Uid)
            .chain([Tie::Dn(person.key.clone())]);
        let by_entries = ties
            .filter_map(|tie| self.by_member.get(&tie))
            .flatten()
            .copied();
        let by_entries = by_entries
            .chain(self.primary_of(person))
            .map(|group| (&*group.dn, &group.key));

        let all = named.map(|(dn, key)| (*dn, key)).chain(by_entries);
        let mut seen = HashSet::new();
        all.filter_map(|(dn, key)| seen.insert(key).then_some(dn))
            .collect()
    }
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
        let is_other = self.is_of(cells::OTHER_CLASSES) || self.is_deleted();
        self.has_any(&NAMES) && !is_other && (may_be || self.is_of(PERSON_CLASSES))
    }

    /// A deleted entry is no disabled person, since somebody else may have its name by now.
    fn is_deleted(&self) -> bool {
        let mut marks = ["isdeleted", "isrecycled"]
            .iter()
            .flat_map(|name| self.values(name));
        let is_in = |name: &&str| self.key.contains(&format!("\"={name:?},"));
        marks.any(|mark| mark.eq_ignore_ascii_case("true"))
            || self.is_of("nstombstone")
            || OTHER_CONTAINERS.iter().any(is_in)
    }

    fn primary_ties(&self) -> Vec<Tie> {
        self.ties(self.values("primarygroupid").first().map(String::as_str))
    }

    /// A group's RID is the last number of its SID.
    fn numbers_as_a_group(&self) -> Vec<Tie> {
        let mut ids = ["objectsid", "primarygrouptoken"]
            .iter()
            .flat_map(|name| self.values(name));
        self.ties(ids.next().and_then(|id| id.rsplit('-').next()))
    }

    fn ties(&self, rid: Option<&str>) -> Vec<Tie> {
        let domain = || {
            self.key
                .find("\"dc\"=")
                .map_or("", |at| &self.key[at..])
                .to_owned()
        };

        let gid = self
            .values("gidnumber")
            .first()
            .and_then(|gid| gid.parse().ok());
        let gid = gid.map(|gid| Tie::Gid {
            domain: domain(),
            gid,
        });
        let rid = rid.and_then(|rid| rid.parse().ok()).map(|rid| Tie::Rid {
            domain: domain(),
            rid,
        });
        gid.into_iter().chain(rid).collect()
    }

    /// The attributes as an entry in JSON would have them. Of several values the first counts, except where it names
    /// the user.
    fn members(&self) -> Map<String, Value> {
        let mut members = Map::new();
        for (name, values) in &self.attributes {
            let value = match &**name {
                "objectclass" | "name" | "gidnumber" | "primarygroupid" => continue,
                "uid" => {
                    let is_own =
                        |uid: &&String| self.key.starts_with(&comparable(&format!("uid={uid},")));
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

/// Parses the entries, and refuses a file that shows any sign of being only a part of the directory.
fn entries_of(text: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let mut open = None::<Entry>;
    // `ldapsearch` announces a search in a comment and reports its end, unless it is told to write no comments.
    let mut is_searching = false;
    let mut has_more_pages = false;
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
                    key: comparable(&value),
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

/// Returns the attribute's name in lower case, and its value.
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
            match (<[u8; 16]>::try_from(&bytes[..]), bytes.last_chunk()) {
                (Ok(bytes), _) if name == "objectguid" => guid(bytes),
                // Of a SID, only the last number is read. It is little-endian.
                (_, Some(rid)) if name == "objectsid" && bytes[0] == 1 => {
                    u32::from_le_bytes(*rid).to_string()
                }
                _ => String::from_utf8_lossy(&bytes).into_owned(),
            }
        }
        // The value is in another file, which a list must not make us read.
        None if rest.starts_with('<') => cells::NESTED.to_owned(),
        None => rest.trim().to_owned(),
    };
    Ok((name, value))
}

/// Formats a GUID as PowerShell prints it, so that an operator can switch between the two exports. The first three
/// parts are little-endian.
fn guid(mut bytes: [u8; 16]) -> String {
    for part in [0..4, 4..6, 6..8] {
        bytes[part].reverse();
    }
    let parts = [0..4, 4..6, 6..8, 8..10, 10..16];
    parts.map(|part| hex::encode(&bytes[part])).join("-")
}
