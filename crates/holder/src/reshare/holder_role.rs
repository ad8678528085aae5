//! One holder's role in a reshare, at the operator's terminal or elsewhere: what the holder is shown, and what they
//! then sign.
//!
//! A holder consents to a key only if it is her own, is in force already, or its owner has read her its fingerprint.
//! [`ProposedReshare::role_of`] checks her own entries, and [`UnconfirmedReshareRole::confirm`] everybody else's. Only the resulting
//! [`ReshareRole`] can be agreed to.

use std::path::Path;

use base::error::refused;
use base::{Error, ExitKind, Result};
use operator_protocol::change::reshare::{
    ReshareAnswer, ReshareConsent, awaits_key, check_waivable,
};
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::session::SessionPurpose;
use quorum::{Holder, SetKind, ShareHeader, Timestamp};

use super::handover::NOT_NEW_NOTICE;
use super::{ReviewedReshare, decrypt_new_share, privilege_changes};
use crate::key_fingerprint::{ClaimedKeyOwner, ConfirmedKeyOwner};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{self, DecryptedShare, ShareFileError};
use crate::session::{
    AnswerableSession, HolderCheckpointFile, IncomingSession, IncomingSessionWithShare,
    SessionRefusal, VerifiedSession, verify_session, verify_with_share,
};
use crate::{HolderAgreement, ReviewLine, Signable, key_history, review_lines};

/// Whoever has a holder's key file can sign a one-time key, without the hardware. Only the holder can notice that.
pub const EARLIER_ONE_TIME_KEY_WARNING: &str = "The share was encrypted to a one-time key that your key file signed. If you have not answered this reshare \
    before, somebody else has your key file: have the reshare aborted.";

const FINGERPRINT_INSTRUCTIONS: &str = "A name in the plan does not prove who owns the key listed with it. Get each person's six-word fingerprint by \
    hearing them read it out, or from your card if you wrote it there. Never accept it from the operator, a message \
    or the plan. If you do not know somebody, cancel.";

/// The open reshare, whose proposal matches the plan.
#[derive(Clone, Copy)]
pub struct ProposedReshare<'a> {
    pub request: &'a ManifestChangeRequest,
    pub plan: &'a CeremonyPlan,
    pub reviewed: &'a ReviewedReshare<'a>,
}

/// What one holder does in the reshare.
pub struct ReshareRole<'a> {
    pub proposed: ProposedReshare<'a>,
    pub verified: VerifiedSession<'a>,
    /// The old share, with which the holder consents.
    old_share: Option<AnswerableSession<'a>>,
    /// Whether the authority waits for this holder's one-time key before it encrypts the new shares.
    pub supplies_one_time_key: bool,
    /// The new slots that the holder takes in this turn.
    pub new_slots: Vec<(SetKind, &'a Holder)>,
    /// The new holders who need not confirm.
    waives: Vec<&'a Holder>,
    /// The holder's own entries that have the tagged form of her hardware key.
    tagged: Vec<ClaimedKeyOwner>,
}

/// A holder's role, before she has typed the other people's fingerprints.
pub struct UnconfirmedReshareRole<'a> {
    role: ReshareRole<'a>,
    to_confirm: Vec<ClaimedKeyOwner>,
}

/// A reshare's session that has passed one holder's checks.
pub struct VerifiedReshareSession<'a> {
    holder: &'a HolderSecrets,
    verified: VerifiedSession<'a>,
    old_share: Option<AnswerableSession<'a>>,
}

/// Whether the share is one of those that this request deals. The request is not verified yet, so the only use of the
/// result is to leave that share out.
#[must_use]
pub fn is_dealt_by(request: &ManifestChangeRequest, share: &ShareHeader) -> bool {
    let mut proposed = request.proposal.proposal.manifest.sets();
    proposed.any(|(_, set)| set.set_id() == share.set_id)
        && request.chain.find_set(&share.set_id).is_none()
}

/// Checks the session against what this holder has seen, and against the old share if there is one. Without a share, the
/// plan identifies the D-TA by naming its manifest.
pub fn verify_reshare_session<'a>(
    request: &'a ManifestChangeRequest,
    holder: &'a HolderSecrets,
    share: Option<&'a DecryptedShare>,
    checkpoint_file: &'a HolderCheckpointFile,
    now: Timestamp,
) -> Result<VerifiedReshareSession<'a>> {
    let ManifestChangeRequest { session, chain, .. } = request;
    let purpose = SessionPurpose::Reshare;

    if share.is_some_and(|share| is_dealt_by(request, &share.share().header())) {
        return Err(SessionRefusal::ShareNotInUseYet.into());
    }

    let verify = |share| {
        verify_with_share(IncomingSessionWithShare {
            session,
            chain,
            purpose,
            now,
            checkpoint_file,
            holder,
            share,
        })
    };
    let old_share = share.map(verify).transpose()?;

    let verified = match &old_share {
        Some(old_share) => *old_share.verified(),
        None => verify_session(IncomingSession {
            session,
            chain,
            purpose,
            now,
            checkpoint_file,
        })?
        .with_plan_evidence(holder),
    };

    Ok(VerifiedReshareSession {
        holder,
        verified,
        old_share,
    })
}

