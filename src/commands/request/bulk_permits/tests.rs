use super::*;

/// `X` and `Y` stand for two identities.
fn parsed(text: &str) -> Result<identities::IdentityList, String> {
    identities::parse(
        text.replace('X', &"ab".repeat(32))
            .replace('Y', &"CD".repeat(32))
            .as_bytes(),
    )
}

#[test]
fn a_table_out_of_a_spreadsheet_gives_each_identity_once() {
    let wanted = [0xab, 0xcd].map(|byte| IdentityHex::from_bytes([byte; 32]));
    for text in [
        "X\n\n  Y \r\n",
        "X\nY\nX",
        "\u{feff}identity\r\n\"X\"\r\n\"Y\"\r\n",
        "X,\nY,\n,\n",
        "X\nY;",
        "identity\tprevious\nX\tY,Y\nY\tX,X",
        "sep=;\nDevices\n\nuser;hash\n\"a;b\";X\nc, d;Y",
        "=\"X\"\n'Y",
        "old\tIdentity\nY\tX\nX\tY",
        "# all\nX\n# new\nY",
        "\"two\nlines\",X\nb,Y",
        " identity\n------\n X\n Y",
    ] {
        assert_eq!(parsed(text).expect(text).identities, wanted, "{text}");
    }
    assert_eq!(parsed("id\nX\nX").unwrap().notes.len(), 2);
}

#[test]
fn another_cell_may_hold_any_other_separator() {
    let wanted = [0xab, 0xcd].map(|byte| IdentityHex::from_bytes([byte; 32]));
    let signs = ["\t", ";", "|", ","];
    for (between, within) in signs.iter().flat_map(|one| signs.map(|other| (one, other))) {
        for table in [
            "identity_groups\nX_staff~vpn\nY_staff",
            "groups~roles_identity\nstaff~vpn~a~b_X\nstaff~vpn_Y",
            "X_staff~vpn\nY_staff~vpn",
            "X_~vpn\nY_staff",
            "a~b_X_c~d\ne_Y_f",
            "\"a~\nb\"_X\nc_Y",
            "old_identity\nY~a_X\nX~b_Y",
        ] {
            if *between != within {
                let text = table.replace('_', between).replace('~', within);
                assert_eq!(parsed(&text).expect(&text).identities, wanted, "{text}");
            }
        }
    }
}

#[test]
fn what_is_no_identity_is_named_by_line_and_cause() {
    for (text, expected) in [
        ("", "the file contains no identities"),
        (
            "X\n\nabc\n",
            "line 3: expected 64 hexadecimal digits, got 3",
        ),
        ("X0\nY", "line 1: expected 64"),
        ("1.23E+63\nY", "line 1: a spreadsheet has rounded"),
        (
            "X\nbob@example.com\nab-c",
            "line 2: this is a user's name, not the SHA-256 of an mpin_id; line 3: character 3",
        ),
        (
            "X0,staff;vpn",
            "line 1: expected 64 hexadecimal digits, got 65",
        ),
        (
            "identity;previous\nbob@example.com;X,Y",
            "line 2: this is a user's name",
        ),
        ("bob@example.com;X,Y", "line 1: "),
        ("hash;previous\nX0;X,Y", "line 2: "),
        ("hash;old;note\nX;Y;see,Y", "line 2: several columns"),
        ("X,Y", "line 1: several columns"),
        ("hash\tprevious\nX\tY,Y", "line 2: several columns"),
        ("a;1.23E+63\nb;Y", "line 1: a spreadsheet has rounded"),
        ("X\n\0", "line 2 has a zero byte"),
        ("X,\"a\nY,b", "line 1: a quotation mark"),
        ("identity,user\n,a\nX,b", "line 2: expected 64"),
        ("PK\x03\x04", "it is an office document"),
    ] {
        let error = parsed(text).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn what_is_not_whole_stands_beside_it() {
    assert_eq!(
        part_path(Path::new("a/b.ndjson")),
        Path::new("a/b.ndjson.part")
    );
}
