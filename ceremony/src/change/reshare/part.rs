//! One holder's part in a reshare, at the operator's terminal or elsewhere: what the holder is shown, and what they then
//! sign.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::change::ChangeRequest;
use control::change::reshare::{Consent, ReshareAnswer, awaits_key, check_waivable};
use control::holder::HolderPublic;
use control::plan::Plan;
use control::session::SessionPurpose;
use quorum::{Holder, SetKind};
use site::console::wrapped;

use super::Reviewed;
use super::new_share::{KEY_CAME_BEFORE, NewHolder, take_share};
use crate::change::outputs::make_directory;
use crate::cli::copy_args::{NewCopies, NewSlot};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::{Agreed, Matter, screens};
use crate::unlock::{Answerable, Asked, Question, Recognised, Seen, answering, recognise};

/// The open reshare, whose proposal matches the plan.
#[derive(Clone, Copy)]
pub(super) struct Proposed<'a> {
    pub(super) request: &'a ChangeRequest,
    pub(super) plan: &'a Plan,
    pub(super) reviewed: &'a Reviewed<'a>,
}

/// What one holder does in the reshare.
pub(super) struct Part<'a> {
    proposed: Proposed<'a>,
    pub(super) recognised: Recognised<'a>,
    /// The old share, with which the holder consents.
    old: Option<Answerable<'a>>,
    /// Whether the authority waits for this holder's one-time key before it seals the new shares.
    pub(super) brings_key: bool,
    /// The new slots that the holder takes in this turn.
    pub(super) new: Vec<(SetKind, &'a Holder)>,
    /// The new holders who need not confirm.
    waives: Vec<&'a Holder>,
}

/// A reshare's session that has passed one holder's checks.
pub(super) struct Vetted<'a> {
    holder: &'a HolderSecrets,
    recognised: Recognised<'a>,
    old: Option<Answerable<'a>>,
}

/// Checks the session against what this holder has seen, and against the old share if there is one. Without a share, the
/// plan identifies the D-TA by naming its manifest.
pub(super) fn vet<'a>(
    request: &'a ChangeRequest,
    (holder, share): (&'a HolderSecrets, Option<&'a OpenedShare>),
    seen: &'a Seen,
) -> Result<Vetted<'a>> {
    let ChangeRequest { session, chain, .. } = request;
    let (purpose, now) = (SessionPurpose::Reshare, screens::wall_clock());
    let examine = |share| {
        crate::unlock::examine(Question {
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
        })?,
    };
    Ok(Vetted {
        holder,
        recognised,
        old,
    })
}