impl<'a> ProposedReshare<'a> {
    /// The role of this holder, who is also asked to waive the new holders with these names.
    pub fn role_of(
        self,
        session: VerifiedReshareSession<'a>,
        waived: &[String],
    ) -> Result<UnconfirmedReshareRole<'a>> {
        let VerifiedReshareSession {
            holder,
            verified,
            old_share,
        } = session;

        let tagged = self.check_own_entries(holder)?;

        // Consent hands power to the plan's keys, so a holder who gives it must first confirm each new one. In a
        // handover, the operator's consent proves nothing, so each new unlock holder does that.
        let mut vouches = old_share.is_some();
        if self.is_handover() {
            self.check_handover()?;
            let mut unlock = self.plan.unlock.holders.iter();
            vouches = unlock.any(|entry| entry.sign_key == holder.public().sign_key);
        }
        let to_confirm = if vouches {
            self.unknown_key_owners(holder.public())
        } else {
            Vec::new()
        };

        let slots = self.request.encrypted_shares();
        let own: Vec<_> = slots
            .filter(|(_, to, _)| to.sign_key == holder.public().sign_key)
            .collect();

        let role = ReshareRole {
            proposed: self,
            verified,
            old_share,
            supplies_one_time_key: own.iter().any(|(_, _, encrypted)| awaits_key(encrypted)),
            new_slots: own.iter().map(|(kind, slot, _)| (*kind, *slot)).collect(),
            waives: waived
                .iter()
                .map(|name| self.find_waivable(name))
                .collect::<Result<_>>()?,
            tagged,
        };

        // The operator may have put another key under this holder's name.
        if role.is_empty() && self.has_namesake_of(holder.public()) {
            return Err(SessionRefusal::OtherKeyInPlan(holder.name().to_string()).into());
        }

        Ok(UnconfirmedReshareRole { role, to_confirm })
    }

    /// Whether a new holder has the reader's name and another signing key. She may have made that key herself.
    fn has_namesake_of(self, reader: &HolderPublicKeys) -> bool {
        let mut holders = self.plan.holders();
        holders.any(|entry| entry.name == reader.name && entry.sign_key != reader.sign_key)
    }

    /// Refuses an entry that has the holder's signing key and somebody else's recipient. That her share decrypts proves
    /// nothing, because whoever has read it can encrypt it again. Returns her entries with the tagged form of her key.
    fn check_own_entries(self, holder: &HolderSecrets) -> Result<Vec<ClaimedKeyOwner>> {
        let own = holder.public();
        let not_hers = || {
            refused(format!("the plan encrypts the new share of {} to somebody else's key", own.name))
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

            let display_name = Path::new("the test file for your key");
            match sharefile::encrypt_and_verify(
                b"dta trial\n",
                &entry.recipient,
                holder,
                display_name,
            ) {
                Ok(_) => tagged.push(ClaimedKeyOwner::from(entry)),
                Err(ShareFileError::OtherKey { .. }) => return Err(not_hers()),
                Err(error) => return Err(error.into()),
            }
        }

        Ok(tagged)
    }

    /// The people of the plan whose keys are neither the reader's nor in force. No manifest lists approvers.
    fn unknown_key_owners(self, reader: &HolderPublicKeys) -> Vec<ClaimedKeyOwner> {
        // The manifest's admin set may have been replaced long ago.
        let sets = self.request.chain.current().sets();
        let sets = sets.filter(|(kind, _)| *kind != SetKind::Admin);
        let in_force = Vec::from_iter(sets.flat_map(|(_, set)| set.roster()));

        let mut people = ClaimedKeyOwner::all_in(self.plan);
        people.retain(|person| {
            let is_reader = person.sign_key == reader.sign_key && person.name == reader.name;
            !is_reader && !in_force.iter().any(|entry| person.matches_entry(entry))
        });
        people
    }

    fn find_waivable(self, name: &str) -> Result<&'a Holder> {
        check_waivable(self.plan, name)?;
        let mut roster = self.reviewed.manifest().unlock.roster().iter();
        roster
            .find(|holder| holder.name.as_str() == name)
            .ok_or_else(|| {
                Error::new(
                    ExitKind::Usage,
                    format!("the plan has no new holder {name}"),
                )
                .remedy_is("check the names in the plan")
            })
    }
}

