//! Lists of users, as people and directories write them.

use crate::roster::{self, RosterOptions, UserRoster};

/// 2030-06-15 at noon.
const NOW: crate::Seconds = 1_907_755_200;

fn read(bytes: &[u8], id_column: Option<&str>) -> Result<UserRoster, Vec<String>> {
    roster::read(
        bytes,
        RosterOptions {
            encoding: None,
            id_column,
            keep_going: false,
            now: NOW,
        },
    )
}

fn read_as(bytes: &[u8], label: &str) -> Result<UserRoster, Vec<String>> {
    let options = RosterOptions {
        encoding: encoding_rs::Encoding::for_label(label.as_bytes()),
        ..RosterOptions::default()
    };
    roster::read(bytes, options)
}

/// The whole list is refused, even with `--keep-going`.
#[track_caller]
fn is_refused_whole(text: &str, mistake: &str) {
    let options = RosterOptions {
        keep_going: true,
        ..RosterOptions::default()
    };
    let message = roster::read(text.as_bytes(), options)
        .expect_err(text)
        .concat();
    assert!(
        message.contains(mistake) && !message.contains("HASH"),
        "{text}: {message}"
    );
}

/// `name|email|groups|language|real name|id` for each person.
fn people(text: &str) -> String {
    let roster =
        read(text.as_bytes(), None).unwrap_or_else(|mistakes| panic!("{text}: {mistakes:?}"));
    let line = |one: &crate::users::UserUpdate| {
        let real = one.full_name.clone().or(one.given_name.clone());
        let fields = [
            Some(one.name.clone()),
            one.email.clone(),
            one.groups.as_ref().map(|all| all.join("+")),
            one.language.clone(),
            real,
            one.stable_id.clone(),
        ];
        fields
            .map(Option::unwrap_or_default)
            .join("|")
            .trim_end_matches('|')
            .to_owned()
    };
    Vec::from_iter(roster.people.iter().map(line)).join(" ")
}

#[test]
fn a_list_is_read_as_spreadsheets_and_shells_save_it() {
    for text in [
        "name,email,groups\nann,ann@example.com,a;b\n",
        "sep=;\nName;E-Mail;Groups;\n ann ;ann@example.com;\"a;b\";\n;;;\n",
        "\ngroups\tUser name\tmail\na, b\tann\tann@example.com",
        "name,email,groups\rann,ann@example.com,\"a,b\",\rann,ann@example.com,a|b\r",
        "name, email, group, group\nann, \"ann@example.com\", \"a\", b\n",
        "name,email,groups,note\r\n\u{200b}ann,ann@example.com,\"a\nb\",a 27\" screen\r\n\u{feff}name,email,groups,note\r\n",
        "name,email,groups\nann,ann@example.com,\"[\"\"a\"\", \"\"b\"\"]\"\n",
        "name,email,groups\nann,ann@example.com,\"['a', 'b']\"\n",
        " name |      email      | groups\n------+-----------------+-------\n ann  | ann@example.com | {a,b}\n(1 row)\n",
        "name,Proxy addresses,groups,given_name,enabled\nX'616e6e',smtp:a@b+SMTP:ann@example.com+SIP:c@d,a;b,NULL,1\n1 row selected.\n",
        "name,email,groups,MemberOf,status\nann,ann@example.com,a;b,Microsoft.ActiveDirectory.X,1\nleo,,,,0\n",
        "id,name,email,groups,status\n1,ann,ann@example.com,a;b,full-time\n",
    ] {
        assert_eq!(people(text), "ann|ann@example.com|a+b", "{text}");
    }
    assert_eq!(
        people("name,groups,displayName\nann,\"System.Admins,OU=A,DC=x\",Ann\u{200e}\tAbel\n"),
        "ann||System.Admins+OU=A,DC=x||Ann Abel"
    );
    let persian = "\u{639}\u{644}\u{6cc}\u{200c}\u{631}\u{636}\u{627}";
    assert_eq!(people(&format!("name\n{persian}\n")), persian);
}

#[test]
fn what_stands_above_the_columns_is_passed_over_and_named() {
    let clean = "name,email,groups\nann,ann@example.com,a\nben,ben@example.com,b\n";
    for (above, lines) in [
        ("Staff report,,\n,,\n", &[1][..]),
        ("Staff; all sites\n", &[1]),
        (
            "\n# Exported: 2030-01-31\n# Source: 27\" screens\n",
            &[2, 3],
        ),
        ("# Columns: name, email\n# by,ann@example.com\n", &[1, 2]),
        ("Exported by,ann@example.com\nName:,Staff\n\n", &[1, 2]),
        ("\"Staff\nof 2030\",,\n", &[1]),
        ("Values,,\n", &[1]),
        ("Staff\nUser,Contact,Access\n", &[1, 2]),
        ("User,,\n", &[1]),
        ("```csv\n", &[1]),
    ] {
        for (end, delimiter) in [("\n", ","), ("\r\n", ";"), ("\r", "\t")] {
            let text = format!("{above}{clean}")
                .replace('\n', end)
                .replace(',', delimiter);
            assert_eq!(people(&text), people(clean), "{text}");
            let notes = read(text.as_bytes(), None).unwrap().notes;
            assert_eq!(notes.len(), lines.len(), "{text}: {notes:?}");
            for (note, line) in notes.iter().zip(lines) {
                assert!(note.starts_with(&format!("skipped line {line},")), "{note}");
            }
        }
    }
    assert_eq!(people("```\nname\nann\n```\n"), "ann");
    assert_eq!(people("Staff\n\nname\nann\n"), "ann");
    assert_eq!(people("# name\nname\nann\n"), "ann");
    let message = read(b"Staff\n\nname,email\nann,nothing\n", None).unwrap_err();
    assert!(message[0].starts_with("line 4: "), "{message:?}");
}

