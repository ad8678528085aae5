use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn wide(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

#[test]
fn every_unicode_encoding_of_notepad_gives_the_same_text() {
    for bytes in [
        "Müller".into(),
        "\u{feff}Müller".into(),
        wide("\u{feff}Müller", u16::to_le_bytes),
        wide("\u{feff}Müller", u16::to_be_bytes),
    ] {
        assert_eq!(*decode(&bytes).unwrap(), "Müller");
        assert_eq!(*decode_lossy(&bytes).unwrap(), "Müller");
    }
}

#[test]
fn a_code_page_is_refused_by_its_line_unless_it_is_named() {
    let ivan = b"a\r\nb\rc\n\xc8\xe2\xe0\xed";
    assert_eq!(
        decode(ivan).unwrap_err().to_string(),
        "line 4 is not valid UTF-8; save the file as UTF-8"
    );

    let named = |bytes: &[u8]| decode_as(bytes, encoding_rs::WINDOWS_1251).unwrap();
    assert_eq!(*named(ivan), "a\r\nb\rc\nИван");
    assert_eq!(*named("\u{feff}Иван".as_bytes()), "Иван");
    assert_eq!(
        *decode_lossy(b"Gr\xfc\xdfe").unwrap(),
        "Gr\u{fffd}\u{fffd}e"
    );
}

#[test]
fn what_is_no_plain_text_is_named() {
    for (bytes, name) in [
        (&b"PK\x03\x04"[..], "office"),
        (b"{\\rtf1", "RTF"),
        (b"%PDF-1", "PDF"),
        (b"a\nb\0", "line 2 has a zero byte"),
        (b"a\0b\0\xfc\0", "UTF-16 without a byte-order mark"),
        (b"\xff\xfea", "line 1 is not valid UTF-16LE"),
    ] {
        assert!(decode(bytes).unwrap_err().to_string().contains(name));
    }
    assert_eq!(
        read(Path::new("/dev/zero")).unwrap_err().kind(),
        io::ErrorKind::FileTooLarge
    );
}

#[test]
fn tidying_keeps_line_numbers_and_unquotes_only_a_whole_text() {
    assert_eq!(
        *tidy("\r\n> a\u{a0}= “b–c” \r\r\n>\r> d\u{200b}"),
        "\na = \"b-c\"\n\nd\n"
    );
    assert_eq!(*tidy("new\n> old"), "new\n> old\n");
    assert_eq!(
        parse_or_tidy("a–b", |text| Ok::<_, ()>(text.to_owned())).unwrap(),
        "a–b"
    );
}

#[test]
fn a_block_is_found_however_it_travelled() {
    for text in [
        "Hello\n> -----BEGIN A B-----\n> QU\n>\n> I=\n> -----END A B-----\n-- \nBob",
        "––-BEGIN A\u{a0}B––- QUI= —END A\nB—",
    ] {
        assert_eq!(
            *find_blocks(text)[0].to_pem(),
            "-----BEGIN A B-----\nQUI=\n-----END A B-----\n"
        );
    }
    let cut = &find_blocks("\n>> -----BEGIN A-----\nQU\nI?")[0];
    assert_eq!(
        (cut.is_complete, cut.quote_depth, cut.damaged_line),
        (false, 2, Some(4))
    );
}

#[test]
fn wrapped_json_gets_its_spaces_back() {
    assert_eq!(
        unwrap_json("Hi\n> {\"a\":\"12\n> 345 67\n> 8\"}\nBye").trim(),
        r#"{"a":"12345 67 8"}"#
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_block_survives_any_wrapping(body in "[A-Za-z0-9+/]{1,200}={0,2}", width in 1..90_usize, end in "[ \t]{0,2}(\r|\n|\r\n)(> ?){0,3}") {
        let lines: Vec<_> = body.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
        let found = find_blocks(&format!("-----BEGIN X-----{end}{}{end}-----END X-----", lines.join(&end)));
        prop_assert_eq!((&*found[0].body, found[0].is_complete), (&body, true));
    }
}
