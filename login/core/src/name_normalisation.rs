//! The one rule for what is visible, and the one rule for which names and addresses are the same. Both rest on the
//! properties that Unicode gives its characters.

use std::borrow::Cow;

use icu_properties::props::{
    CanonicalCombiningClass, DefaultIgnorableCodePoint, Emoji, ExtendedPictographic,
    GraphemeClusterBreak, Ideographic, JoinControl, JoiningType, Script, VariationSelector,
};
use icu_properties::{CodePointMapData, CodePointSetData};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

pub(crate) const MAX_TEXT_LEN: usize = 254;
/// Unicode counts these as symbols, letters or marks, but they are blanks by design: of braille, of an embedded object,
/// of hieroglyphs, of Khitan and of music.
const BLANKS: &str = "\u{2800}\u{fffc}\u{13441}\u{13442}\u{16fe4}\u{1d159}";
const KEYCAP: char = '\u{20e3}';
const BLACK_FLAG: char = '\u{1f3f4}';
/// Tags after the black flag spell a region. These are the three that fonts draw: England, Scotland and Wales.
const REGIONS: [&str; 3] = ["gbeng", "gbsct", "gbwls"];

// --- What is visible

/// Removes the characters that draw nothing, move a terminal's cursor or turn the direction of the text.
pub fn strip_invisible(text: &str) -> String {
    let kept = text
        .char_indices()
        .filter(|&(at, c)| !is_hidden_at(text, at, c));
    kept.map(|(_, c)| c).collect()
}

/// The first character that [`strip_invisible`] drops.
pub(crate) fn first_invisible(text: &str) -> Option<char> {
    let found = text
        .char_indices()
        .find(|&(at, c)| is_hidden_at(text, at, c));
    found.map(|(_, c)| c)
}

/// Whether a line has nothing but blanks, and marks with no letter to stand on.
pub(crate) fn is_blank(line: &str) -> bool {
    line.chars()
        .all(|c| c.is_whitespace() || is_combining_mark(c) || draws_nothing(c))
}

/// At most 64 visible characters.
pub(crate) fn shorten(text: &str) -> String {
    let start = String::from_iter(strip_invisible(text).trim().chars().take(64));
    // The cut may have left a joiner that joins nothing.
    strip_invisible(&start)
}

pub fn is_valid_name(text: &str) -> bool {
    (1..=MAX_TEXT_LEN).contains(&text.len())
        && text.trim() == text
        && first_invisible(text).is_none()
}

/// Some characters draw nothing themselves, but change how their neighbours look. Those may stand where they do that.
fn is_hidden_at(text: &str, at: usize, c: char) -> bool {
    if !draws_nothing(c) {
        return false;
    }

    let before = &text[..at];
    let after = &text[at + c.len_utf8()..];
    let last = before.chars().next_back();
    let next = after.chars().next();
    let is_of_use = if CodePointSetData::new::<JoinControl>().contains(c) {
        joins(before, next)
    } else if CodePointSetData::new::<VariationSelector>().contains(c) {
        last.is_some_and(|last| has_variants(last, c, next))
    } else {
        is_in_a_flag(text, at)
    };
    !is_of_use
}

fn draws_nothing(c: char) -> bool {
    // The second class has the controls, the separators of lines, and the format characters that are no signs.
    let class = || CodePointMapData::<GraphemeClusterBreak>::new().get(c);
    c.is_control()
        || (!c.is_ascii()
            && (BLANKS.contains(c)
                || CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(c)
                || class() == GraphemeClusterBreak::Control))
}

/// Whether a joiner has an effect here: in an emoji, after a virama, or between the letters of a script that joins
/// them. The last two are the cases of UAX #31, section 2.3, and the conjuncts of Bengali and Sinhala.
fn joins(before: &str, next: Option<char>) -> bool {
    let is_picture = |c| CodePointSetData::new::<ExtendedPictographic>().contains(c);
    let is_virama = |c| {
        CodePointMapData::<CanonicalCombiningClass>::new().get(c) == CanonicalCombiningClass::Virama
    };
    let is_cursive = |c: char| {
        let kind = CodePointMapData::<JoiningType>::new().get(c);
        c.is_alphabetic() && kind != JoiningType::NonJoining && kind != JoiningType::Transparent
    };
    let is_drawn = |c: char| !c.is_ascii() && !c.is_whitespace() && !draws_nothing(c);

    let mut back = before.chars().rev();
    let last = back.next();
    let earlier = back.next();
    // An emoji may have a selector or a skin tone, and a letter a vowel sign.
    let follows = |is_base: &dyn Fn(char) -> bool| match last {
        Some('\u{fe0f}') => earlier.is_some_and(is_picture),
        Some(last) if is_drawn(last) => is_base(last) || earlier.is_some_and(is_base),
        _ => false,
    };

    last.is_some_and(is_virama)
        || next.is_some_and(|next| {
            (is_picture(next) && follows(&is_picture))
                || (is_virama(next) && last.is_some_and(is_drawn))
                || (is_drawn(next) && next.is_alphabetic() && follows(&is_cursive))
                || (is_cursive(next) && last.is_some_and(is_drawn))
        })
}

