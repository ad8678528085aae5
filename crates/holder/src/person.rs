//! Verifies who owns a key. The operator writes the plan, and can put any key under a true name. So the owner of a key
//! reads out its six-word fingerprint, and whoever must rely on the key compares it.
//!
//! Six words are enough, because the owner has fixed them first. A forger needs about 2^66 slow hashes.

use std::fmt;

use base::error::{refused, usage};
use base::{Hash, Hex, Result};
use operator_protocol::holder::{HolderName, HolderPublic, ShareRecipient};
use operator_protocol::plan::{Approver, Plan, PlannedHolder};
use operator_protocol::words::{self, Typed};
use quorum::{Epoch, Holder, HolderKey, ManifestChain, SetKind};

use crate::keys::cheap;

const WORDS: usize = 6;
const SALT: &[u8] = b"dta person v1";
/// scrypt N = 2^15, r = 8: 32 MiB and about a tenth of a second.
const WORK_FACTOR: u8 = 15;

/// A name, and the keys that are said to belong to it in one role. It displays as "dave as a holder".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    pub name: HolderName,
    pub(crate) sign_key: HolderKey,
    /// An approver has no recipient.
    pub(crate) recipient: Option<ShareRecipient>,
}

/// A key owner whose fingerprint a holder has typed. Only [`Person::hear`] creates one.
#[derive(Clone, Debug)]
pub struct Heard(Person);

impl Person {
    /// The owner of a public file: as a holder, and as an approver.
    #[must_use]
    pub fn roles_of(public: &HolderPublic) -> [Self; 2] {
        [Some(public.recipient.clone()), None].map(|recipient| Self {
            name: public.name.clone(),
            sign_key: public.sign_key,
            recipient,
        })
    }

    /// The holders of a plan, and then its approvers. An entry that is the same in two sets appears once.
    #[must_use]
    pub fn all_in(plan: &Plan) -> Vec<Self> {
        let holders = plan.sets().flat_map(|(_, set)| &set.holders);
        let approvers = plan.approval.iter().flat_map(|it| &it.approvers);

        let mut people = Vec::new();
        for person in holders.map(Self::from).chain(approvers.map(Self::from)) {
            if !people.contains(&person) {
                people.push(person);
            }
        }
        people
    }

    #[must_use]
    pub fn role(&self) -> &'static str {
        match self.recipient {
            Some(_) => "as a holder",
            None => "as an approver",
        }
    }

    /// The six-word fingerprint of this person's keys. A holder who is to type it must not see it.
    #[must_use]
    pub fn words(&self) -> String {
        let all = words::of_hash(&self.hash().0);
        Vec::from_iter(words::split(&all).take(WORDS)).join(" ")
    }

    /// Compares the fingerprint that the true person has read out with that of these keys.
    pub fn hear(&self, text: &str) -> Result<Heard> {
        let name = &self.name;

        // A seventh word is a typing mistake, and must not raise the alarm of a false key.
        let count = words::split(text).count();
        if count != WORDS {
            let message = format!("expected {WORDS} words of {name}, but you gave {count}");
            return Err(usage(message)
                .remedy_is("give only the six words, on one line, with spaces between them"));
        }

        if !Typed::read(text, WORDS, name.as_str())?.begins(&self.hash()) {
            let message = format!("these words do not fit the key that the plan has for {self}");
            return Err(refused(message).remedy_is(format!(
                "have {name} read out the words \"{}\" again; if they still do not fit, the key is somebody \
                 else's, so do not answer, and call the other holders",
                self.role()
            )));
        }

        Ok(Heard(self.clone()))
    }

    /// Whether a manifest's entry has this name, this signing key and this recipient.
    pub(crate) fn is(&self, entry: &Holder) -> bool {
        let recipient = self.recipient.as_ref().map(ShareRecipient::to_recipient);
        entry.name == self.name.to_name()
            && entry.sign_key == self.sign_key
            && recipient.as_ref() == Some(&entry.recipient)
    }

    fn hash(&self) -> Hash {
        let mut keys = self.sign_key.as_bytes().to_vec();
        if let Some(recipient) = &self.recipient {
            keys.extend(recipient.to_string().bytes());
        }

        let work = if cheap::is_asked_for() {
            2
        } else {
            WORK_FACTOR
        };
        let mut hash = [0; 32];
        let cost = scrypt::Params::new(work, 8, 1, hash.len()).expect("the parameters are valid");
        scrypt::scrypt(&keys, SALT, &cost, &mut hash).expect("scrypt can give 32 bytes");
        Hex(hash)
    }
}