impl<'a> Proposed<'a> {
    /// The part of this holder, who is also asked to waive the new holders with these names.
    pub(super) fn part_of(self, vetted: Vetted<'a>, waived: &[String]) -> Result<Part<'a>> {
        let Vetted {
            holder,
            recognised,
            old,
        } = vetted;
        let slots = self.request.sealed();
        let own: Vec<_> = slots
            .filter(|(_, to, _)| to.sign_key == holder.public().sign_key)
            .collect();
        Ok(Part {
            proposed: self,
            recognised,
            old,
            brings_key: own.iter().any(|(_, _, sealed)| awaits_key(sealed)),
            new: own.iter().map(|(kind, slot, _)| (*kind, *slot)).collect(),
            waives: waived
                .iter()
                .map(|name| self.waivable(name))
                .collect::<Result<_>>()?,
        })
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

impl Part<'_> {
    /// Whether the holder has nothing to sign.
    pub(super) fn is_empty(&self) -> bool {
        self.old.is_none() && !self.brings_key && self.new.is_empty() && self.waives.is_empty()
    }

    /// What the tool must store before the holder takes a share or signs.
    pub(super) fn remember(&self) -> Seen {
        let mut seen = self.recognised.remember();
        if !self.new.is_empty() {
            let authority = self.proposed.request.chain.authority_id();
            seen.remember_dealt(authority, self.proposed.reviewed.manifest());
        }
        seen
    }

    /// One sentence for each thing that the holder signs.
    fn deeds(&self, holder: &HolderPublic) -> Vec<String> {
        let mut lines = Vec::new();
        let in_force = &self.proposed.request.chain.current().unlock;
        if self.old.is_some() {
            lines.push("You present your old share and sign the new manifest.".to_owned());
        } else if in_force.holder_by_key(&holder.sign_key).is_some() {
            lines.extend(wrapped(
                "note: ",
                "You also hold a share of the current set. You have not presented it, so you do not consent here.",
            ));
        }
        for (kind, slot) in &self.new {
            let what = match kind {
                SetKind::Unlock => "new share".to_owned(),
                SetKind::Admin | SetKind::Domain => format!("new {kind} share"),
            };
            lines.push(format!("You take {what} {} and confirm it.", slot.index));
        }
        match (self.brings_key, self.new.is_empty()) {
            (true, true) => lines.push(
                "You sign a one-time key. Your new share comes with the next request.".to_owned(),
            ),
            (true, false) => lines.push(
                "You sign a one-time key, under which the authority sends your new share."
                    .to_owned(),
            ),
            (false, false) if holder.recipient.plugin().is_some() => {
                lines.extend(wrapped("note: ", KEY_CAME_BEFORE))
            }
            (false, _) => {}
        }
        for absent in &self.waives {
            lines.extend(wrapped(
                "",
                &format!("You sign that {} need not confirm.", absent.name),
            ));
        }
        lines
    }
}

impl Matter for Part<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let Proposed {
            request,
            plan,
            reviewed,
        } = self.proposed;
        let new = &reviewed.manifest().unlock;
        let mut lines = answering::describe(&self.recognised, holder);
        lines.extend(wrapped(
            "new set   ",
            &format!("{}, epoch {}", new.set_id(), new.epoch()),
        ));
        for (change, (kind, set)) in reviewed.changes().iter().zip(reviewed.dealt()) {
            lines.extend(wrapped("", &change.to_string()));
            lines.extend(screens::roster_lines(set.roster(), holder));
            if let Some(before) = request.chain.current().set(kind) {
                lines.extend(screens::note_lines(&screens::new_recipients(
                    before.roster(),
                    set.roster(),
                )));
            }
        }
        lines.extend(screens::plan_lines(plan));
        lines.extend(screens::note_lines(
            &[answering::notes(&self.recognised), plan.notices()].concat(),
        ));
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
    /// Asks the holder at the terminal for the PINs of the new shares.
    pub(super) fn choose_pins(&self, copies: &mut NewCopies) -> Result {
        let Part { proposed, new, .. } = self.matter();
        let slots = NewSlot::of(proposed.plan, &self.key().public().sign_key);
        let mut taken = slots
            .iter()
            .filter(|slot| new.iter().any(|(kind, _)| *kind == slot.set));
        taken.try_for_each(|slot| copies.choose_pins(slot))
    }

    /// Writes the new shares into `out`, as `request` has them sealed, and signs the whole part except a one-time key.
    /// Each file is added to `files` as soon as it exists.
    ///
    /// The shares come first, since writing them may fail.
    pub(super) fn answer(
        &self,
        request: &ChangeRequest,
        (out, copies): (&Path, &NewCopies),
        files: &mut Vec<PathBuf>,
    ) -> Result<ReshareAnswer> {
        let part = self.matter();
        let mut answer = ReshareAnswer::to_session(part.recognised.session().session);
        let own = request
            .sealed()
            .filter(|(kind, slot, _)| part.new.contains(&(*kind, *slot)));
        for (kind, _, sealed) in own {
            make_directory(out)?;
            let plan = part.proposed.plan;
            take_share(
                NewHolder {
                    agreed: self,
                    plan,
                    out,
                    copies,
                },
                kind,
                sealed,
                files,
            )?
            .put(&mut answer);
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