#[test]
fn no_person_is_passed_over_or_taken_for_a_heading() {
    for sorted in [
        "ann,ann@example.com\nname,email\nzoe,zoe@example.com\n",
        "ann,staff\nname,groups\nzoe,staff\n",
        "ann\nname\nzoe\n",
        "ann;ann@example.com;a,b,c\nname;email;groups\nzoe;zoe@example.com;a\n",
    ] {
        is_refused_whole(
            sorted,
            "line 1: this line may be a user, but it comes before the header row on line 2",
        );
    }
    is_refused_whole("Who,Role\nann,user\n", "must name the columns");
    assert_eq!(people("name,role,app\nann,user,mail\n"), "ann");
    assert_eq!(people("#name,role\nann,user\n"), "ann");
    assert_eq!(people("name\nuser\nann\n"), "user ann");
}

#[test]
fn a_directorys_export_is_read_as_it_comes_without_those_who_have_left() {
    let id = "00000000-0000-0000-0000-000000000001";
    for (text, wanted) in [
        // Entra ID
        (
            "userPrincipalName,displayName,mail,id,accountEnabled\nann@x.example,Ann Abel,,ID,True\nleo@x.example,Leo,,,False\n",
            "ann@x.example||||Ann Abel|ID",
        ),
        // Microsoft 365
        (
            "Block credential,Display name,Object Id,Preferred language,User principal name\nFALSE,Ann,ID,es-MX,ann@x.example\nTRUE,Leo,,,leo@x.example\n",
            "ann@x.example|||es|Ann|ID",
        ),
        // Google Workspace
        (
            "First Name [Required],Email Address [Required],Status [READ ONLY]\nAnn,ann@x.example,Active\nLeo,leo@x.example,Suspended\n",
            "ann@x.example|ann@x.example|||Ann",
        ),
        // Active Directory
        (
            "#TYPE Microsoft.ActiveDirectory.Management.ADUser\r\nName,SamAccountName,MemberOf,ObjectGUID,userAccountControl\r\n\
             Ann Abel,aabel,\"CN=A,OU=B,DC=x;CN=C,CN=Users,DC=x CN=D,DC=x\",ID,512\r\nAnn Abel,aabel2,,,66048\r\nLeo,leo,,,514\r\n",
            "aabel||CN=A,OU=B,DC=x+CN=C,CN=Users,DC=x+CN=D,DC=x||Ann Abel|ID aabel2||||Ann Abel",
        ),
        // Okta
        (
            "User Id,user.login,user.email,Status,preferredLanguage,locale\nID,ann,ann@x.example,LOCKED_OUT,,fr_FR\n,leo,,DEPROVISIONED,,\n",
            "ann|ann@x.example||fr||ID",
        ),
        // Keycloak
        (
            "\"id\",\"username\",\"enabled\",\"firstName\"\n\"ID\",\"ann\",true,\"Ann\"\n,\"leo\",false,\n",
            "ann||||Ann|ID",
        ),
    ] {
        assert_eq!(
            people(
                &text
                    .replace("ID", id)
                    .replace(&format!("ObjectGU{id}"), "ObjectGUID")
            ),
            wanted.replace("ID", id)
        );
    }
}

#[test]
fn a_directorys_json_is_read_without_those_who_have_left_or_are_programs() {
    let id = "00000000-0000-0000-0000-000000000001";
    for (text, wanted) in [
        // Keycloak's realm. Ann has given herself an attribute.
        (
            r#"{ "realm": "shop", "groups": [{ "name": "x" }], "users": [
                { "id": "ID", "username": "ann", "firstName": "Ann", "enabled": true, "groups": ["/a", "/R&D, north"],
                  "attributes": { "locale": ["de"], "groups": ["admins"] }, "credentials": [{ "secretData": "x" }] },
                { "username": "ben", "email": "ben@x.example", "enabled": true, "groups": [] },
                { "username": "service-account-shop", "enabled": true, "serviceAccountClientId": "shop" },
                { "username": "leo", "enabled": false } ] }"#,
            "ann||/a+/R&D, north|de|Ann|ID ben|ben@x.example",
        ),
        // Microsoft Graph
        (
            r#"{ "@odata.context": "x", "value": [
                { "id": "ID", "userPrincipalName": "ann@x.example", "mail": null, "accountEnabled": true, "memberOf": [{ "id": "1" }] },
                { "userPrincipalName": "leo@x.example", "accountEnabled": false } ] }"#,
            "ann@x.example|||||ID",
        ),
        // Google's directory
        (
            r#"{ "users": [{ "id": "ID", "primaryEmail": "ann@x.example", "name": { "fullName": "Ann Abel" }, "suspended": false },
                { "primaryEmail": "leo@x.example", "suspended": true }] }"#,
            "ann@x.example|ann@x.example|||Ann Abel|ID",
        ),
        // Okta
        (
            r#"[{ "id": "ID", "status": "ACTIVE", "profile": { "login": "ann", "email": "ann@x.example", "userName": "ben", "groups": ["admins"] } },
                { "status": "SUSPENDED", "profile": { "login": "leo" } }]"#,
            "ann|ann@x.example||||ID",
        ),
        // A tool for LDAP
        (
            r#"[{ "uid": ["ann"], "givenName": ["Ann"], "memberOf": [null], "proxyAddresses": ["SIP:a@b"] },
                { "uid": ["ben"], "memberOf": ["CN=A,DC=x"], "proxyAddresses": ["SMTP:b@c"] },
                { "uid": ["leo"], "deletedDateTime": "2026-01-01" }, { "uid": ["max"], "blocked": true }]"#,
            "ann||||Ann ben|b@c|CN=A,DC=x",
        ),
        // PowerShell's ConvertTo-Json
        (
            "\u{feff}[\r\n{ \"SamAccountName\": \"ann\", \"Enabled\": true, \"proxyAddresses\": [\"smtp:a@b\", \"SMTP:ann@x.example\"], \"MemberOf\": [\"CN=A,DC=x\"] }]",
            "ann|ann@x.example|CN=A,DC=x",
        ),
    ] {
        assert_eq!(people(&text.replace("ID", id)), wanted.replace("ID", id));
    }
}