impl Heard {
    pub(crate) fn is_of(&self, person: &Person) -> bool {
        self.0 == *person
    }
}

impl From<&PlannedHolder> for Person {
    fn from(holder: &PlannedHolder) -> Self {
        Self {
            name: holder.name.clone(),
            sign_key: holder.sign_key,
            recipient: Some(holder.recipient.clone()),
        }
    }
}

impl From<&Approver> for Person {
    fn from(approver: &Approver) -> Self {
        Self {
            name: approver.name.clone(),
            sign_key: approver.sign_key,
            recipient: None,
        }
    }
}

impl fmt::Display for Person {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.role())
    }
}

/// An entry of a committed manifest that has a holder's signing key, but not her recipient. It displays as a warning. A
/// refusal would also block the reshare that repairs the entry.
#[derive(Clone, Copy, Debug)]
pub struct FalseEntry {
    kind: SetKind,
    epoch: Epoch,
}

impl FalseEntry {
    /// Reads the whole chain, because a later reshare may hide the entry. Never asks for a hardware key.
    #[must_use]
    pub fn latest(chain: &ManifestChain, holder: &HolderPublic) -> Option<Self> {
        let own = &holder.recipient;
        let is_own = |named: ShareRecipient| named == *own || named.is_tagged_form_of(own);

        let manifests = chain.manifests().iter().rev();
        let mut sets = manifests.flat_map(|signed| signed.manifest.sets());
        sets.find_map(|(kind, set)| {
            let entry = set.holder_by_key(&holder.sign_key)?;
            let is_true = entry.recipient.as_str().parse().is_ok_and(is_own);
            (!is_true).then_some(Self {
                kind,
                epoch: set.epoch(),
            })
        })
    }
}

impl fmt::Display for FalseEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Your {} share of epoch {} was sealed to a key that is NOT YOURS, so somebody else may have read it. If \
             this is news to you, call the other holders before you answer.",
            self.kind, self.epoch
        )
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// The vectors of docs/specification/holders.md, computed with Python's `hashlib.scrypt`.
    const AS_A_HOLDER: &str = "shell arm inside fantasy heavy heart";
    const AS_AN_APPROVER: &str = "swallow nothing mean state flight top";

    fn dave() -> Person {
        let sign_key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
        let recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
        Person {
            name: "dave".parse().unwrap(),
            sign_key: sign_key.parse().unwrap(),
            recipient: Some(recipient.parse().unwrap()),
        }
    }

    #[test]
    fn a_persons_words_are_those_of_the_specification() {
        let approver = Person {
            recipient: None,
            ..dave()
        };
        assert_eq!(dave().words(), AS_A_HOLDER);
        assert_eq!(approver.words(), AS_AN_APPROVER);
    }

    #[test]
    fn words_count_however_they_are_typed() {
        let numbered = (1..).zip(AS_A_HOLDER.split(' '));
        for typed in [
            format!(
                " \u{201c}{}.\u{201d}\r\n",
                AS_A_HOLDER.replace(' ', ",\u{a0}")
            ),
            AS_A_HOLDER.to_uppercase().replace(' ', "-"),
            String::from_iter(numbered.map(|(number, word)| format!("{number}. {word:.4}\t"))),
        ] {
            assert!(dave().hear(&typed).unwrap().is_of(&dave()), "{typed}");
        }
    }

    #[test]
    fn a_slip_is_told_from_a_false_key() {
        let (five, last) = AS_A_HOLDER.rsplit_once(' ').unwrap();
        let misfit = "these words do not fit the key that the plan has for dave as a holder";
        for (typed, message) in [
            (String::new(), "expected 6 words of dave, but you gave 0"),
            (
                format!("{five}{last}"),
                "expected 6 words of dave, but you gave 5",
            ),
            (
                format!("Dave: {AS_A_HOLDER}"),
                "expected 6 words of dave, but you gave 7",
            ),
            (
                format!("{five} q{last}"),
                "word 6 is not on the list of words",
            ),
            (format!("{five} zoo"), misfit),
            (format!("{last} {five}"), misfit),
            (AS_AN_APPROVER.to_owned(), misfit),
        ] {
            assert_eq!(dave().hear(&typed).unwrap_err().to_string(), message);
        }
    }
}