/// Whether `selector` chooses a form of `base`.
fn has_variants(base: char, selector: char, next: Option<char>) -> bool {
    if matches!(selector, '\u{fe0e}' | '\u{fe0f}') {
        // Digits count as emoji, but are one only on a keycap.
        return CodePointSetData::new::<Emoji>().contains(base)
            && (!base.is_ascii() || next == Some(KEYCAP));
    }

    let script = CodePointMapData::<Script>::new().get(base);
    !draws_nothing(base)
        && (CodePointSetData::new::<Ideographic>().contains(base)
            || [Script::Mongolian, Script::Myanmar].contains(&script))
}

fn is_in_a_flag(text: &str, at: usize) -> bool {
    let tag = |letter| char::from_u32(0xe0000 + u32::from(letter));
    let flag = |region: &str| {
        let tags = region.bytes().chain([0x7f]).filter_map(tag);
        String::from_iter([BLACK_FLAG].into_iter().chain(tags))
    };

    // The flag and each of its six tags have four bytes.
    let starts = (1..=6).filter_map(|tags| text.get(at.checked_sub(4 * tags)?..));
    starts
        .filter(|rest| rest.starts_with(BLACK_FLAG))
        .any(|rest| REGIONS.iter().any(|region| rest.starts_with(&flag(region))))
}

// --- What is the same

/// Names are the same if they differ only in case, in invisible characters, or in the form or width of a character.
/// That is Unicode's `NFKC_Casefold`, except that `ß` stays: Weiß and Weiss are two people.
pub(crate) fn fold_name(name: &str) -> String {
    if name.is_ascii() {
        return name.trim().to_ascii_lowercase();
    }
    let drawn = name.chars().filter(|c| c.is_ascii() || !draws_nothing(*c));
    let plain = String::from_iter(drawn.nfkc()).to_lowercase();
    // Lower case has two forms of sigma, and chooses by the letters around it.
    plain.trim().replace('ς', "σ").nfkc().collect()
}

/// Groups are the same if they differ only in whether an accent is a character of its own (NFC). A sign that NFC would
/// turn into ASCII, such as that for kelvin, stays.
pub(crate) fn normalise_group(group: &str) -> Cow<'_, str> {
    let composed = (!group.is_ascii()).then(|| String::from_iter(group.nfc()));
    (composed.filter(|text| !text.is_ascii())).map_or(Cow::Borrowed(group), Cow::Owned)
}

pub fn contains_group(groups: &[String], group: &str) -> bool {
    let group = normalise_group(group);
    groups.iter().any(|one| normalise_group(one) == group)
}

/// What releases up to `1edc691` stored as a user's `folded`. It differs only for rare characters.
pub(crate) fn legacy_fold_name(name: &str) -> String {
    let lower = name.trim().to_lowercase();
    lower.replace(['\u{200c}', '\u{200d}'], "").nfc().collect()
}

/// Addresses are the same if their local parts are the same name, and their domains are the same in the DNS.
pub(crate) fn normalise_email(address: &str) -> String {
    let address = fold_name(address);
    let in_ascii = |(local, host): (&str, &str)| {
        let host = url::Host::parse(host).ok()?;
        Some(format!("{local}@{host}"))
    };
    match address.rsplit_once('@') {
        Some(parts) if !parts.1.is_ascii() => in_ascii(parts).unwrap_or(address),
        _ => address,
    }
}

/// A test for the names and addresses that a person or a program could take for `text`: the same ones, and those that
/// look the same by a character of another script (UTS #39). Within ASCII people tell `rn` from `m`.
pub(crate) fn look_alike_test(text: &str) -> impl Fn(&str) -> bool {
    let look = |text: &str| String::from_iter(unicode_security::skeleton(text)).to_lowercase();
    let looks = move |text: &str| [look(text), look(&fold_name(text))];
    let own = plain_form(text);
    let own_looks = looks(text);
    let is_ascii = text.is_ascii();

    move |other| {
        let looks_alike = || looks(other).iter().any(|look| own_looks.contains(look));
        !own.is_empty()
            && (plain_form(other) == own || (!(is_ascii && other.is_ascii()) && looks_alike()))
    }
}

/// A name or an address without what a reader overlooks. A page shows several blanks as one.
pub(crate) fn plain_form(text: &str) -> String {
    Vec::from_iter(normalise_email(text).split_whitespace()).join(" ")
}

// --- Mail addresses

pub(crate) fn is_email_address(text: &str) -> bool {
    sendable_address(text).is_some()
}

/// A single address with its domain in ASCII. `None` if a character is special to a mail header or `sendmail`.
pub fn sendable_address(text: &str) -> Option<String> {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_alphanumeric() || c == '_')
            && part
                .chars()
                .all(|c| (c.is_alphanumeric() && !draws_nothing(c)) || ".-_+'=&#".contains(c))
            && !part.split('.').any(str::is_empty)
    };

    let (local, host) = text
        .split_once('@')
        .filter(|(local, host)| text.len() <= MAX_TEXT_LEN && is_part(local) && is_part(host))?;
    match host.is_ascii() {
        true => Some(text.to_owned()),
        false => Some(format!("{local}@{}", url::Host::parse(host).ok()?)),
    }
}