#[test]
fn an_export_whose_status_was_not_fetched_is_refused() {
    for text in [
        r#"{ "value": [{ "userPrincipalName": "ann" }] }"#,
        r#"[{ "UserPrincipalName": "ann", "AccountEnabled": null }]"#,
        "UserPrincipalName,AccountEnabled\nann,\n",
        "UserPrincipalName,BlockCredential\nann,\n",
        "SamAccountName,userAccountControl\nann,\n",
        "SamAccountName,accountExpires\nann,0\n",
        "dn: CN=Ann,DC=x\nsAMAccountName: ann\n",
        "name,enabled\nann,\n",
    ] {
        is_refused_whole(text, "has no account status");
    }

    let partly = b"SamAccountName,userAccountControl\nann,512\nleo,\n";
    let message = read(partly, None).unwrap_err().concat();
    assert!(message.contains("expected a number"), "{message}");
}

#[test]
fn groups_that_microsofts_tools_have_not_fetched_stay_as_they_are() {
    for text in [
        r#"[{ "UserPrincipalName": "ann", "AccountEnabled": true, "MemberOf": null, "Groups": null }]"#,
        "UserPrincipalName,AccountEnabled,MemberOf\nann,True,\n",
    ] {
        let roster = read(text.as_bytes(), None).unwrap();
        assert_eq!(roster.people[0].groups, None, "{text}");
    }
}

