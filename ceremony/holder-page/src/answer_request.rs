//! A holder answers a request. After the choice of its purpose, that takes four screens: the files, the passphrase, the
//! review and the answer.

use std::error::Error;
use std::iter;
use std::rc::Rc;

use base::error::refused;
use base::text::NotPlainText;
use holder::hsm_change::VerifiedHsmChange;
use holder::key_fingerprint::{ClaimedKeyOwner, ConfirmedKeyOwner};
use holder::keys::HolderSecrets;
use holder::keys::sharefile::{DecryptedShare, file_name_mark};
use holder::plan_approval::is_same_but_for_formatting;
use holder::reshare::{self, ProposedReshare, ReshareRole, UnconfirmedReshareRole};
use holder::session::{
    self, AnswerableSession, HolderCheckpointFile, IncomingSessionWithShare, VerifiedSession,
};
use holder::split_consent::VerifiedSplitRequest;
use holder::{HolderAgreement, RequestToHolder, ReviewLine, SeveralRequestsError, Signable};
use operator_protocol::armour::ArmourError;
use operator_protocol::change::reshare::check_waivable;
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use operator_protocol::fingerprint;
use operator_protocol::plan::{AnyPlan, CeremonyPlan};
use operator_protocol::session::{SessionPurpose, log_restored_at};
use quorum::{ManifestChainError, ManifestHash, SetKind, ShareHeader, Timestamp};

use crate::file_inputs::{self, DECRYPTING_KEY, KeyFileInput, ShareFileInput};
use crate::screen::{InputKind, PageStep};
use crate::screen_error::DO_NOT_ANSWER;
use crate::{FileDownload, PageScreen, ScreenError, ScreenField, ScreenForm, new_shares};

const CHOOSE_REQUEST: &str =
    "Choose the request that the operator has sent you, or paste its text.";
const FILE_AND_TEXT: &str = "You have chosen a file and pasted a text too. Use only one: delete this text, or remove the file.";
const CHOOSE_WHOLE_REQUEST: &str = "Choose the whole request that the operator has sent you, or ask for it again as an attachment.";
const NOT_A_REQUEST: &str = "Choose the whole request that the operator has sent you. If you have already done so, do not answer, and tell the \
    operator what this page says.";
const NEEDS_NEWER_PAGE: &str = "This request may need a newer page. Get it from the source named on your holder's card, never from the sender.";
const NO_CHECKPOINT_FILE_YET: &str =
    "You will get a checkpoint file to save the first time that you answer with a share.";
const REPLACE_CHECKPOINT_FILE: &str = "Save your checkpoint file beside your key file, replacing the previous checkpoint file. Choose it next time, and \
    the page tells you what has changed.";
const SAVE_FIRST_CHECKPOINT_FILE: &str = "Save your checkpoint file beside your key file. If a checkpoint file is already there, keep the existing file \
    instead. Choose the file next time, and the page tells you what has changed.";
const KEEP_OLD_CHECKPOINT_FILE: &str = "Before you replace your checkpoint file, keep a copy of it for the auditors. \
    It proves how long the lost audit log was.";
const KEEP_OLD_SHARE: &str = "Keep your old share until a drill of the new shares has passed. Then destroy it, but no .history file.";

/// What a holder has chosen, after the checks that need no key.
struct SuppliedFiles {
    request: RequestToHolder,
    plan: Option<AnyPlan>,
    checkpoint_file: HolderCheckpointFile,
    key_file: KeyFileInput,
    /// A new holder in a reshare has none.
    share_file: Option<ShareFileInput>,
}

/// The state of a holder's turn, once the key is decrypted.
#[derive(Clone)]
pub(crate) struct HolderPageTurn {
    supplied: Rc<SuppliedFiles>,
    pub(crate) key: Rc<HolderSecrets>,
    header: Option<ShareHeader>,
    /// The opened share, if the answer carries it.
    share: Option<Rc<DecryptedShare>>,
    /// The new holders who need not confirm.
    waived: Vec<String>,
    /// The people of a reshare whose fingerprints the holder has typed.
    confirmed: Vec<ConfirmedKeyOwner>,
    /// The checks use this time, so that the holder signs the very lines that were shown.
    began: Timestamp,
}

