//! A directory's people and groups in LDIF (RFC 2849), as `ldapsearch`, `slapcat` and `ldifde` write it.
//!
//! A group is named by its distinguished name, whether a person's entry names the group or the group's entry names the
//! person. No message repeats a line of the file, because hashes of passwords may be among them.

use std::collections::{BTreeMap, HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::json::RosterTableBuilder;
use super::{MembershipCounter, RosterFormat, RosterTable, cells};
use crate::directory::distinguished_names::normalise_dn;
use crate::name_normalisation::shorten;

const PERSON_CLASSES: &str = "person inetorgperson organizationalperson user account posixaccount";
const GROUP_CLASSES: &str = "group groupofnames groupofuniquenames groupofmembers posixgroup";
/// Directories keep former and future people, and their own accounts, in containers with these names.
const OTHER_CONTAINERS: [&str; 4] = [
    "deleted objects",
    "deleted users",
    "staged users",
    "sysaccounts",
];
const NAME_ATTRIBUTES: [&str; 4] = ["uid", "samaccountname", "userprincipalname", "mail"];
const MEMBER_ATTRIBUTES: [&str; 3] = ["member", "uniquemember", "memberuid"];
/// What `memberOf` is called here if the directory has given only some of its values.
const PARTIAL_MEMBER_OF: &str = "memberof;range";
const SEARCH_AGAIN: &str =
    "export it again, in pages (`-E pr=500/noprompt`) or as an account without a limit";

struct LdifEntry {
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

pub(super) fn parse_table(text: &str) -> Result<RosterTable, String> {
    let entries = parse_entries(text)?;
    let groups = LdifGroupIndex::from_entries(&entries);

    let mut table = RosterTableBuilder::default();
    let mut memberships = MembershipCounter::default();
    let mut others = 0;
    let mut without_primary = 0;
    for entry in &entries {
        let is_group = entry.is_group() || groups.named_in_member_of.contains(&entry.key);
        if !entry.is_person(is_group) {
            others += usize::from(!is_group);
            continue;
        }

        let mut members = entry.to_json();
        let own = groups.groups_of(entry);
        // One line of a group's entry can stand for a long name, so the file's size does not limit these.
        memberships.add(own.iter().copied())?;
        without_primary += usize::from(
            !entry.primary_group_keys().is_empty() && groups.primary_of(entry).is_empty(),
        );

        if members.remove(PARTIAL_MEMBER_OF).is_some() {
            members.insert("memberof".to_owned(), cells::CUT_OFF.into());
        } else if groups.have_members || !own.is_empty() {
            members.insert("memberof".to_owned(), own.into());
        }
        table.add(entry.line, members)?;
    }

    let mut table = table.finish(RosterFormat::Ldif)?;
    let notes = [
        (
            "entries that are neither a person with a name nor a group",
            others,
        ),
        (
            "people whose primary group is omitted, because that group is missing from the file, shares its id \
             number with another group, or has no members and no memberOf",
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
enum MembershipKey {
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
type LdifGroupName<'e> = (&'e str, String);

/// What a file says of its groups.
#[derive(Default)]
struct LdifGroupIndex<'e> {
    by_member: HashMap<MembershipKey, Vec<&'e LdifEntry>>,
    have_members: bool,
    /// Each value of a `memberOf`, with its group. The spelling of the group's own entry wins.
    by_spelling: HashMap<&'e str, LdifGroupName<'e>>,
    /// The comparable names of the groups that some `memberOf` has.
    named_in_member_of: HashSet<String>,
}

impl<'e> LdifGroupIndex<'e> {
    fn from_entries(entries: &'e [LdifEntry]) -> Self {
        let mut groups = Self::default();
        let spellings =
            HashMap::<_, _>::from_iter(entries.iter().map(|entry| (&entry.key, &*entry.dn)));
        for dn in entries.iter().flat_map(|entry| entry.values("memberof")) {
            groups.by_spelling.entry(dn).or_insert_with(|| {
                let key = normalise_dn(dn);
                groups.named_in_member_of.insert(key.clone());
                (spellings.get(&key).copied().unwrap_or(dn), key)
            });
        }

        for group in entries.iter().filter(|entry| !entry.is_deleted()) {
            let by_dn = ["member", "uniquemember"]
                .iter()
                .flat_map(|name| group.values(name));
            // A unique member may end in a number of its own (RFC 4517, section 3.3.21).
            let by_dn = by_dn.map(|member| {
                MembershipKey::Dn(normalise_dn(
                    member.rsplit_once("#'").map_or(member, |(dn, _)| dn),
                ))
            });
            let by_uid = group
                .values("memberuid")
                .iter()
                .cloned()
                .map(MembershipKey::Uid);

            let is_group = group.is_group() || groups.named_in_member_of.contains(&group.key);
            let as_primary = (is_group && !group.has_any_class(PERSON_CLASSES))
                .then(|| group.own_group_keys())
                .into_iter()
                .flatten();

            for membership_key in by_dn.chain(by_uid).chain(as_primary) {
                groups
                    .by_member
                    .entry(membership_key)
                    .or_default()
                    .push(group);
            }
            groups.have_members |= group.has_any(&MEMBER_ATTRIBUTES);
        }

        groups
    }

    /// A list with groups replaces all that were given by hand, and primary groups alone must not make it one.
    fn primary_of(&self, person: &LdifEntry) -> Vec<&'e LdifEntry> {
        let has_groups = self.have_members || !self.by_spelling.is_empty();
        let the_only_one =
            |membership_key: &MembershipKey| match self.by_member.get(membership_key)?[..] {
                [group] if has_groups => Some(group),
                _ => None,
            };
        person
            .primary_group_keys()
            .iter()
            .filter_map(the_only_one)
            .collect()
    }

    fn groups_of(&self, person: &LdifEntry) -> Vec<&'e str> {
        let named = person
            .values("memberof")
            .iter()
            .map(|dn| &self.by_spelling[&**dn]);

        let membership_keys = person
            .values("uid")
            .iter()
            .cloned()
            .map(MembershipKey::Uid)
            .chain([MembershipKey::Dn(person.key.clone())]);
        let by_entries = membership_keys
            .filter_map(|membership_key| self.by_member.get(&membership_key))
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

impl LdifEntry {
    fn values(&self, attribute: &str) -> &[String] {
        self.attributes.get(attribute).map_or(&[], Vec::as_slice)
    }

    fn has_any(&self, attributes: &[&str]) -> bool {
        attributes.iter().any(|name| !self.values(name).is_empty())
    }

    fn has_any_class(&self, classes: &str) -> bool {
        let is_among = |own: &String| classes.split(' ').any(|one| own.eq_ignore_ascii_case(one));
        self.values("objectclass").iter().any(is_among)
    }

    fn is_group(&self) -> bool {
        self.has_any_class(GROUP_CLASSES)
            || self.has_any(&MEMBER_ATTRIBUTES)
            || self.has_any(&["grouptype"])
    }

    /// A search need not ask for the classes.
    fn is_person(&self, is_group: bool) -> bool {
        let may_be = !is_group && (self.has_any(&["uid"]) || !self.has_any(&["objectclass"]));
        let is_other = self.has_any_class(cells::NON_PERSON_CLASSES) || self.is_deleted();
        self.has_any(&NAME_ATTRIBUTES)
            && !is_other
            && (may_be || self.has_any_class(PERSON_CLASSES))
    }

    /// A deleted entry is no disabled person, since somebody else may have its name by now.
    fn is_deleted(&self) -> bool {
        let mut marks = ["isdeleted", "isrecycled"]
            .iter()
            .flat_map(|name| self.values(name));
        let is_in = |name: &&str| self.key.contains(&format!("\"={name:?},"));
        marks.any(|mark| mark.eq_ignore_ascii_case("true"))
            || self.has_any_class("nstombstone")
            || OTHER_CONTAINERS.iter().any(is_in)
    }

    fn primary_group_keys(&self) -> Vec<MembershipKey> {
        self.numeric_keys(self.values("primarygroupid").first().map(String::as_str))
    }

    /// A group's RID is the last number of its SID.
    fn own_group_keys(&self) -> Vec<MembershipKey> {
        let mut ids = ["objectsid", "primarygrouptoken"]
            .iter()
            .flat_map(|name| self.values(name));
        self.numeric_keys(ids.next().and_then(|id| id.rsplit('-').next()))
    }

    fn numeric_keys(&self, rid: Option<&str>) -> Vec<MembershipKey> {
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
        let gid = gid.map(|gid| MembershipKey::Gid {
            domain: domain(),
            gid,
        });
        let rid = rid
            .and_then(|rid| rid.parse().ok())
            .map(|rid| MembershipKey::Rid {
                domain: domain(),
                rid,
            });
        gid.into_iter().chain(rid).collect()
    }

    /// The attributes as an entry in JSON would have them. Of several values the first counts, except where it names
    /// the user.
    fn to_json(&self) -> Map<String, Value> {
        let mut members = Map::new();
        for (name, values) in &self.attributes {
            let value = match &**name {
                "objectclass" | "name" | "gidnumber" | "primarygroupid" => continue,
                "uid" => {
                    let is_own =
                        |uid: &&String| self.key.starts_with(&normalise_dn(&format!("uid={uid},")));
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
fn parse_entries(text: &str) -> Result<Vec<LdifEntry>, String> {
    let mut entries = Vec::new();
    let mut open = None::<LdifEntry>;
    // `ldapsearch` announces a search in a comment and reports its end, unless it is told to write no comments.
    let mut is_searching = false;
    let mut has_more_pages = false;
    for (line, content) in unfold_lines(text) {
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

        let (name, value) = parse_attribute(&content).map_err(|mistake| at_line(&mistake))?;
        match (&*name, &mut open) {
            ("dn", None) => {
                open = Some(LdifEntry {
                    line,
                    key: normalise_dn(&value),
                    dn: value,
                    attributes: BTreeMap::new(),
                });
            }
            ("dn", Some(_)) => return Err(at_line("expected an empty line before this entry")),
            ("result", None) if value.split(' ').next() == Some("0") => is_searching = false,
            ("result", None) => {
                return Err(at_line(&format!(
                    "the search ended with {:?}, so the list is truncated; {SEARCH_AGAIN}",
                    shorten(&value)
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
            "the search has more pages, so the list is truncated; {SEARCH_AGAIN}"
        ));
    }
    if is_searching || !text.ends_with('\n') {
        return Err(
            "this LDIF is truncated: it is missing the search's result, or its last line break; export it again".to_owned(),
        );
    }

    Ok(entries)
}

/// Each line with its number, joined with the lines that continue it after a blank.
fn unfold_lines(text: &str) -> impl Iterator<Item = (usize, String)> {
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
fn parse_attribute(line: &str) -> Result<(String, String), String> {
    let is_a_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.;=*".contains(c);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    let Some((name, rest)) = line.split_once(':').filter(|(name, _)| is_a_name(name)) else {
        // The tool's messages, if they went into the same file.
        return Err(match line.contains("limit exceeded") {
            true => format!(
                "the search ended on a size limit or a time limit, so the list is truncated; {SEARCH_AGAIN}"
            ),
            false => "expected `attribute: value`, as in LDIF".to_owned(),
        });
    };

    let name = name.to_ascii_lowercase();
    // Active Directory gives at most 1,500 values at a time.
    let name = match name.split_once(";range=") {
        None => name.trim_end_matches(";binary").to_owned(),
        Some((name, "0-*")) => name.to_owned(),
        Some(("memberof", _)) => PARTIAL_MEMBER_OF.to_owned(),
        // Anybody may be among the members that are missing.
        Some((name, _)) if MEMBER_ATTRIBUTES.contains(&name) => {
            return Err(format!(
                "the directory has truncated the values of `{name}`; export only the people, with `memberOf`"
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