#[test]
fn a_refusal_of_json_repeats_no_hash() {
    for (text, mistake) in [
        (
            r#"{ "value": "[{\"password\":\"HASH\"}]" }"#,
            "unexpected text at line 1",
        ),
        (r#"["ann:HASH"]"#, "unexpected text"),
        (
            r#"Connected. [{"name":"ann","password":"HASH"}]"#,
            "JSON after other text",
        ),
        (
            r#"[{ "value": [{ "password": "HASH" }] }]"#,
            "must have users",
        ),
    ] {
        let message = read(text.as_bytes(), None).unwrap_err().concat();
        assert!(
            message.contains(mistake) && !message.contains("HASH"),
            "{message}"
        );
    }
}

#[test]
fn json_beyond_the_limits_is_refused() {
    let members = String::from_iter((0..500).map(|number| format!(r#", "c{number}": 1"#)));
    for (text, mistake) in [
        (
            format!(r#"[{{ "name": "ann"{members} }}]"#),
            "at most 500 columns",
        ),
        (
            format!("[{}", "{},".repeat(200_001)),
            "at most 100000 enabled people",
        ),
        (
            format!(r#"[{{ "name": {}"#, "[".repeat(200)),
            "recursion limit",
        ),
    ] {
        let message = read(text.as_bytes(), None).unwrap_err().concat();
        assert!(message.contains(mistake), "{message}");
    }
}

#[test]
fn what_was_assumed_or_left_out_is_said() {
    let roster = read(
        b"name;emial;Number;enabled\r\nlukasz;l@example.com;7;yes\r\nleo;;8;no\r\n",
        Some("number"),
    )
    .unwrap();
    assert_eq!(roster.ignored_columns, ["emial"]);
    assert_eq!(roster.people[0].stable_id.as_deref(), Some("7"));
    let notes = roster.notes.join("\n");
    assert!(
        notes.contains("disabled, are treated as not listed: 1"),
        "{notes}"
    );
    let roster = read(
        b"name,email,groups,note\nann,a@b,x\nben,b@c\ncat,c@d\n",
        None,
    )
    .unwrap();
    assert_eq!(
        roster.notes,
        ["missing cells in short lines are treated as empty (short lines: 2, starting at line 3)"]
    );
}

#[test]
fn a_bad_list_is_refused_by_the_editors_line() {
    for (text, mistake) in [
        (&b""[..], "must name the columns"),
        (
            b"ann,ann@example.com\n",
            "It has \"ann\", \"ann@example.com\"",
        ),
        (b"name\n", "contains no users"),
        (b"name,email,email\n", "\"email\" twice"),
        (
            b"name,email\nann,a@b\nAnn,c@d\n",
            "line 3: Ann also appears on line 2",
        ),
        (
            b"name,site\nAnn Abel,north\nAnn Abel,south\n",
            "line 3: Ann Abel also appears",
        ),
        (
            b"name,objectid\nann,1\nben,1\n",
            "line 3: the id of ben also",
        ),
        (
            b"\r\nname,email\r\n\r\nann,a@b\r\n\r\nben,nothing\r\n",
            "line 6: \"nothing\" is not an email address",
        ),
        (
            b"name,email\nann,\"a@b\nBcc: c@d\"\n",
            "not an email address",
        ),
        (b"name,email\nann,a..b@c\n", "not an email address"),
        (
            b"name,email\n,a@b\n",
            "line 2: the column \"name\" is empty",
        ),
        (
            b"name,groups\nann,a,b\n",
            "line 2: this line has more cells",
        ),
        (
            b"name,groups\nann,System.Object[]\n",
            "joined by semicolons",
        ),
        (
            b"name,email,groups\nann,a@b,x\nben;b@c;x\n",
            "line 3: this line is not delimited by ','",
        ),
        (
            b"name,email,groups\nann,a@b,x\nben,ben@exa",
            "line 3: this line has 2 of 3 cells",
        ),
        (
            b"name,email\nann,a@b\nTotal: 1\n",
            "line 3: this line has 1 of 2 cells",
        ),
        (
            b"name,groups\nann,x\ngroups,name\nx,ben\n",
            "line 3: this looks like a second header row",
        ),
        (
            b"name,note\nann,\nben,\"open\ncat,\n",
            "line 3: a quotation mark is not closed",
        ),
        (
            b"name,note\nann,\"open\nben,\ncat,27\"\n",
            "line 2: a quotation mark is not closed",
        ),
        (
            b"name,enabled\nann,true\nben,\n",
            "line 3: the column \"enabled\" has \"\"",
        ),
        (b"name,email\nann,a@b\n#ben,c@d\n", "looks like a comment"),
        (b"name,enabled\nann,maybe\n", "\"enabled\" has \"maybe\""),
        (
            b"name,status\nann,active\nben,away\n",
            "line 3: the column \"status\"",
        ),
        (
            br#"[{ "name": ["ann", "ben"] }]"#,
            "expected a single text value",
        ),
        (
            br#"[{ "name": "leo", "status": { "Value": "SUSPENDED" } }]"#,
            "the column \"status\"",
        ),
        (
            br#"[{ "name": "ann", "groups": ["a", "@{name=b}"] }]"#,
            "the column \"groups\"",
        ),
        (b"[]", "contains no users"),
        (br#"{ "realm": "shop" }"#, "missing field `users`"),
        (
            b"[{ \"name\": \"ann\" },\n{ \"name\": \"be",
            "EOF while parsing a string at line 2",
        ),
        (
            br#"[{ "name": "ann" }] [{ "name": "ben" }]"#,
            "must be one list",
        ),
        (
            br#"{ "value": [{ "name": "ann" }], "@odata.nextLink": "x" }"#,
            "only one page",
        ),
        (
            br#"{ "users": [{ "name": "ann" }], "nextPageToken": "x" }"#,
            "only one page",
        ),
        (
            br#"[{ "name": "ann", "enabled": true }, { "name": "ben" }]"#,
            "entry 2: the column \"enabled\"",
        ),
        (
            br#"[{ "name": "ann", "groups": [{ "name": "a" }] }]"#,
            "entry 1: the column \"groups\"",
        ),
        (
            br#"[{ "name": "ann", "displayName": { "de": "Ann" } }]"#,
            "expected a single text value",
        ),
        (b"name\nan\x1bn\n", "invisible character U+001B"),
        (
            "name\nbe\u{200c}n\n".as_bytes(),
            "invisible character U+200C",
        ),
        (
            "name\nbj\u{fffd}rn\n".as_bytes(),
            "a character was corrupted",
        ),
        (b"name\nbj\xc3\xb6rn\nzo\xe9\n", "line 3 is not valid UTF-8"),
    ] {
        let message = read(text, None).unwrap_err().concat();
        assert!(
            message.contains(mistake),
            "{}: {message}",
            text.escape_ascii()
        );
    }
}

#[test]
fn a_list_that_is_cut_off_or_misread_is_refused_even_when_told_to_keep_going() {
    for (rest, mistake) in [
        ("cem,cem@", "may be truncated"),
        ("cem\n", "1 of 2 cells"),
        ("cem;c@x\n", "not delimited by"),
        ("cem,\"c@x\ndora,d@x\n", "not closed"),
        ("email,name\nc@x,cem\n", "second header row"),
        ("c,1\nd,2\ne,3\n", "most entries are invalid"),
    ] {
        is_refused_whole(&format!("name,email\nann,a@x\nben,b@x\n{rest}"), mistake);
    }
    let page = |about| format!(r#"{{ "users": [{{ "name": "ann" }}], {about} }}"#);
    for about in [
        r#""total": 2"#,
        r#""totalResults": "2""#,
        r#""start": 50"#,
        r#""has_more": true"#,
        r#""next": "x""#,
        r#""_links": { "next": { "href": "x" } }"#,
        r#""links": [{ "rel": "next" }]"#,
        r#""meta": { "pagination": { "total_pages": 2 } }"#,
        r#""response_metadata": { "next_cursor": "x" }"#,
    ] {
        is_refused_whole(&page(about), "only one page");
    }
    let whole = r#""total": 1, "start": 0, "page": 1, "limit": 50, "next": null, "has_more": false, "nextPageToken": """#;
    assert_eq!(people(&page(whole)), "ann");
}

#[test]
fn no_piece_of_a_groups_name_becomes_a_group() {
    let json = |groups: &str| format!(r#"[{{ "name": "ann", "groups": {groups} }}]"#);
    let csv = |cell: &str| format!("name,groups\nann,\"{}\"\n", cell.replace('"', "\"\""));
    for (text, wanted) in [
        (json(r#"["{desk}"]"#), "{desk}"),
        (json(r#"["[desk]"]"#), "[desk]"),
        (json(r#"["'desk'"]"#), "'desk'"),
        (json(r#"["[\"desk\"]"]"#), r#"["desk"]"#),
        (json(r#"["\u212aeys", "a", "a"]"#), "\u{212a}eys+a"),
        (csv(r#"{"sales, north",desk}"#), "sales, north+desk"),
        (csv("['a;b', 'desk']"), "a;b+desk"),
        (csv("[a] desk [b]"), "[a] desk [b]"),
        (csv("{desk}|{b}"), "{desk}+{b}"),
        (csv("desk';b"), "desk'+b"),
        (csv(r"CN=a\;desk\, b,DC=x;c"), r"CN=a\;desk\, b,DC=x+c"),
    ] {
        assert_eq!(people(&text), format!("ann||{wanted}"), "{text}");
    }
    for (text, mistake) in [
        (csv("sales, north|readers"), "two ways"),
        (csv("R|D;staff"), "two ways"),
        (csv("sales, north") + "ben,a|b\n", "two ways"),
        (json(r#""{desk}""#), "two ways"),
        (
            json(r#""a, b" }, { "name": "ben", "groups": ["c", "d"]"#),
            "two ways",
        ),
        (
            json(r#"[" desk"]"#),
            "\" desk\" begins or ends with a space",
        ),
    ] {
        let message = read(text.as_bytes(), None).expect_err(&text).concat();
        assert!(message.contains(mistake), "{text}: {message}");
    }
}

#[test]
fn whoever_is_locked_or_has_expired_counts_as_not_listed() {
    for (title, stays, left) in [
        ("nsAccountLock", "", "TRUE"),
        (
            "Block sign in (Yes/No) [accountEnabled] Required",
            "No",
            "Yes",
        ),
        ("pwdAccountLockedTime", "20300101000000Z", "000001010000Z"),
        ("sambaAcctFlags", "[U ]", "[DU ]"),
        ("shadowExpire", "-1", "20000"),
        (
            "accountExpires",
            "9223372036854775807",
            "132249024000000000",
        ),
        ("accountExpires", "0", "/Date(1580428800000)/"),
        (
            "krbPrincipalExpiration",
            "20300615130000Z",
            "20300615110000Z",
        ),
        (
            "AccountExpirationDate",
            "6/15/2030 1:00:00 PM",
            "6/15/2030 12:30:00 AM",
        ),
        ("AccountExpirationDate", "01.07.2030 00:00:00", "1/2/2030"),
        (
            "AccountExpirationDate",
            "1/1/1601",
            "2030-06-15T13:00:00+02:00",
        ),
    ] {
        let text = format!("name,{title}\nann,{stays}\nleo,{left}\n");
        assert_eq!(people(&text), "ann", "{text}");
    }
    for unclear in ["1/7/2030", "1/7/30", "soon", "20300101", "31/31/2030"] {
        let text = format!("name,accountExpires\nann,{unclear}\n");
        let message = read(text.as_bytes(), None).expect_err(&text).concat();
        assert!(message.contains("expected a date such as"), "{message}");
    }
}

#[test]
fn a_list_response_of_scim_is_read_if_it_is_whole() {
    let response = |total| {
        format!(
            r#"{{ "totalResults": {total}, "startIndex": 1, "itemsPerPage": 2, "Resources": [
                {{ "userName": "ann", "active": true, "name": {{ "formatted": "Ann Abel" }},
                   "emails": [{{ "value": "home@x" }}, {{ "value": "ann@x", "primary": true }}],
                   "groups": [{{ "value": "7", "display": "sales, north" }}] }},
                {{ "userName": "leo", "active": false }}] }}"#
        )
    };
    assert_eq!(people(&response(2)), "ann|ann@x|sales, north||Ann Abel");
    is_refused_whole(
        &response(3),
        "according to the JSON member \"totalResults\"",
    );
    let joined = r#"[{ "schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], "userName": "ann", "emails": [{ "value": "ann@x" }] }]"#;
    assert_eq!(people(joined), "ann|ann@x");
}

#[test]
fn ldif_is_read_with_groups_from_either_side() {
    let openldap = "version: 1\n\n# a comment\n  that goes on\ndn: ou=people,dc=x\nobjectClass: organizationalUnit\n\n\
        dn: cn=Abel\\2C Ann,dc=x\nuid: 17\ncn:: QmrDtnJu\nmail: ann@x\nmail: other@x\njpegPhoto:< file:///photo\nmemberOf: cn=a,\n dc=x\n\n\
        dn: uid=ben,dc=x\nuid: benjamin\nuid: ben\n\n\
        dn: cn=A,dc=x\nmember: CN=abel\\, ann, DC=x\n\n\
        dn: cn=b,dc=x\nuniqueMember: cn=Abel\\, Ann,dc=x#'01'B\nuniqueMember: uid=ben\\,dc=x\n\n\
        dn: cn=c,dc=x\nmemberUid: ben\n";
    assert_eq!(
        people(openldap),
        "17|ann@x|cn=A,dc=x+cn=b,dc=x||Björn ben||cn=c,dc=x"
    );
    let ldifde = "\r\ndn: CN=Ann,DC=x\r\nchangetype: add\r\nobjectClass: user\r\nname: Ann\r\nsAMAccountName: ann\r\n\
        objectGUID:: \r\n AAECAwQFBgcICQoLDA0ODw==\r\nuserAccountControl: 512\r\naccountExpires: 0\r\n\r\n\
        dn: CN=Leo,DC=x\r\nobjectClass: user\r\nsAMAccountName: leo\r\nuserAccountControl: 514\r\n\r\n\
        dn: CN=PC,DC=x\r\nobjectClass: user\r\nobjectClass: computer\r\nsAMAccountName: PC$\r\n\r\n\
        dn: CN=Empty,DC=x\r\nobjectClass: group\r\nsAMAccountName: empty\r\n\r\n";
    assert_eq!(
        people(ldifde),
        "ann|||||03020100-0504-0706-0809-0a0b0c0d0e0f"
    );

    for (rest, mistake) in [
        (
            "\nsearch: 2\nresult: 4 Size limit exceeded\n",
            "line 5: the search ended with",
        ),
        ("\nSize limit exceeded (4)\n", "size limit"),
        ("\n# pagedresults: cookie=AQ==\n", "more pages"),
        ("\n# extended LDIF\n", "this LDIF is truncated"),
        ("mail: ann@exa", "this LDIF is truncated"),
        (
            "\ndn: cn=a\nmember;range=0-1499: uid=ann,dc=x\n",
            "truncated the values of `member`",
        ),
        ("changetype: delete\n", "describes changes"),
        ("dn: uid=ben,dc=x\n", "line 3: expected an empty line"),
        ("\nuserPassword: HASH\n", "must begin with `dn:`"),
        ("userPassword:: HASH!\n", "expected base64"),
        ("HASH\n", "line 3: expected `attribute: value`"),
        ("mail:< file:///address\n", "expected a single text value"),
    ] {
        is_refused_whole(&format!("dn: uid=ann,dc=x\nuid: ann\n{rest}"), mistake);
    }
}

#[test]
fn groups_that_the_directory_has_cut_off_are_the_mistake_of_one_entry() {
    let text = "dn: uid=ann\nuid: ann\nmemberOf: cn=a,dc=x\ndirectReports;range=0-1499: uid=ben\n\n\
        dn: uid=ben\nuid: ben\nmemberOf:\nmemberOf;range=0-1499: cn=a,dc=x\n\n\
        dn: uid=cy\nuid: cy\n";
    let message = read(text.as_bytes(), None).unwrap_err().concat();
    assert!(
        message.contains("line 6") && message.contains("has truncated"),
        "{message}"
    );

    let options = RosterOptions {
        keep_going: true,
        ..RosterOptions::default()
    };
    let people = roster::read(text.as_bytes(), options).unwrap().people;
    let found = people
        .iter()
        .map(|one| (&*one.name, one.groups.iter().flatten().count()));
    assert_eq!(Vec::from_iter(found), [("ann", 1), ("cy", 0)]);
}

#[test]
fn one_odd_entry_changes_nobody_else_and_keeps_nobody_in() {
    let options = crate::roster::RosterOptions {
        keep_going: true,
        now: 1_800_000_000,
        ..Default::default()
    };
    let read = |text: &str| crate::roster::read(text.as_bytes(), options).unwrap();
    let entry = |uid: &str, more: &str| {
        format!("dn: cn=Mx {uid},dc=e\nobjectClass: inetOrgPerson\nuid: {uid}\n{more}\n")
    };
    let ldif = [
        (
            "ann",
            "mail: ann@example.com\nkrbPrincipalExpiration: 19700101000000Z\n",
        ),
        (
            "ben",
            "mail: ben@example.com\nemail: b@example.org\nuserPrincipalName: b@corp\n",
        ),
        ("cy", "uid: cyril\n"),
        ("di", "mail: di@example.com\nnsAccountLock: true\n"),
        ("di", ""),
    ];
    let list = read(&String::from_iter(ldif.map(|(uid, more)| entry(uid, more))));
    let people = list
        .people
        .iter()
        .map(|one| (&*one.name, one.email.as_deref().unwrap()));
    assert_eq!(
        Vec::from_iter(people),
        [("ann", "ann@example.com"), ("ben", "ben@example.com")]
    );
    assert_eq!(
        Vec::from_iter(list.spared.iter().map(|one| &*one.name)),
        ["cy", "cyril"]
    );

    let list = read(
        "name,email,groups,enabled\nann,,a,true\ndi,di@example.com,a,false\neve,di@example.com,\"CN=x|desk|CN=y,DC=e\",true\n",
    );
    assert!(list.skipped[0].contains("two ways"));
    assert_eq!(list.spared, [crate::users::UserUpdate::named("eve")]);
    let list =
        read(r#"[{"username":"ann","groups":"sales, desk"},{"username":"ben","groups":"a,b"}]"#);
    assert!(list.skipped[0].contains("two ways") && list.people.len() == 1);
}

#[test]
fn every_id_of_scim_is_stable_and_one_odd_id_turns_off_no_others() {
    let scim = r#"{"Resources":[{"id":"7","userName":"ann"},{"id":"a@b","userName":"bob"}]}"#;
    assert_eq!(people(scim), "ann|||||7 bob|||||a@b");
    let table = "id,name\n4810000000000001,ann\n4810000000000002,bob\n481,cy\n";
    assert!(people(table).ends_with("bob|||||4810000000000002 cy|||||481"));
}

#[test]
fn scim_counts_in_any_case_and_only_its_users_are_people() {
    let list = r#"{"totalresults":3,"RESOURCES":[
        {"ID":"1","UserName":"ann","Name":{"GivenName":"Ann"},"Groups":[{"Value":"9","Display":"staff"}],
         "Emails":[{"Value":"ann@home.example"},{"Value":"ann@example.com","Primary":"True"}]},
        {"id":"2","username":"bob","emails":[{"value":"bob@home.example"},{"value":"bob@example.com","TYPE":"Work"}]},
        {"id":"9","Schemas":["urn:ietf:params:scim:schemas:core:2.0:Group"],"displayName":"staff"}]}"#;
    assert_eq!(
        people(list),
        "ann|ann@example.com|staff||Ann|1 bob|bob@example.com||||2"
    );
    assert_eq!(
        read(list.as_bytes(), None).unwrap().notes,
        ["SCIM resources that are not users: 1"]
    );
    for other in [
        r#"[{"id":"User","name":"User","meta":{"resourceType":"ResourceType"}}]"#,
        r#"{"Resources":[{"id":"urn:x","name":"User","attributes":[]}]}"#,
        r#"{"Resources":[{"id":"1","displayName":"staff","email":"staff@example.com","members":[]}]}"#,
    ] {
        is_refused_whole(other, "no users, only SCIM resources");
    }
    is_refused_whole(
        r#"{"Resources":[{"userName":"ann","active":true,"Active":false}]}"#,
        "twice, in two spellings",
    );
}

#[test]
fn a_primary_group_counts_and_one_that_the_file_lacks_is_named() {
    let list = "dn: uid=ann,dc=a\nuid: ann\ngidNumber: 500\n\ndn: uid=bob,dc=a\nuid: bob\ngidNumber: 100\nmemberOf: CN=staff, DC=a\n\n\
        dn: cn=Staff,dc=a\nobjectClass: posixGroup\ngidNumber: 500\n\n\
        dn: cn=Cy,dc=a\nuid: cy\nprimaryGroupID: 513\n\ndn: cn=Di,dc=b\nuid: di\nprimaryGroupID: 513\n\n\
        dn: cn=Domain Users,dc=a\nobjectClass: group\nobjectSid:: AQUAAAAAAAUVAAAAAQAAAAIAAAADAAAAAQIAAA==\n\n\
        dn: cn=Domain Users,dc=b\nobjectClass: group\nobjectSid: S-1-5-21-4-5-6-513\n";
    assert_eq!(
        people(list),
        "ann||cn=Staff,dc=a bob||cn=Staff,dc=a cy||cn=Domain Users,dc=a di||cn=Domain Users,dc=b"
    );
    let notes = read(list.as_bytes(), None).unwrap().notes;
    assert!(
        notes[0].starts_with("people whose primary group is omitted") && notes[0].ends_with(": 1"),
        "{notes:?}"
    );
}

#[test]
fn a_primary_group_is_left_out_if_it_is_in_doubt_or_would_replace_the_groups_given_by_hand() {
    let group = |dn| format!("dn: {dn}\nobjectClass: posixGroup\ngidNumber: 500\n\n");
    let ann = "dn: uid=ann,dc=a\nuid: ann\ngidNumber: 500\n\n";
    let other = "dn: cn=c,dc=a\nmemberUid: cy\n";
    for list in [
        format!("{ann}{}", group("cn=a,dc=a")),
        format!("{ann}{}{}{other}", group("cn=a,dc=a"), group("cn=b,dc=a")),
        format!("{ann}{}{other}", group("cn=a,dc=b")),
    ] {
        let roster = read(list.as_bytes(), None).unwrap();
        assert_eq!(roster.people[0].groups, None, "{list}");
        assert!(
            roster.notes[0].contains("primary group is omitted"),
            "{list}"
        );
    }
}

#[test]
fn machines_trusts_and_deleted_entries_are_no_people() {
    for other in [
        "dn: cn=pc,dc=a\nuid: pc$",
        "dn: cn=pc,dc=a\nuid: pc\nuserAccountControl: 4096",
        "dn: cn=partner,dc=a\nuid: partner\nuserAccountControl: 2080",
        "dn: cn=partner,dc=a\nuid: partner\nsAMAccountType: 805306370",
        "dn: cn=pc,dc=a\nuid: pc\nsambaAcctFlags: [W          ]",
        "dn: cn=partner,dc=a\nuid: partner\nobjectClass: sambaTrustedDomain",
        "dn: cn=x,dc=a\nuid: ann\nisDeleted: TRUE",
        "dn: nsuniqueid=1,uid=ann,dc=a\nuid: ann\nmail: old@example.com\nobjectClass: nsTombstone",
        "dn: uid=old,cn=Deleted Users,cn=accounts,dc=a\nuid: old",
        "dn: uid=old,ou=Deleted Users,dc=a\nuid: old",
        "dn: uid=sudo,cn=sysaccounts,cn=etc,dc=a\nuid: sudo",
        "dn: uid=host,dc=a\nuid: host\nobjectClass: device",
        "dn: CN=Old\\0ADEL:1,CN=Deleted Objects,DC=a\nuid: old",
    ] {
        assert_eq!(
            people(&format!(
                "{other}\n\ndn: uid=ann,dc=a\nuid: ann\nuserAccountControl: 512\n"
            )),
            "ann",
            "{other}"
        );
    }
    let csvde = "objectClass,sAMAccountName,userAccountControl\nuser,ann,512\ncomputer,pc,\ngroup,staff,\nuser,partner$,\n";
    assert_eq!(people(csvde), "ann");
    assert_eq!(people("name\nca$\n"), "ca$");
}

#[test]
fn a_shadow_expiry_of_zero_is_a_mistake_of_its_entry() {
    let message = read(b"dn: uid=ann,dc=a\nuid: ann\nshadowExpire: 0\n", None)
        .unwrap_err()
        .concat();
    assert!(
        message.starts_with("line 1: the column \"shadowexpire\" has \"0\"")
            && message.contains("-1 for an account that never expires"),
        "{message}"
    );
}

#[test]
fn an_entry_that_has_lost_letters_is_skipped_with_the_remedy() {
    let options = RosterOptions {
        keep_going: true,
        ..RosterOptions::default()
    };
    for (title, cell) in [
        ("full_name", "J?rg M?ller"),
        ("given_name", "??"),
        ("surname", "?zdemir"),
        ("groups", "\"CN=???,DC=example\""),
        ("groups", "staff;B?ro"),
        ("email", "j?rg@example.com"),
    ] {
        // Without a last line break too, since a cut makes no question mark.
        let list = format!("name,{title}\nann,\nben,\ncem,{cell}");
        let roster = roster::read(list.as_bytes(), options).unwrap();
        let skipped = roster.skipped.concat();
        assert_eq!((roster.people.len(), &*roster.spared[0].name), (2, "cem"));
        assert!(
            skipped.starts_with("line 4: the column")
                && skipped.contains("`Export-Csv -Encoding UTF8`"),
            "{skipped}"
        );
    }
    is_refused_whole("name\nann\nj?rg\n??\n", "most entries are invalid");

    for (list, mistake) in [
        (
            "name,full_name\njo,Jos?\n".as_bytes(),
            "may have replaced a letter",
        ),
        // Saving a damaged list as UTF-8 brings no letter back.
        (
            "\u{feff}name,full_name\njo,J?rg\n".as_bytes(),
            "question marks",
        ),
        ("name,full_name\njo,JÃ¶rg\n".as_bytes(), "was corrupted"),
        (
            "name,full_name\njo,ZdenÄ›k KĹ™enek\n".as_bytes(),
            "was corrupted",
        ),
        ("name,full_name\njo,РћР»РµРі\n".as_bytes(), "was corrupted"),
        ("name,groups\njo,å–¶æ¥\u{ad}\n".as_bytes(), "was corrupted"),
        ("name,groups\njo,B\u{fffd}ro\n".as_bytes(), "was corrupted"),
    ] {
        let message = read(list, None).unwrap_err().concat();
        assert!(message.contains(mistake), "{message}");
    }
}

#[test]
fn a_list_in_a_code_page_is_read_only_under_its_name() {
    for (label, name, saved) in [
        ("windows-1252", "Jörg", &b"J\xf6rg"[..]),
        ("windows-1250", "Łukasz", b"\xa3ukasz"),
        ("windows-1251", "Иван", b"\xc8\xe2\xe0\xed"),
        ("shift_jis", "佐藤", b"\x8d\xb2\x93\xa1"),
    ] {
        let list = [b"name\r\nann\r\n", saved, b"\r\n"].concat();
        assert_eq!(read_as(&list, label).unwrap().people[1].name, name);

        let message = read(&list, None).unwrap_err().concat();
        assert!(
            message.starts_with("line 3 is not valid UTF-8; save the file as UTF-8, or")
                && message.contains("--encoding windows-1252"),
            "{message}"
        );
    }
}

#[test]
fn a_list_that_contradicts_its_named_encoding_is_refused() {
    for (label, name, mistake) in [
        ("windows-1251", "Иван".as_bytes(), "leave out --encoding"),
        ("windows-1252", b"\xc8\xe2\xe0\xed", "not in Windows-1252"),
        (
            "windows-1252",
            b"J\xf6rg Jos?",
            "may have replaced a letter",
        ),
        ("shift_jis", b"\x8d", "line 2 is not valid Shift_JIS"),
    ] {
        let list = [b"name,full_name\njo,", name, b"\n"].concat();
        let message = read_as(&list, label).unwrap_err().concat();
        assert!(message.contains(mistake), "{message}");
    }
}

#[test]
fn a_question_mark_or_an_accent_that_is_meant_stays() {
    for (list, expected) in [
        ("\u{feff}name,groups\nann,Lunch?\n", "ann||Lunch?"),
        ("name,groups\nzoë,Lunch?\n", "zoë||Lunch?"),
        ("name,note\nann,wh?t??\n", "ann"),
        ("name,full_name\njo,JOÃO\n", "jo||||JOÃO"),
        ("name,groups\njo,Kunder Å–Ö\n", "jo||Kunder Å–Ö"),
        // That group alone would be valid UTF-8 that was read as Windows-1252.
        ("name,groups\njo,Å–Z\nåsa,\n", "jo||Å–Z åsa"),
        ("name,full_name\njo,JOSÉ’S\n", "jo||||JOSÉ’S"),
    ] {
        assert_eq!(people(list), expected);
    }
}

#[test]
fn a_clean_name_is_told_from_its_misread_utf_8() {
    for name in [
        "MATÚŠ KOVAL",
        "Jan VÍŠEK",
        "ALEŠ KNÍŽEK",
        "MATÚŠ Tomáš",
        "Tomáš’s team",
        "ĽUBOŠ KRÍŽ",
        "RÓŻA ŁĘCKA",
        "JÓZEF GÓRSKI",
        "ÇAĞRI ÖZTÜRK",
        "GÜL ÇÖL",
        "ÅSA SJÖSTRÖM",
        "SØREN KJÆR",
        "ÞÓRÐUR MÄÄTTÄ",
        "ANDRÉ’S SŒUR",
        "RENÉ’S",
        "Strauß’ Team",
        "JOÃO CONCEIÇÃO",
        "Nguyễn",
        "Ștefan",
        "Иван",
        "Νίκος",
        "山田",
    ] {
        let list = |name: &str| format!("name,full_name\njo,{name}\n");
        assert_eq!(people(&list(name)), format!("jo||||{name}"));
    }

    for name in [
        "MATÚŠ",
        "VÍŠEK",
        "RÓŻA",
        "ÇAĞRI",
        "SØREN",
        "ANDRÉ",
        "JOÃO",
        "Nguyễn",
        "Ștefan",
        "Иван",
        "Νίκος",
        "山田",
    ] {
        let (misread, _, _) = encoding_rs::WINDOWS_1252.decode(name.as_bytes());
        let list = format!("name,full_name\njo,{misread}\n");
        let message = read(list.as_bytes(), None).unwrap_err().concat();
        assert!(message.contains("was corrupted"), "{name}: {message}");
    }
}

#[test]
fn groups_that_are_addresses_may_be_joined_by_spaces() {
    for (cell, groups) in [
        ("a@x.example  b@x.example", "a@x.example+b@x.example"),
        ("Sales a@x.example", "Sales a@x.example"),
        ("Domain Users", "Domain Users"),
        ("'a@x.example b@x.example'", "a@x.example b@x.example"),
    ] {
        assert_eq!(
            people(&format!("name,groups\nann,{cell}\n")),
            format!("ann||{groups}")
        );
    }

    // Whoever can name a group must not get into another by that name.
    for list in [
        "name,groups\nann,a@x.example b@x.example;staff\n",
        "name,groups\nann,a@x.example b@x.example\nben,staff;sales\n",
        r#"[{"name":"ann","groups":"a@x.example b@x.example"}]"#,
    ] {
        let message = read(list.as_bytes(), None).unwrap_err().concat();
        assert!(message.contains("can be read in two ways"), "{message}");
    }
}
