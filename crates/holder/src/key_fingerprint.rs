//! Verifies who owns a key. The operator writes the plan, and can put any key under a true name. So the owner of a key
//! reads out its six-word fingerprint, and whoever must rely on the key compares it.
//!
//! Six words are enough, because the owner has fixed them first. A forger needs about 2^66 slow hashes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;

use base::error::{refused, usage};
use base::sync::lock;
use base::{Hash, Hex, Result};
use operator_protocol::fingerprint::{self, TypedFingerprint};
use operator_protocol::holder::{HolderName, HolderPublicKeys, ShareRecipient};
use operator_protocol::plan::{Approver, CeremonyPlan, PlannedHolder};
use quorum::{Epoch, Holder, HolderKey, ManifestChain, SetKind};

use crate::keys::cheap_test_kdf;

const FINGERPRINT_WORDS: usize = 6;
const SALT: &[u8] = b"dta person v1";
/// scrypt N = 2^15, r = 8: 32 MiB and about a tenth of a second.
const WORK_FACTOR: u8 = 15;

/// The hashes so far, by work factor and public keys. A plan is reviewed again when it is signed, and a mistyped
/// fingerprint repeats a whole form. Each would take seconds for 16 holders.
static KNOWN_HASHES: Mutex<BTreeMap<(u8, Vec<u8>), Hash>> = Mutex::new(BTreeMap::new());

/// A name, and the keys that are said to belong to it in one role. It displays as "dave as a holder".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimedKeyOwner {
    pub name: HolderName,
    pub(crate) sign_key: HolderKey,
    /// An approver has no recipient.
    pub(crate) recipient: Option<ShareRecipient>,
}

/// A key owner whose fingerprint a holder has typed. Only [`ClaimedKeyOwner::confirm_fingerprint`] creates one.
#[derive(Clone, Debug)]
pub struct ConfirmedKeyOwner(ClaimedKeyOwner);

impl ClaimedKeyOwner {
    /// The owner of a public file: as a holder, and as an approver.
    #[must_use]
    pub fn roles_of(public: &HolderPublicKeys) -> [Self; 2] {
        [Some(public.recipient.clone()), None].map(|recipient| Self {
            name: public.name.clone(),
            sign_key: public.sign_key,
            recipient,
        })
    }

    /// The holders of a plan, and then its approvers. An entry that is the same in two sets appears once.
    #[must_use]
    pub fn all_in(plan: &CeremonyPlan) -> Vec<Self> {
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
    pub fn fingerprint(&self) -> String {
        first_words(&self.hash())
    }

    /// Compares the fingerprint that the true person has read out with that of these keys.
    pub fn confirm_fingerprint(&self, text: &str) -> Result<ConfirmedKeyOwner> {
        let name = &self.name;

        // A seventh word is a typing mistake, and must not raise the alarm of a false key.
        let count = fingerprint::split_words(text).count();
        if count != FINGERPRINT_WORDS {
            let message = format!(
                "expected {FINGERPRINT_WORDS} words in the fingerprint of {name}, but you gave {count}"
            );
            return Err(usage(message)
                .remedy_is("give only the six words, on one line, with spaces between them"));
        }

        if !TypedFingerprint::parse(text, FINGERPRINT_WORDS, name.as_str())?
            .is_prefix_of(&self.hash())
        {
            let message =
                format!("this fingerprint does not match the key that the plan lists for {self}");
            return Err(refused(message).remedy_is(format!(
                "have {name} read out their fingerprint \"{}\" again. If it still does not match, the key is \
                 somebody else's. In that case, do not answer, and call the other holders",
                self.role()
            )));
        }

        Ok(ConfirmedKeyOwner(self.clone()))
    }

    /// Whether a manifest's entry has this name, this signing key and this recipient.
    pub(crate) fn matches_entry(&self, entry: &Holder) -> bool {
        let recipient = self.recipient.as_ref().map(ShareRecipient::to_recipient);
        entry.name == self.name.to_name()
            && entry.sign_key == self.sign_key
            && recipient.as_ref() == Some(&entry.recipient)
    }

    fn hash(&self) -> Hash {
        let recipient = self.recipient.as_ref().map(ToString::to_string);
        hash_keys(&self.sign_key, &recipient.unwrap_or_default())
    }
}

/// The six-word fingerprint of a holder in a manifest.
#[must_use]
pub fn fingerprint_of_entry(entry: &Holder) -> String {
    first_words(&hash_keys(&entry.sign_key, &entry.recipient.to_string()))
}

fn first_words(hash: &Hash) -> String {
    let all = fingerprint::from_hash(&hash.0);
    Vec::from_iter(fingerprint::split_words(&all).take(FINGERPRINT_WORDS)).join(" ")
}

/// An approver's `recipient` is empty.
fn hash_keys(sign_key: &HolderKey, recipient: &str) -> Hash {
    let mut keys = sign_key.as_bytes().to_vec();
    keys.extend(recipient.bytes());

    let work = if cheap_test_kdf::is_enabled() {
        2
    } else {
        WORK_FACTOR
    };

    let mut known = lock(&KNOWN_HASHES);
    *known.entry((work, keys)).or_insert_with_key(|(_, keys)| {
        let mut hash = [0; 32];
        let cost = scrypt::Params::new(work, 8, 1).expect("the parameters are valid");
        scrypt::scrypt(keys, SALT, &cost, &mut hash).expect("scrypt can give 32 bytes");
        Hex(hash)
    })
}

impl ConfirmedKeyOwner {
    pub(crate) fn confirms(&self, person: &ClaimedKeyOwner) -> bool {
        self.0 == *person
    }
}

impl From<&PlannedHolder> for ClaimedKeyOwner {
    fn from(holder: &PlannedHolder) -> Self {
        Self {
            name: holder.name.clone(),
            sign_key: holder.sign_key,
            recipient: Some(holder.recipient.clone()),
        }
    }
}

impl From<&Approver> for ClaimedKeyOwner {
    fn from(approver: &Approver) -> Self {
        Self {
            name: approver.name.clone(),
            sign_key: approver.sign_key,
            recipient: None,
        }
    }
}

impl fmt::Display for ClaimedKeyOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.role())
    }
}

