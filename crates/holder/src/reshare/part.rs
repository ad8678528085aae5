//! One holder's role in a reshare, at the operator's terminal or elsewhere: what the holder is shown, and what they
//! then sign.
//!
//! A holder consents to a key only if it is her own, is in force already, or its owner has read her its fingerprint.
//! [`Proposed::part_of`] checks her own entries, and [`UnheardPart::heard`] everybody else's. Only the resulting
//! [`Part`] can be agreed to.

use std::path::Path;

use base::error::refused;
use base::{Error, Exit, Result};
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::reshare::{Consent, ReshareAnswer, awaits_key, check_waivable};
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::Plan;
use operator_protocol::session::SessionPurpose;
use quorum::{Holder, SetKind, Timestamp};

use super::{Reviewed, open_new_share, powers};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, OpenedShare, ShareFileError};
use crate::person::{Heard, Person};
use crate::session::{Answerable, Asked, Question, Recognised, Seen, examine, recognise};
use crate::{Agreed, Line, Matter, shown};

/// Whoever has a holder's key file can sign a one-time key, without the hardware. Only the holder can notice that.
pub const KEY_CAME_BEFORE: &str = "The share was sent under a one-time key that your key file signed. If you have \
    not answered this reshare before, somebody else has your key file: have the reshare aborted.";

const UNMARKED: &str = "This D-TA runs an earlier release, so your new share cannot tell the next manifest from a false \
    one. Write down its words, and keep them with your share.";

const ASK_FOR_WORDS: &str = "A name in the plan does not prove whose key stands under it. Get each person's six words \
    from their own voice, or from your card if you wrote them there. Never take them from the operator, a message or \
    the plan. If you do not know somebody, cancel.";

/// The open reshare, whose proposal matches the plan.
#[derive(Clone, Copy)]
pub struct Proposed<'a> {
    pub request: &'a ChangeRequest,
    pub plan: &'a Plan,
    pub reviewed: &'a Reviewed<'a>,
}

/// What one holder does in the reshare.
pub struct Part<'a> {
    pub proposed: Proposed<'a>,
    pub recognised: Recognised<'a>,
    /// The old share, with which the holder consents.
    old: Option<Answerable<'a>>,
    /// Whether the authority waits for this holder's one-time key before it encrypts the new shares.
    pub brings_key: bool,
    /// The new slots that the holder takes in this turn.
    pub new: Vec<(SetKind, &'a Holder)>,
    /// The new holders who need not confirm.
    waives: Vec<&'a Holder>,
    /// The holder's own entries that have the tagged form of her hardware key.
    tagged: Vec<Person>,
}

/// A holder's role, before she has typed the other people's fingerprints.
pub struct UnheardPart<'a> {
    part: Part<'a>,
    to_hear: Vec<Person>,
}

/// A reshare's session that has passed one holder's checks.
pub struct Vetted<'a> {
    holder: &'a HolderSecrets,
    recognised: Recognised<'a>,
    old: Option<Answerable<'a>>,
}

/// Checks the session against what this holder has seen, and against the old share if there is one. Without a share, the
/// plan identifies the D-TA by naming its manifest.
pub fn vet<'a>(
    request: &'a ChangeRequest,
    holder: &'a HolderSecrets,
    share: Option<&'a OpenedShare>,
    seen: &'a Seen,
    now: Timestamp,
) -> Result<Vetted<'a>> {
    let ChangeRequest { session, chain, .. } = request;
    let purpose = SessionPurpose::Reshare;

    let examine = |share| {
        examine(Question {
            session,
            chain,
            purpose,
            now,
            seen,
            holder,
            share,
        })
    };
    let old = share.map(examine).transpose()?;

    let recognised = match &old {
        Some(old) => *old.recognised(),
        None => recognise(Asked {
            session,
            chain,
            purpose,
            now,
            seen,
        })?
        .named_by_plan(holder),
    };

    Ok(Vetted {
        holder,
        recognised,
        old,
    })
}