/// A request that has passed all of this holder's checks.
#[allow(clippy::large_enum_variant)] // Only one exists at a time.
enum VerifiedHolderRequest<'a> {
    Share(AnswerableSession<'a>),
    Reshare(ReshareRole<'a>),
    Hsms(VerifiedHsmChange<'a>),
    Split(VerifiedSplitRequest<'a>),
}

pub(crate) fn choose_files(purpose: SessionPurpose) -> PageStep {
    let has_plan = matches!(
        purpose,
        SessionPurpose::Reshare | SessionPurpose::HsmAdd | SessionPurpose::HsmRemove
    );
    let share = match purpose {
        SessionPurpose::Reshare => ShareFileInput::field()
            .hint("The share that currently unlocks the D-TA. If you have none, leave it out."),
        _ => ShareFileInput::field(),
    };
    let pasted = ScreenField::new(InputKind::Paragraph, "pasted", "The request's text");

    PageScreen::new("Step 2 of 5: Choose the request and your files")
        .with_field(
            ScreenField::file("request", "The request")
                .hint("A text file, or the email that you have saved."),
        )
        .with_field(pasted.folded_under("Paste the request instead"))
        .with_fields(has_plan.then(file_inputs::plan_field))
        .with_fields([
            KeyFileInput::field(),
            share,
            file_inputs::checkpoint_file_field(),
        ])
        .on_submit("Continue", move |form| {
            Ok(ask_passphrase(Rc::new(SuppliedFiles::read(form, purpose)?)))
        })
}

impl SuppliedFiles {
    fn read(form: &ScreenForm, expected: SessionPurpose) -> Result<Self, ScreenError> {
        let request = read_request(form, expected)?;
        let checkpoint_file = file_inputs::read_checkpoint_file(form)?;

        // Refuse an expired or rolled-back request before the holder types a passphrase.
        session::verify_session(request.incoming_session(&checkpoint_file, form.now))?;

        let plan = request.change().map(|change| {
            let mut text = file_inputs::plan_text(form)?;

            // An editor or a mail program may have reformatted the holder's copy, which must not count as another plan.
            if is_same_but_for_formatting(&text, &change.plan) {
                text.clone_from(&change.plan);
            }

            // An authority sends only a plan that it can read itself.
            let plan = match file_inputs::check_plan(&text) {
                Err(_) if text == change.plan => {
                    return Err(ScreenError::in_field("plan", NEEDS_NEWER_PAGE));
                }
                plan => plan?,
            };

            // The sender could put any plan into the request, so it must equal the copy that the holder has reviewed.
            change.compare_plan(&text)?;
            Ok::<_, ScreenError>(plan)
        });
        let plan = plan.transpose()?;

        let key_file = KeyFileInput::read(form)?;
        let needs_share = expected != SessionPurpose::Reshare || form.file("share").is_some();
        let share_file = needs_share
            .then(|| ShareFileInput::read(form))
            .transpose()?;

        Ok(Self {
            request,
            plan,
            checkpoint_file,
            key_file,
            share_file,
        })
    }

    /// The new holders whom this holder could waive.
    fn waivable(&self) -> Vec<String> {
        let (Some(AnyPlan::Ceremony(plan)), Some(_)) = (&self.plan, &self.share_file) else {
            return Vec::new();
        };

        let names = plan
            .unlock
            .holders
            .iter()
            .map(|holder| holder.name.to_string());
        names
            .filter(|name| check_waivable(plan, name).is_ok())
            .collect()
    }
}

fn read_request(
    form: &ScreenForm,
    expected: SessionPurpose,
) -> Result<RequestToHolder, ScreenError> {
    let from_file =
        file_inputs::read_file_field(form, "request", CHOOSE_REQUEST).and_then(|(_, text)| {
            RequestToHolder::parse(text).map_err(|error| parse_error("request", &error))
        });

    let (field, request) = match form.text("pasted").trim() {
        "" => ("request", from_file?),
        // With both, the holder could not tell which request the page answers. A file that cannot be read is no rival.
        _ if from_file.is_ok() => return Err(ScreenError::in_field("pasted", FILE_AND_TEXT)),
        pasted => {
            let request = RequestToHolder::parse(pasted.as_bytes());
            (
                "pasted",
                request.map_err(|error| parse_error("pasted", &error))?,
            )
        }
    };

    // The holder chooses the purpose first, so that an unlock cannot be passed off as a drill.
    if request.purpose() != expected {
        let text = format!(
            "The D-TA asks you {}, but you chose {}. Choose the request that you were told to expect. If this is the \
             one, do not answer before the operator has told you what it is for.",
            request.purpose().requested_action(),
            expected.requested_action()
        );
        return Err(ScreenError::in_field(field, text));
    }

    Ok(request)
}

/// A request that does not parse is usually the wrong file. One whose manifests do not verify is a forgery.
fn parse_error(field: &str, error: &base::Error) -> ScreenError {
    let mut causes = iter::successors(error.source(), |&cause| cause.source());
    if causes.any(|cause| cause.is::<ManifestChainError>()) {
        return ScreenError::refusal(error, DO_NOT_ANSWER);
    }

    // The cause would quote the unknown member, in which the sender could offer a page of his own.
    if RequestToHolder::may_be_newer(error) {
        return ScreenError::in_field(field, NEEDS_NEWER_PAGE);
    }

    if error.downcast_ref::<SeveralRequestsError>().is_some() {
        let advice = "Choose \"Paste the request instead\", and paste only the newest, which is usually at the top.";
        return ScreenError::with_cause(field, error, advice);
    }

    match RequestToHolder::armour_error(error) {
        Some(ArmourError::NoBegin(_)) => ScreenError::in_field(
            field,
            format!("There is no request in this text. {CHOOSE_REQUEST}"),
        ),
        Some(ArmourError::NotText(NotPlainText::Document(format))) => ScreenError::in_field(
            field,
            format!(
                "This is {format}, which this page cannot read. Choose \"Paste the request instead\" and paste the text, \
                 or save the email's attachment and choose that."
            ),
        ),
        Some(_) => ScreenError::with_cause(field, error, CHOOSE_WHOLE_REQUEST),
        // The checksum is right, so no accident has done this.
        None => ScreenError::with_cause(field, error, NOT_A_REQUEST),
    }
}

fn ask_passphrase(supplied: Rc<SuppliedFiles>) -> PageStep {
    let waiver_field = |name: &String| format!("waive {name}");
    let waivers = supplied.waivable().into_iter().map(|name| {
        ScreenField::new(
            InputKind::Checkbox,
            waiver_field(&name),
            format!("{name} need not confirm the new share"),
        )
        .folded_under("The operator has asked me to waive an absent holder")
    });

    PageScreen::new("Step 3 of 5: Type your passphrase")
        .with_field(KeyFileInput::passphrase_field())
        .with_fields(waivers)
        .with_progress(DECRYPTING_KEY)
        .on_submit("Continue", move |form| {
            let mut waived = supplied.waivable();
            waived.retain(|name| !form.text(&waiver_field(name)).is_empty());

            let turn = HolderPageTurn {
                key: supplied.key_file.decrypt(form)?,
                supplied: supplied.clone(),
                header: None,
                share: None,
                waived,
                confirmed: Vec::new(),
                began: form.now,
            };
            decrypt_share(turn, form)
        })
}

fn decrypt_share(mut turn: HolderPageTurn, form: &ScreenForm) -> Result<PageStep, ScreenError> {
    let supplied = turn.supplied.clone();
    let Some(file) = &supplied.share_file else {
        return confirm_key_fingerprints(turn);
    };

    // A share that does not fit is refused before anybody types its PIN.
    let share = file.decrypt(&turn.key)?;
    let header = share.header();
    if matches!(&supplied.request, RequestToHolder::Reshare(request) if reshare::is_dealt_by(request, &header))
    {
        return Ok(leave_share_out(turn));
    }

    let incoming = supplied
        .request
        .incoming_session(&supplied.checkpoint_file, form.now);
    session::verify_for_signer(incoming, &turn.key, Some(&header)).map_err(|refusal| {
        let refusal = refusal.with_share_file(&file.name, &header);
        ScreenError::of_share(&refusal, incoming.purpose)
    })?;
    turn.header = Some(header);

    // These answers are only signatures. The header has pinned the manifest, so the share's value
    // and PIN are not needed.
    if matches!(
        supplied.request,
        RequestToHolder::Hsms(..) | RequestToHolder::Split(_)
    ) {
        return confirm_manifest(turn);
    }

    file_inputs::with_pin(
        share,
        form,
        "Step 3 of 5: Type the share's PIN",
        move |share, _| {
            confirm_key_fingerprints(HolderPageTurn {
                share: Some(Rc::new(share)),
                ..turn.clone()
            })
        },
    )
}

/// For a holder who has saved the new share in an earlier visit, and has now chosen it.
fn leave_share_out(turn: HolderPageTurn) -> PageStep {
    let in_force = &turn.request().chain().current().unlock;
    let can_consent = in_force
        .holder_by_key(&turn.key.public().sign_key)
        .is_some();
    let to_consent = ReviewLine::note(format!(
        "To consent to the reshare, go back and choose the share in use, which has {} in its file name.",
        file_name_mark(in_force.set_id())
    ));

    PageScreen::new("Step 3 of 5: This share is not in use yet")
        .with_text("You have chosen the new share that this reshare gives you. Keep it, but leave it out here. The page \
            then lets you save it once more, and creates your answer.")
        .with_lines(can_consent.then_some(to_consent))
        .on_submit("Leave it out", move |_| confirm_key_fingerprints(turn.clone()))
}

/// A holder who vouches for a reshare's people types the fingerprint of each person whose key is not in force.
fn confirm_key_fingerprints(turn: HolderPageTurn) -> Result<PageStep, ScreenError> {
    let supplied = turn.supplied.clone();
    let (RequestToHolder::Reshare(request), Some(AnyPlan::Ceremony(plan))) =
        (&supplied.request, &supplied.plan)
    else {
        return confirm_manifest(turn);
    };

    let (instructions, people) = turn.check_reshare(request, plan, |role| {
        Ok((role.instructions(), role.to_confirm().to_vec()))
    })?;
    if people.is_empty() {
        return confirm_manifest(turn);
    }

    let field = |(at, person): (usize, &ClaimedKeyOwner)| {
        ScreenField::new(
            InputKind::Text,
            fingerprint_field(at),
            format!("The fingerprint of {person}"),
        )
    };
    let fields = Vec::from_iter(people.iter().enumerate().map(field));

    Ok(PageScreen::new("Step 3 of 5: Check whose keys these are")
        .with_lines(instructions)
        .with_text(
            "Each fingerprint has six words. The first four letters of each word are enough.",
        )
        .with_fields(fields)
        .with_progress("Checking the fingerprints.")
        .on_submit("Continue", move |form| {
            let mut turn = turn.clone();
            for (at, person) in people.iter().enumerate() {
                turn.confirmed.push(confirm_key_fingerprint(
                    person,
                    &fingerprint_field(at),
                    form,
                )?);
            }
            confirm_manifest(turn)
        }))
}

fn fingerprint_field(at: usize) -> String {
    format!("person {at}")
}

fn confirm_key_fingerprint(
    person: &ClaimedKeyOwner,
    field: &str,
    form: &ScreenForm,
) -> Result<ConfirmedKeyOwner, ScreenError> {
    person.confirm_fingerprint(form.text(field)).map_err(|error| {
        let advice = format!(
            "Ask {} to read out their fingerprint \"{}\" again. If you typed it correctly and it still does not \
             match, cancel, and call the other holders.",
            person.name,
            person.role()
        );
        ScreenError::with_cause(field, &error, &advice)
    })
}

/// If neither the share nor the checkpoint file pins the manifest, the holder enters its fingerprint. The page shows
/// the fingerprint only afterwards, so it must come from somebody else.
fn confirm_manifest(turn: HolderPageTurn) -> Result<PageStep, ScreenError> {
    let (is_attested, has_role) = turn.check(|checked| {
        let has_role = !matches!(&checked, VerifiedHolderRequest::Reshare(role) if role.is_empty());
        Ok((checked.verified().is_attested(), has_role))
    })?;

    if !has_role {
        let text = "The plan does not assign a new share to this key. Go back, and choose your current share, or the key that \
            is listed in the plan.";
        return Err(ScreenError::in_field("share", text));
    }
    if is_attested {
        return read_and_agree(turn, None);
    }

    Ok(PageScreen::new("Step 3 of 5: Enter the manifest's fingerprint")
        .with_text("Your share was created by an earlier release, so it cannot be used to verify that this D-TA is genuine.")
        .with_text("Get the manifest's 24-word fingerprint from your own notes of the last reshare, or from a holder who does \
            not get this warning. Do not accept it from whoever sent the request.")
        .with_field(ScreenField::new(InputKind::Paragraph, "words", "The fingerprint (24 words)")
            .hint("The first four letters of each word are enough. The manifest's 64 hex digits work too."))
        .on_submit("Continue", move |form| {
            let hash = parse_entered_hash(form.text("words"))?;

            // Only today's holders can have signed what follows a manifest of today's epoch.
            let chain = turn.supplied.request.chain();
            let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
            if !manifests.any(|one| one.unlock == chain.current().unlock && *one.hash().as_bytes() == hash) {
                let text = format!("This fingerprint does not match the request's manifest. {DO_NOT_ANSWER}");
                return Err(ScreenError::in_field("words", text));
            }

            read_and_agree(turn.clone(), Some("The fingerprint that you entered matches."))
        }))
}

/// Parses a fingerprint or hex digits. A holder who is asked at a terminal finds only hex digits in the details.
fn parse_entered_hash(text: &str) -> Result<[u8; 32], ScreenError> {
    let digits = String::from_iter(text.split_whitespace()).to_lowercase();
    if let Ok(hash) = digits.parse::<ManifestHash>() {
        return Ok(*hash.as_bytes());
    }

    fingerprint::to_hash(text).map_err(|error| {
        ScreenError::with_cause(
            "words",
            &error,
            "Have the fingerprint read out again, six words at a time.",
        )
    })
}

/// Shows the request for agreement. `entered` takes the place of the manifest's fingerprint, if the holder has entered
/// that.
fn read_and_agree(turn: HolderPageTurn, entered: Option<&str>) -> Result<PageStep, ScreenError> {
    let (mut lines, question) = turn.check(|checked| {
        let lines = checked.signable().lines(turn.key.public());
        Ok((lines, checked.question()))
    })?;
    let manifest = turn.supplied.request.chain().current().hash();

    let is_manifest = |line: &&mut ReviewLine| matches!(line, ReviewLine::Hash { hash, .. } if hash.0 == *manifest.as_bytes());
    if let Some((line, entered)) = lines.iter_mut().find(is_manifest).zip(entered) {
        *line = ReviewLine::text(entered);
    }

    // Another holder may ask for this fingerprint.
    lines.push(ReviewLine::detail(
        "the manifest's fingerprint ",
        fingerprint::from_hash(manifest.as_bytes()),
    ));

    Ok(PageScreen::new("Step 4 of 5: Read, and agree")
        .with_lines(lines)
        .with_question(question)
        .on_submit("Yes, I agree", move |form| {
            turn.check_clock(form.now)?;
            new_shares::save_and_answer(&turn, form)
        }))
}

impl HolderPageTurn {
    /// Runs every check, and hands the result to `then`.
    fn check<T>(
        &self,
        then: impl FnOnce(VerifiedHolderRequest<'_>) -> base::Result<T>,
    ) -> Result<T, ScreenError> {
        let SuppliedFiles {
            request,
            plan,
            checkpoint_file,
            ..
        } = &*self.supplied;
        let key = &*self.key;
        let header = self.header.as_ref();
        let now = self.began;

        let run = || match (request, plan, self.share.as_deref()) {
            (RequestToHolder::Share(asked), _, Some(share)) => then(VerifiedHolderRequest::Share(
                session::verify_with_share(IncomingSessionWithShare {
                    session: &asked.session,
                    chain: &asked.chain,
                    purpose: request.purpose(),
                    now,
                    checkpoint_file,
                    holder: key,
                    share,
                })?,
            )),
            (RequestToHolder::Reshare(request), Some(AnyPlan::Ceremony(plan)), _) => self
                .check_reshare(request, plan, |role| {
                    then(VerifiedHolderRequest::Reshare(
                        role.confirm(&self.confirmed)?,
                    ))
                }),
            (RequestToHolder::Hsms(_, request), Some(AnyPlan::Hsm(plan)), _) => {
                then(VerifiedHolderRequest::Hsms(VerifiedHsmChange::check(
                    request,
                    plan,
                    key,
                    header,
                    checkpoint_file,
                    now,
                )?))
            }
            (RequestToHolder::Split(request), ..) => then(VerifiedHolderRequest::Split(
                VerifiedSplitRequest::check(request, key, header, checkpoint_file, now)?,
            )),
            _ => Err(refused("the plan is for another kind of request")),
        };

        Ok(run()?)
    }

    /// Runs every check of a reshare except the comparison of fingerprints.
    fn check_reshare<T>(
        &self,
        request: &ManifestChangeRequest,
        plan: &CeremonyPlan,
        then: impl FnOnce(UnconfirmedReshareRole<'_>) -> base::Result<T>,
    ) -> base::Result<T> {
        let share = self.share.as_deref();
        let verified = reshare::verify_reshare_session(
            request,
            &self.key,
            share,
            &self.supplied.checkpoint_file,
            self.began,
        )?;
        let reviewed = &reshare::review_proposal(request.unverified_proposal(plan))?;

        let proposed = ProposedReshare {
            request,
            plan,
            reviewed,
        };
        then(proposed.role_of(verified, &self.waived)?)
    }

    /// The session may end while the holder reads, or saves a share.
    fn check_clock(&self, now: Timestamp) -> Result<(), ScreenError> {
        let SuppliedFiles {
            request,
            checkpoint_file,
            ..
        } = &*self.supplied;
        session::verify_session(request.incoming_session(checkpoint_file, now))?;
        Ok(())
    }

    /// Only the screens after "Yes, I agree" call this.
    fn agreement<'a, M: Signable>(
        &'a self,
        signable: &'a M,
    ) -> base::Result<HolderAgreement<'a, M>> {
        HolderAgreement::ask(&self.key, signable, |_, _| Ok(()))
    }

    /// The holder's new shares, each with the number of copies that the plan asks for.
    pub(crate) fn new_shares(&self) -> Result<Vec<(SetKind, DecryptedShare, u8)>, ScreenError> {
        self.check(|checked| {
            let VerifiedHolderRequest::Reshare(role) = checked else {
                return Ok(Vec::new());
            };
            let ProposedReshare { request, plan, .. } = role.proposed;

            let with_copies =
                |(kind, share)| (kind, share, plan.set(kind).map_or(1, |set| set.copies));
            Ok(self
                .agreement(&role)?
                .decrypt_new_shares(request)?
                .into_iter()
                .map(with_copies)
                .collect())
        })
    }

    pub(crate) fn key_history(&self) -> Result<Option<KeyHistoryFile>, ScreenError> {
        self.check(|checked| Ok(checked.signable().key_history()))
    }

    pub(crate) fn request(&self) -> &RequestToHolder {
        &self.supplied.request
    }

    /// Signs, and shows the answer. `read_back` has the saved copies of the holder's new shares.
    pub(crate) fn answer(
        &self,
        read_back: &[(SetKind, DecryptedShare)],
        saved_history: Option<&[u8]>,
        now: Timestamp,
    ) -> Result<PageStep, ScreenError> {
        self.check_clock(now)?;

        let (answer, checkpoint_file, is_new_log) = self.check(|checked| {
            // The page cannot verify a note, so it keeps one only as its record of a restore.
            let verified = checked.verified();
            let note = verified.session().note.clone();
            let note = note.filter(|note| log_restored_at(Some(note)).is_some());
            let checkpoint_file = verified.updated_checkpoint_file(note);

            let answer = match &checked {
                VerifiedHolderRequest::Share(signable) => {
                    self.agreement(signable)?.give_share()?.to_armour()
                }
                VerifiedHolderRequest::Reshare(signable) => self
                    .agreement(signable)?
                    .answer(read_back, saved_history)?
                    .to_armour(),
                VerifiedHolderRequest::Hsms(signable) => self
                    .agreement(signable)?
                    .sign_hsm_change(saved_history)?
                    .to_armour(),
                VerifiedHolderRequest::Split(signable) => {
                    self.agreement(signable)?.consent_to_split().to_armour()
                }
            };
            Ok((answer, checkpoint_file, verified.is_new_log()))
        })?;

        let request = self.request();
        let holder = self.key.name();
        let answer_name = format!("{}-{holder}.txt", request.answer_stem());
        let until = request.session().session.expires;

        let in_force = &request.chain().current().unlock;
        let holds_a_share = in_force
            .holder_by_key(&self.key.public().sign_key)
            .is_some();
        let keeps_old_share = holds_a_share && matches!(request, RequestToHolder::Reshare(_));

        // A checkpoint file that the holder has left out may know more than this one, and of other D-TAs.
        let is_new = self.supplied.checkpoint_file == HolderCheckpointFile::default();
        let checkpoint_hint = if is_new {
            SAVE_FIRST_CHECKPOINT_FILE
        } else {
            REPLACE_CHECKPOINT_FILE
        };

        // Unlike `dta`, the page keeps no earlier checkpoints.
        let replaces_log = !is_new && is_new_log;

        let screen = PageScreen::new("Step 5 of 5: Send your answer to the operator")
            .with_text(format!("Send it by email or by chat, before {until}. It reveals no secret to anyone who intercepts it."))
            .with_lines(keeps_old_share.then(|| ReviewLine::note(KEEP_OLD_SHARE)))
            .with_lines(replaces_log.then(|| ReviewLine::note(KEEP_OLD_CHECKPOINT_FILE)))
            .with_download(FileDownload::message("your answer", answer_name, answer.as_bytes()));
        if checkpoint_file == HolderCheckpointFile::default() {
            return Ok(screen.with_text(NO_CHECKPOINT_FILE_YET).into_last_step());
        }

        let name = format!("{holder}.holder.seen");
        let file = FileDownload::file("your checkpoint file", name, &checkpoint_file.to_json());
        Ok(screen
            .with_download(file.hint(checkpoint_hint))
            .into_last_step())
    }
}

impl VerifiedHolderRequest<'_> {
    fn signable(&self) -> &dyn Signable {
        match self {
            Self::Share(signable) => signable,
            Self::Reshare(signable) => signable,
            Self::Hsms(signable) => signable,
            Self::Split(signable) => signable,
        }
    }

    fn question(&self) -> &'static str {
        match self {
            Self::Share(signable) => signable.question(),
            Self::Reshare(_) | Self::Hsms(_) | Self::Split(_) => "Do you agree to all of this?",
        }
    }

    fn verified(&self) -> &VerifiedSession<'_> {
        match self {
            Self::Share(signable) => signable.verified(),
            Self::Reshare(signable) => &signable.verified,
            Self::Hsms(signable) => &signable.verified,
            Self::Split(signable) => &signable.verified,
        }
    }
}
