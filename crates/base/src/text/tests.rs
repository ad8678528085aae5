use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

#[test]
fn every_encoding_of_notepad_gives_the_same_text() {
    let wide = |text: &str, order: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(order).collect::<Vec<_>>()
    };
    for bytes in [
        "\u{feff}Müller".into(),
        b"M\xfcller".to_vec(),
        wide("\u{feff}Müller", u16::to_le_bytes),
        wide("\u{feff}Müller", u16::to_be_bytes),
        wide("Müller", u16::to_le_bytes),
        wide("Müller", u16::to_be_bytes),
    ] {
        assert_eq!(*decode(&bytes).unwrap(), "Müller");
    }
}

#[test]
fn what_is_no_plain_text_is_named() {
    for (bytes, name) in [
        (&b"PK\x03\x04"[..], "office"),
        (b"{\\rtf1", "RTF"),
        (b"%PDF-1", "PDF"),
        (b"ab\0", "binary"),
        (b"\xff\xfea", "binary"),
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
        "-----BEGIN A B-----\nQU=\nI=3D\n-----END A B-----",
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