impl<'a> Proposed<'a> {
    /// The role of this holder, who is also asked to waive the new holders with these names.
    pub fn part_of(self, vetted: Vetted<'a>, waived: &[String]) -> Result<UnheardPart<'a>> {
        let Vetted {
            holder,
            recognised,
            old,
        } = vetted;

        let tagged = self.check_own_entries(holder)?;
        let to_hear = if old.is_some() {
            self.unknown_to(holder.public())
        } else {
            Vec::new()
        };

        let slots = self.request.sealed();
        let own: Vec<_> = slots
            .filter(|(_, to, _)| to.sign_key == holder.public().sign_key)
            .collect();

        let part = Part {
            proposed: self,
            recognised,
            old,
            brings_key: own.iter().any(|(_, _, sealed)| awaits_key(sealed)),
            new: own.iter().map(|(kind, slot, _)| (*kind, *slot)).collect(),
            waives: waived
                .iter()
                .map(|name| self.waivable(name))
                .collect::<Result<_>>()?,
            tagged,
        };

        if part.is_empty() && self.has_namesake_of(holder.public()) {
            return Err(refused(format!(
                "the plan has another key under the name {}",
                holder.name()
            ))
            .remedy_is("if you have made that key, use it; otherwise call the other holders"));
        }

        Ok(UnheardPart { part, to_hear })
    }

    /// Whether a new holder has the reader's name and another signing key. She may have made that key herself.
    fn has_namesake_of(self, reader: &HolderPublic) -> bool {
        let mut holders = self.plan.holders();
        holders.any(|entry| entry.name == reader.name && entry.sign_key != reader.sign_key)
    }

    /// Refuses an entry that has the holder's signing key and somebody else's recipient. That her share decrypts proves
    /// nothing, because whoever has read it can encrypt it again. Returns her entries with the tagged form of her key.
    fn check_own_entries(self, holder: &HolderSecrets) -> Result<Vec<Person>> {
        let own = holder.public();
        let not_hers = || {
            refused(format!("the plan seals the new share of {} to somebody else's key", own.name))
                .remedy_is("do not answer, because whoever has that key can read your share; call the other holders")
        };

        let mut tagged = Vec::new();
        for entry in self.plan.holders() {
            if entry.sign_key != own.sign_key || entry.recipient == own.recipient {
                continue;
            }
            if !entry.recipient.is_tagged() {
                return Err(not_hers());
            }

            let called = Path::new("the trial of your key");
            match sharefile::seal_and_open(b"dta trial\n", &entry.recipient, holder, called) {
                Ok(_) => tagged.push(Person::from(entry)),
                Err(ShareFileError::OtherKey { .. }) => return Err(not_hers()),
                Err(error) => return Err(error.into()),
            }
        }

        Ok(tagged)
    }

    /// The people of the plan whose keys are neither the reader's nor in force. No manifest lists approvers.
    fn unknown_to(self, reader: &HolderPublic) -> Vec<Person> {
        // The manifest's admin set may have been replaced long ago.
        let sets = self.request.chain.current().sets();
        let sets = sets.filter(|(kind, _)| *kind != SetKind::Admin);
        let in_force = Vec::from_iter(sets.flat_map(|(_, set)| set.roster()));

        let mut people = Person::all_in(self.plan);
        people.retain(|person| {
            let is_reader = person.sign_key == reader.sign_key && person.name == reader.name;
            !is_reader && !in_force.iter().any(|entry| person.is(entry))
        });
        people
    }

    fn waivable(self, name: &str) -> Result<&'a Holder> {
        check_waivable(self.plan, name)?;
        let mut roster = self.reviewed.manifest().unlock.roster().iter();
        roster
            .find(|holder| holder.name.as_str() == name)
            .ok_or_else(|| {
                Error::new(Exit::Usage, format!("the plan has no new holder {name}"))
                    .remedy_is("check the names in the plan")
            })
    }
}

