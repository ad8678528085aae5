//! What is visible, and which names are the same.

use proptest::prelude::*;

use super::fixture::LoginFixture;
use crate::name_normalisation::{
    first_invisible, fold_name, is_blank, is_valid_name, normalise_email, strip_invisible,
};
use crate::users::UserUpdate;

#[test]
fn emoji_and_the_names_of_every_script_are_visible() {
    for text in [
        "Zoë O’Neill",
        "علی\u{200c}رضا",
        "۱۴۰۰\u{200c}ها",
        "ന്\u{200d}",
        "क्\u{200d}ष",
        "ශ්\u{200d}රී",
        "র\u{200d}্যা",
        "葛\u{e0100}城",
        "👩\u{200d}👩\u{200d}👧",
        "👩🏽\u{200d}🚀",
        "🏳\u{fe0f}\u{200d}🌈",
        "❤\u{fe0f} 1\u{fe0f}\u{20e3}",
        "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
    ] {
        assert!(is_valid_name(text), "{text:?}");
        assert_eq!(strip_invisible(text), text);
    }
}

#[test]
fn what_draws_nothing_is_found_wherever_it_stands() {
    let hidden = "\u{85}\u{ad}\u{34f}\u{61c}\u{115f}\u{17b4}\u{180e}\u{200b}\u{200c}\u{200d}\u{2028}\u{202e}\u{2060}\u{2066}\u{2800}\u{3164}\u{fe0f}\u{feff}\u{ffa0}\u{fff9}\u{fffc}\u{1d173}\u{e0041}\u{e0100}";
    for c in hidden.chars() {
        for text in [format!("{c}kim"), format!("k{c}im"), format!("kim{c}")] {
            assert_eq!(first_invisible(&text), Some(c), "{text:?}");
            assert_eq!(
                (strip_invisible(&text), fold_name(&text)),
                ("kim".into(), "kim".into())
            );
        }
    }
    // One joiner has an effect. A row of them carries a message.
    for text in [
        "k\u{7}im",
        "ی\u{200c}\u{200c}ر",
        "❤\u{fe0f}\u{fe0f}",
        "🏴\u{e0068}\u{e0069}\u{e007f}",
    ] {
        assert!(first_invisible(text).is_some(), "{text:?}");
    }
}

#[test]
fn a_line_of_marks_without_a_letter_is_blank() {
    assert!(["", " \u{a0}", "\u{323}", "\u{17d2}\u{200d}"].map(is_blank) == [true; 4]);
    assert!(!is_blank("a\u{323}") && !is_blank("."));
}

#[test]
fn a_user_is_found_by_each_form_of_the_name_and_by_no_other_name() {
    let fixture = LoginFixture::new();
    let login = fixture.login();
    for (name, same, other) in [
        ("Jörg", "JO\u{308}RG", "Jorg"),
        ("kim", "ＫＩＭ", "k im"),
        ("νικος.π", "ΝΙΚΟΣ.Π", "νικο.π"),
        ("Weiß", "WEIẞ", "Weiss"),
        ("علی\u{200c}رضا", "علیرضا", "علی رضا"),
    ] {
        let user = login.add_user(&UserUpdate::named(name)).unwrap();
        assert_eq!(login.require_user(same).unwrap().id, user.id, "{same}");
        assert!(login.add_user(&UserUpdate::named(same)).is_err(), "{same}");
        assert_ne!(
            login.add_user(&UserUpdate::named(other)).unwrap().id,
            user.id
        );
    }
    assert_eq!(
        normalise_email("Ö@MÜLLER.example"),
        normalise_email("ö@xn--mller-kva.example")
    );
}

proptest! {
    #[test]
    fn folding_twice_is_folding_once(text in "[a-cÄẞİſǅ①ﬁ\u{301}\u{308}\u{34f}\u{200d}\u{a0} یر👩]{0,8}") {
        prop_assert_eq!(fold_name(&fold_name(&text)), fold_name(&text));
        prop_assert_eq!(fold_name(&strip_invisible(&text)), fold_name(&text));
    }
}
