//! Matches what somebody types into a search box against a user's names and address. Whoever hears a name on the
//! telephone does not know its accents, its kind of apostrophe, or the order in which the directory has its parts.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::name_normalisation::fold_name;

/// Each word that was typed, in its [`spellings`].
pub(crate) struct UserSearch(Vec<[String; 2]>);

/// How closely a user matches. The closest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MatchRank {
    UserName,
    WholeWords,
    PartsOfWords,
}

impl UserSearch {
    pub(crate) fn new(typed: &str) -> Self {
        let words = typed.split(|c: char| c.is_whitespace() || c == ',');
        let words = words.map(spellings).filter(|[word, _]| !word.is_empty());
        Self(words.collect())
    }

    pub(crate) fn matches_everybody(&self) -> bool {
        self.0.is_empty()
    }

    /// `None` unless `text` has every word, in any order. `text` has all the names and the address of the user `name`.
    pub(crate) fn rank(&self, name: &str, text: &str) -> Option<MatchRank> {
        let own = spellings(text);
        let has_each_word = |is_in: fn(&str, &str) -> bool| {
            let is_found = |word: &String| own.iter().any(|own| is_in(own, word));
            self.0.iter().all(|word| word.iter().any(is_found))
        };

        if !has_each_word(|text, word| text.contains(word)) {
            None
        } else if self.0 == Self::new(name).0 {
            Some(MatchRank::UserName)
        } else if has_each_word(|text, word| text.split([' ', ',']).any(|own| own == word)) {
            Some(MatchRank::WholeWords)
        } else {
            Some(MatchRank::PartsOfWords)
        }
    }
}

/// The text in plain letters, and again with the umlauts spelt out: `muller` and `mueller`.
fn spellings(text: &str) -> [String; 2] {
    // Folding would take the acute accent, which people type for an apostrophe, apart into a blank and a mark.
    let folded = fold_name(&text.replace(['\'', '’', '‘', 'ʼ', '`', '´'], ""));
    if folded.is_ascii() {
        return [folded.clone(), folded];
    }

    let spelt_out = (folded.replace('ä', "ae"))
        .replace(['ö', 'ø'], "oe")
        .replace('ü', "ue")
        .replace('å', "aa");
    [folded, spelt_out].map(|text| without_accents(&text))
}

fn without_accents(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in text.nfd().filter(|c| !is_combining_mark(*c)) {
        // Unicode does not take these apart.
        match letter {
            'ß' => plain.push_str("ss"),
            'æ' => plain.push_str("ae"),
            'œ' => plain.push_str("oe"),
            'þ' => plain.push_str("th"),
            'ø' => plain.push('o'),
            'ł' => plain.push('l'),
            'đ' | 'ð' => plain.push('d'),
            'ı' => plain.push('i'),
            other => plain.push(other),
        }
    }
    plain
}