impl<'a> UnheardPart<'a> {
    /// The people whose fingerprints the holder must type. A holder who does not consent types none.
    #[must_use]
    pub fn to_hear(&self) -> &[Person] {
        &self.to_hear
    }

    /// Everybody in the plan, even those whose keys are in force.
    #[must_use]
    pub fn everybody(&self) -> Vec<Person> {
        Person::all_in(self.part.proposed.plan)
    }

    /// What the holder reads before she types. The people whom she calls may be waiting for her own fingerprint.
    #[must_use]
    pub fn instructions(&self) -> Vec<Line> {
        let own = self.part.tagged_words();
        own.chain([Line::text(ASK_FOR_WORDS)]).collect()
    }

    /// The role, if the holder has confirmed every fingerprint. A waiver excuses nobody from that.
    pub fn heard(self, heard: &[Heard]) -> Result<Part<'a>> {
        let is_missing = |person: &&Person| !heard.iter().any(|one| one.is_of(person));
        let missing = self.to_hear.iter().filter(is_missing);
        let missing = Vec::from_iter(missing.map(Person::to_string));

        if !missing.is_empty() {
            return Err(refused(format!(
                "the words of {} are missing",
                missing.join(", ")
            )));
        }
        Ok(self.part)
    }

    /// The role of a script that passes no fingerprints, and so trusts the plan. The page is built without this.
    #[cfg(unix)]
    #[must_use]
    pub fn unchecked(self) -> Part<'a> {
        self.part
    }
}

impl Part<'_> {
    /// Whether the holder has nothing to sign.
    pub fn is_empty(&self) -> bool {
        self.old.is_none() && !self.brings_key && self.new.is_empty() && self.waives.is_empty()
    }

    /// What the tool must store before the holder keeps a share or consents. `checked` are the shares from
    /// [`Agreed::new_shares`], and `note` is as in [`Recognised::remember`].
    pub fn remember(&self, checked: &[(SetKind, OpenedShare)], note: Option<String>) -> Seen {
        let mut seen = self.recognised.remember(note);
        if !checked.is_empty() {
            let authority = self.proposed.request.chain.authority_id();
            seen.remember_dealt(authority, self.proposed.reviewed.manifest());
        }
        seen
    }

    fn tagged_words(&self) -> impl Iterator<Item = Line> {
        self.tagged.iter().map(|entry| {
            Line::note(format!(
                "The plan has another form of your hardware key. Read out these words as a holder, instead of those on \
                 your card: {}",
                entry.words()
            ))
        })
    }

    /// One sentence for each thing that the holder signs.
    fn deeds(&self, holder: &HolderPublic) -> Vec<Line> {
        let mut lines = Vec::new();
        let in_force = &self.proposed.request.chain.current().unlock;
        if self.old.is_some() {
            lines.push(Line::text(
                "You present your old share and sign the new manifest.",
            ));
        } else if in_force.holder_by_key(&holder.sign_key).is_some() {
            lines.push(Line::note(
                "You also hold a share of the current set. You have not presented it, so you do not consent here.",
            ));
        }

        for (kind, slot) in &self.new {
            let what = match kind {
                SetKind::Unlock => "new share".to_owned(),
                SetKind::Admin | SetKind::Domain => format!("new {kind} share"),
            };
            lines.push(Line::text(format!(
                "You take {what} {} and confirm it.",
                slot.index
            )));
        }

        match (self.brings_key, self.new.is_empty()) {
            (true, true) => lines.push(Line::text(
                "You sign a one-time key. Your new share comes with the next request.",
            )),
            (true, false) => lines.push(Line::text(
                "You sign a one-time key, under which the authority sends your new share.",
            )),
            (false, false) if holder.recipient.plugin().is_some() => {
                lines.push(Line::note(KEY_CAME_BEFORE));
            }
            (false, _) => {}
        }

        for absent in &self.waives {
            lines.push(Line::text(format!(
                "You sign that {} need not confirm.",
                absent.name
            )));
        }

        lines
    }
}