impl<'a> UnconfirmedReshareRole<'a> {
    /// The people whose fingerprints the holder must type. Outside a handover, only a holder who consents types any.
    #[must_use]
    pub fn to_confirm(&self) -> &[ClaimedKeyOwner] {
        &self.to_confirm
    }

    /// Everybody in the plan, even those whose keys are in force.
    #[must_use]
    pub fn all_key_owners(&self) -> Vec<ClaimedKeyOwner> {
        ClaimedKeyOwner::all_in(self.role.proposed.plan)
    }

    /// What the holder reads before she types. The people whom she calls may be waiting for her own fingerprint.
    #[must_use]
    pub fn instructions(&self) -> Vec<ReviewLine> {
        let own = self.role.tagged_fingerprint_notes();
        own.chain([ReviewLine::text(FINGERPRINT_INSTRUCTIONS)])
            .collect()
    }

    /// The role, if the holder has confirmed every fingerprint. A waiver excuses nobody from that.
    pub fn confirm(self, confirmed: &[ConfirmedKeyOwner]) -> Result<ReshareRole<'a>> {
        let is_missing =
            |person: &&ClaimedKeyOwner| !confirmed.iter().any(|one| one.confirms(person));
        let missing = self.to_confirm.iter().filter(is_missing);
        let missing = Vec::from_iter(missing.map(ClaimedKeyOwner::to_string));

        if !missing.is_empty() {
            return Err(Error::new(
                ExitKind::Usage,
                format!("the fingerprint of {} is missing", missing.join(", ")),
            ));
        }
        Ok(self.role)
    }
}

impl ReshareRole<'_> {
    /// Whether the holder has nothing to sign.
    pub fn is_empty(&self) -> bool {
        self.old_share.is_none()
            && !self.supplies_one_time_key
            && self.new_slots.is_empty()
            && self.waives.is_empty()
    }

    /// What the tool must store before the holder keeps a share or consents. `checked` are the shares from
    /// [`HolderAgreement::decrypt_new_shares`], and `note` is as in [`VerifiedSession::updated_checkpoint_file`].
    pub fn updated_checkpoint_file(
        &self,
        checked: &[(SetKind, DecryptedShare)],
        note: Option<String>,
    ) -> HolderCheckpointFile {
        let mut checkpoint_file = self.verified.updated_checkpoint_file(note);
        if !checked.is_empty() {
            let authority = self.proposed.request.chain.authority_id();
            checkpoint_file.record_dealt_share(authority, self.proposed.reviewed.manifest());
        }
        checkpoint_file
    }

    fn tagged_fingerprint_notes(&self) -> impl Iterator<Item = ReviewLine> {
        self.tagged.iter().map(|entry| {
            ReviewLine::note(format!(
                "The plan lists your hardware key in a different format. When asked for your holder fingerprint, \
                 read out these words instead of the words on your card: {}",
                entry.fingerprint()
            ))
        })
    }

    /// One sentence for each thing that the holder signs.
    fn action_lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let mut lines = Vec::new();
        let in_force = &self.proposed.request.chain.current().unlock;
        if self.old_share.is_some() {
            lines.push(ReviewLine::text(
                "You present your old share and sign the new manifest.",
            ));
        } else if in_force.holder_by_key(&holder.sign_key).is_some() {
            lines.push(ReviewLine::note(
                "You also hold a current share. You have not presented it, so this answer does not give your consent to the reshare.",
            ));
        }
        if self.old_share.is_none() && !self.proposed.is_handover() {
            lines.push(ReviewLine::note(NOT_NEW_NOTICE));
        }

        for (kind, slot) in &self.new_slots {
            let what = match kind {
                SetKind::Unlock => "new share".to_owned(),
                SetKind::Admin | SetKind::Domain => format!("new {} share", kind.adjective()),
            };
            lines.push(ReviewLine::text(format!(
                "You receive {what} {} and confirm it.",
                slot.index
            )));
        }

        lines.extend(self.key_history().map(|_| key_history::action_line()));

        match (self.supplies_one_time_key, self.new_slots.is_empty()) {
            (true, true) => lines.push(ReviewLine::text(
                "You sign a one-time key. Your new share comes with the next request.",
            )),
            (true, false) => lines.push(ReviewLine::text(
                "You sign a one-time key. The authority encrypts your new share to that key.",
            )),
            (false, false) if holder.recipient.plugin().is_some() => {
                lines.push(ReviewLine::note(EARLIER_ONE_TIME_KEY_WARNING));
            }
            (false, _) => {}
        }

        for absent in &self.waives {
            lines.push(ReviewLine::text(format!(
                "You sign a waiver, so that {} need not confirm their new share.",
                absent.name
            )));
        }

        lines
    }
}