/// An entry of a committed manifest that has a holder's signing key, but not her recipient. It displays as a warning. A
/// refusal would also block the reshare that repairs the entry.
#[derive(Clone, Copy, Debug)]
pub struct ForeignRecipientWarning {
    kind: SetKind,
    epoch: Epoch,
}

impl ForeignRecipientWarning {
    /// Reads the whole chain, because a later reshare may hide the entry. Never asks for a hardware key.
    #[must_use]
    pub fn latest(chain: &ManifestChain, holder: &HolderPublicKeys) -> Option<Self> {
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

impl fmt::Display for ForeignRecipientWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Your {} share of epoch {} was encrypted to a key that is NOT YOURS, so somebody else may have read \
             it. If you did not know this, call the other holders before you answer.",
            self.kind.adjective(),
            self.epoch
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vectors of docs/specification/holders.md, computed with Python's `hashlib.scrypt`.
    const AS_A_HOLDER: &str = "shell arm inside fantasy heavy heart";
    const AS_AN_APPROVER: &str = "swallow nothing mean state flight top";

    fn dave() -> ClaimedKeyOwner {
        let sign_key = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
        let recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
        ClaimedKeyOwner {
            name: "dave".parse().unwrap(),
            sign_key: sign_key.parse().unwrap(),
            recipient: Some(recipient.parse().unwrap()),
        }
    }

    #[test]
    fn a_persons_fingerprint_is_that_of_the_specification() {
        let approver = ClaimedKeyOwner {
            recipient: None,
            ..dave()
        };
        assert_eq!(dave().fingerprint(), AS_A_HOLDER);
        assert_eq!(approver.fingerprint(), AS_AN_APPROVER);
    }

    #[test]
    fn a_persons_keys_are_hashed_only_once() {
        let recipient = "a recipient that no other test has";
        hash_keys(&dave().sign_key, recipient);

        let marked = Hex([7; 32]);
        for ((_, keys), hash) in lock(&KNOWN_HASHES).iter_mut() {
            if keys.ends_with(recipient.as_bytes()) {
                *hash = marked;
            }
        }
        assert_eq!(hash_keys(&dave().sign_key, recipient), marked);
    }

    #[test]
    fn a_fingerprint_counts_however_it_is_typed() {
        let numbered = (1..).zip(AS_A_HOLDER.split(' '));
        for typed in [
            format!(
                " \u{201c}{}.\u{201d}\r\n",
                AS_A_HOLDER.replace(' ', ",\u{a0}")
            ),
            AS_A_HOLDER.to_uppercase().replace(' ', "-"),
            String::from_iter(numbered.map(|(number, word)| format!("{number}. {word:.4}\t"))),
        ] {
            assert!(
                dave()
                    .confirm_fingerprint(&typed)
                    .unwrap()
                    .confirms(&dave()),
                "{typed}"
            );
        }
    }

    #[test]
    fn a_mistake_is_told_from_a_false_key() {
        let (five, last) = AS_A_HOLDER.rsplit_once(' ').unwrap();
        let misfit =
            "this fingerprint does not match the key that the plan lists for dave as a holder";
        for (typed, message) in [
            (
                String::new(),
                "expected 6 words in the fingerprint of dave, but you gave 0",
            ),
            (
                format!("{five}{last}"),
                "expected 6 words in the fingerprint of dave, but you gave 5",
            ),
            (
                format!("Dave: {AS_A_HOLDER}"),
                "expected 6 words in the fingerprint of dave, but you gave 7",
            ),
            (format!("{five} q{last}"), "word 6 is not on the word list"),
            (format!("{five} zoo"), misfit),
            (format!("{last} {five}"), misfit),
            (AS_AN_APPROVER.to_owned(), misfit),
        ] {
            assert_eq!(
                dave().confirm_fingerprint(&typed).unwrap_err().to_string(),
                message
            );
        }
    }
}