impl Matter for Part<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let Proposed {
            request,
            plan,
            reviewed,
        } = self.proposed;

        let mut notes = powers::notes(self.proposed, &self.waives);
        notes.extend(self.tagged_words());
        if self.proposed.has_namesake_of(holder) {
            notes.push(Line::note("The plan has ANOTHER KEY under your name. Unless you have made it, call the other holders."));
        }
        let mut lines = self.recognised.describe_with(notes, holder);

        let new = &reviewed.manifest().unlock;
        lines.push(Line::detail(
            "new set   ",
            format!("{}, epoch {}", new.set_id(), new.epoch()),
        ));
        for (change, (_, set)) in reviewed.changes().iter().zip(reviewed.dealt()) {
            lines.push(Line::text(change));
            lines.extend(shown::roster(set.roster(), holder));
        }

        if reviewed.manifest().suites != request.chain.current().suites {
            let suites = Vec::from_iter(plan.suites.iter().map(|suite| suite.as_str()));
            lines.push(Line::entry(
                "suites    ",
                format!("{} from now on", suites.join(", ")),
            ));
        }

        lines.push(Line::hash("plan     ", plan.hash.as_bytes()));

        lines.extend(self.recognised.changes());
        if !new.set_id().is_marked() && !self.new.is_empty() {
            lines.push(Line::note(UNMARKED));
            lines.push(Line::hash(
                "next     ",
                reviewed.manifest().hash().as_bytes(),
            ));
        }

        // On a small screen, the notes have scrolled away by now.
        lines.push(Line::text("Read every note from the top before you agree."));
        lines.extend(self.deeds(holder));
        lines
    }
}

impl<'a> AsRef<Reviewed<'a>> for Part<'a> {
    fn as_ref(&self) -> &Reviewed<'a> {
        self.proposed.reviewed
    }
}

impl Agreed<'_, Part<'_>> {
    /// Decrypts the holder's new shares from `request`, and checks each against the new manifest.
    pub fn new_shares(&self, request: &ChangeRequest) -> Result<Vec<(SetKind, OpenedShare)>> {
        let part = self.matter();
        let own = request
            .sealed()
            .filter(|(kind, slot, _)| part.new.contains(&(*kind, *slot)));

        let open = |(kind, _, sealed): (SetKind, _, _)| {
            let opened = open_new_share(sealed, self.key())?;
            let set = part.proposed.reviewed.manifest().set(kind);
            let set = set.expect("the request's slots are those of the manifest's sets");
            part.proposed
                .reviewed
                .check_share(set, self.key(), &opened)?;
            Ok((kind, opened))
        };
        own.map(open).collect()
    }

    /// Signs everything in the holder's role, except a one-time key. `read_back` has each copy of the [new
    /// shares](Self::new_shares), as it was read from the holder's own medium. A share without a copy is not confirmed.
    pub fn answer(&self, read_back: &[(SetKind, OpenedShare)]) -> Result<ReshareAnswer> {
        let part = self.matter();
        let mut answer = ReshareAnswer::to_session(part.recognised.session().session);

        for (kind, copy) in read_back {
            match kind {
                SetKind::Domain => answer.domain_confirmation = Some(self.confirm_domain(copy)?),
                SetKind::Unlock | SetKind::Admin => answer.confirmation = Some(self.confirm(copy)?),
            }
        }

        for absent in &part.waives {
            answer.waivers.push(self.waive(absent)?);
        }

        if let Some(old) = &part.old {
            answer.consent = Some(Consent {
                envelope: old.seal(self.signing_key())?,
                signature: self.sign_successor()?,
            });
        }

        Ok(answer)
    }
}