impl Signable for ReshareRole<'_> {
    fn verified_session(&self) -> Option<&VerifiedSession<'_>> {
        Some(&self.verified)
    }

    fn key_history(&self) -> Option<KeyHistoryFile> {
        KeyHistoryFile::from_request(self.proposed.request).filter(|_| !self.new_slots.is_empty())
    }

    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let ProposedReshare {
            request,
            plan,
            reviewed,
        } = self.proposed;

        let mut notes = privilege_changes::notes(self.proposed, &self.waives);
        notes.extend(self.tagged_fingerprint_notes());
        if self.proposed.has_namesake_of(holder) {
            notes.push(ReviewLine::note("The plan has ANOTHER KEY under your name. Unless you generated it, call the other holders."));
        }
        let mut lines = self.verified.describe_with(notes, holder);

        let new = &reviewed.manifest().unlock;
        lines.push(ReviewLine::detail(
            "new set   ",
            format!("{}, epoch {}", new.set_id(), new.epoch()),
        ));
        for (change, (kind, set)) in reviewed.changes().iter().zip(reviewed.newly_dealt_sets()) {
            lines.push(ReviewLine::text(change));
            lines.push(ReviewLine::text(format!(
                "Afterwards the {} has these holders:",
                kind.noun()
            )));
            lines.extend(review_lines::roster(set.roster(), holder));
        }

        if reviewed.manifest().suites != request.chain.current().suites {
            let suites = Vec::from_iter(plan.suites.iter().map(|suite| suite.as_str()));
            lines.push(ReviewLine::entry(
                "suites    ",
                format!("{} from now on", suites.join(", ")),
            ));
        }

        lines.push(ReviewLine::hash("plan     ", plan.hash.as_bytes()));

        lines.extend(self.verified.changes());

        // On a small screen, the notes have scrolled away by now.
        lines.push(ReviewLine::text(
            "Read every note from the top before you agree.",
        ));
        lines.extend(self.action_lines(holder));
        lines
    }
}

impl<'a> AsRef<ReviewedReshare<'a>> for ReshareRole<'a> {
    fn as_ref(&self) -> &ReviewedReshare<'a> {
        self.proposed.reviewed
    }
}

impl HolderAgreement<'_, ReshareRole<'_>> {
    /// Decrypts the holder's new shares from `request`, and checks each against the new manifest.
    pub fn decrypt_new_shares(
        &self,
        request: &ManifestChangeRequest,
    ) -> Result<Vec<(SetKind, DecryptedShare)>> {
        let role = self.signable();
        let own = request
            .encrypted_shares()
            .filter(|(kind, slot, _)| role.new_slots.contains(&(*kind, *slot)));

        let open = |(kind, _, encrypted): (SetKind, _, _)| {
            let decrypted = decrypt_new_share(encrypted, self.key())?;
            let set = role.proposed.reviewed.manifest().set(kind);
            let set = set.expect("the request's slots are those of the manifest's sets");
            role.proposed
                .reviewed
                .check_share(set, self.key(), &decrypted)?;
            Ok((kind, decrypted))
        };
        own.map(open).collect()
    }

    /// Signs everything in the holder's role, except a one-time key. `read_back` has each copy of the [new
    /// shares](Self::decrypt_new_shares), as it was read from the holder's own medium. A share without a copy is not confirmed.
    /// `saved_history` is the [key history](Signable::key_history), as it was read from that medium.
    pub fn answer(
        &self,
        read_back: &[(SetKind, DecryptedShare)],
        saved_history: Option<&[u8]>,
    ) -> Result<ReshareAnswer> {
        let role = self.signable();
        key_history::ensure_saved(role.key_history(), saved_history)?;

        let mut answer = ReshareAnswer::for_session(role.verified.session().session);

        for (kind, copy) in read_back {
            match kind {
                SetKind::Domain => answer.domain_confirmation = Some(self.confirm_domain(copy)?),
                SetKind::Unlock | SetKind::Admin => answer.confirmation = Some(self.confirm(copy)?),
            }
        }

        for absent in &role.waives {
            answer.waivers.push(self.waive(absent)?);
        }

        if let Some(old_share) = &role.old_share {
            answer.consent = Some(ReshareConsent {
                envelope: old_share.build_envelope(self.signing_key())?,
                signature: self.sign_successor()?,
            });
        }

        Ok(answer)
    }
}
