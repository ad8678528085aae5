//! A holder answers a request. After the choice of its purpose, that takes four screens: the files, the passphrase, the
//! review and the answer.

use std::error::Error;
use std::iter;
use std::rc::Rc;

use base::error::refused;
use holder::hsms::HsmChange;
use holder::keys::HolderSecrets;
use holder::keys::sharefile::OpenedShare;
use holder::person::{Heard, Person};
use holder::plan::is_saved_differently;
use holder::reshare::{self, Part, Proposed, UnheardPart};
use holder::session::{self, Answerable, Question, Recognised, Seen};
use holder::splits::Dealing;
use holder::{Agreed, Line, Matter, Request};
use operator_protocol::armour::ArmourError;
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::reshare::check_waivable;
use operator_protocol::plan::{AnyPlan, Plan};
use operator_protocol::session::{RequestError, SessionPurpose};
use operator_protocol::words;
use quorum::{ChainError, ManifestHash, SetKind, ShareHeader, Timestamp};

use crate::files::{self, KeyFile, OPENING, ShareFile};
use crate::problem::DO_NOT_ANSWER;
use crate::screen::{Kind, Step};
use crate::{Download, Field, Form, Problem, Screen, new_shares};

const CHOOSE_REQUEST: &str =
    "Choose the request that the operator has sent you, or paste its text.";
const TWO_REQUESTS: &str = "You have chosen a file and pasted a text too. Use only one: delete this text, or open the \
    page again and choose no file.";
const NOT_A_REQUEST: &str = "Choose the whole request that the operator has sent you. If you did, do not answer, and \
    tell the operator what this page says.";
const NEWER: &str = "This request may need a newer page. Get it from the place on your card, never from the sender.";
const NO_HISTORY_YET: &str = "You get a history to save when you first answer with a share.";
const REPLACE_HISTORY: &str = "Save your history beside your key file, in place of the last one. Choose it \
    next time, and the page tells you what has changed.";
const BEGIN_HISTORY: &str = "Save your history beside your key file. If you have one there already, keep \
    that one instead. Choose it next time, and the page tells you what has changed.";
const KEEP_OLD_SHARE: &str =
    "Keep your old share until a drill of the new shares has passed. Then destroy it.";

/// What a holder has chosen, after the checks that need no key.
struct Brought {
    request: Request,
    plan: Option<AnyPlan>,
    seen: Seen,
    key_file: KeyFile,
    /// A new holder in a reshare has none.
    share_file: Option<ShareFile>,
}

/// The state of a holder's turn, once the key is decrypted.
#[derive(Clone)]
pub(crate) struct Turn {
    brought: Rc<Brought>,
    pub(crate) key: Rc<HolderSecrets>,
    header: Option<ShareHeader>,
    /// The opened share, if the answer carries it.
    share: Option<Rc<OpenedShare>>,
    /// The new holders who need not confirm.
    waived: Vec<String>,
    /// The people of a reshare whose fingerprints the holder has typed.
    heard: Vec<Heard>,
    /// The checks use this time, so that the holder signs the very lines that were shown.
    began: Timestamp,
}

/// A request that has passed all of this holder's checks.
enum Checked<'a> {
    Share(Answerable<'a>),
    Reshare(Part<'a>),
    Hsms(HsmChange<'a>),
    Split(Dealing<'a>),
}

pub(crate) fn choose_files(purpose: SessionPurpose) -> Step {
    let has_plan = matches!(
        purpose,
        SessionPurpose::Reshare | SessionPurpose::HsmAdd | SessionPurpose::HsmRemove
    );
    let share = match purpose {
        SessionPurpose::Reshare => ShareFile::field()
            .hint("The one that unlocks the D-TA today. If you have none, leave it out."),
        _ => ShareFile::field(),
    };
    let pasted = Field::new(Kind::Paragraph, "pasted", "The request's text");

    Screen::new("Step 2 of 5: Choose the request and your files")
        .ask(
            Field::file("request", "The request")
                .hint("A text file, or the mail that you have saved."),
        )
        .ask(pasted.folded_under("Paste the request instead"))
        .ask_all(has_plan.then(files::plan_field))
        .ask_all([KeyFile::field(), share, files::history_field()])
        .then("Continue", move |form| {
            Ok(ask_passphrase(Rc::new(Brought::read(form, purpose)?)))
        })
}

impl Brought {
    fn read(form: &Form, told: SessionPurpose) -> Result<Self, Problem> {
        let request = read_request(form, told)?;
        let seen = files::history(form)?;
        session::recognise(request.asked(&seen, form.now))?;

        let plan = request.change().map(|change| {
            let mut text = files::plan_text(form)?;
            if is_saved_differently(&text, &change.plan) {
                text.clone_from(&change.plan);
            }

            // An authority sends only a plan that it can read itself.
            let plan = match files::check_plan(&text) {
                Err(_) if text == change.plan => return Err(Problem::at("plan", NEWER)),
                plan => plan?,
            };
            let advice = "Choose the plan that you reviewed. If you did, do not answer, and tell the other holders.";
            change.compare_plan(&text).map_err(|other| Problem::because("plan", &other, advice))?;
            Ok::<_, Problem>(plan)
        });
        let plan = plan.transpose()?;

        let key_file = KeyFile::read(form)?;
        let needs_share = told != SessionPurpose::Reshare || form.file("share").is_some();
        let share_file = needs_share.then(|| ShareFile::read(form)).transpose()?;

        Ok(Self {
            request,
            plan,
            seen,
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

fn read_request(form: &Form, told: SessionPurpose) -> Result<Request, Problem> {
    let (field, text) = match form.text("pasted").trim() {
        "" => ("request", files::chosen(form, "request", CHOOSE_REQUEST)?.1),
        _ if form.file("request").is_some() => return Err(Problem::at("pasted", TWO_REQUESTS)),
        pasted => ("pasted", pasted.as_bytes()),
    };
    let request = Request::parse(text).map_err(|error| unreadable(field, &error))?;

    if request.purpose() != told {
        let text = format!(
            "The D-TA asks you {}, but you chose {}. Do not answer before the operator has told you what it is for.",
            request.purpose().deed(),
            told.deed()
        );
        return Err(Problem::at(field, text));
    }

    Ok(request)
}

/// A request that does not parse is usually the wrong file. One whose manifests do not verify is a forgery.
fn unreadable(field: &str, error: &base::Error) -> Problem {
    let mut causes = iter::successors(error.source(), |&cause| cause.source());
    if causes.any(|cause| cause.is::<ChainError>()) {
        return Problem::refusal(error, DO_NOT_ANSWER);
    }

    // The cause would quote the unknown member, in which the sender could offer a page of his own.
    if Request::may_be_newer(error) {
        return Problem::at(field, NEWER);
    }

    match error.downcast_ref() {
        Some(RequestError::Armour(ArmourError::NoBegin(_))) => Problem::at(
            field,
            format!("There is no request in this text. {CHOOSE_REQUEST}"),
        ),
        _ => Problem::because(field, error, NOT_A_REQUEST),
    }
}

fn ask_passphrase(brought: Rc<Brought>) -> Step {
    let waiver_field = |name: &String| format!("waive {name}");
    let waivers = brought.waivable().into_iter().map(|name| {
        Field::new(
            Kind::Checkbox,
            waiver_field(&name),
            format!("{name} need not confirm the new share"),
        )
        .folded_under("The operator has asked me to waive an absent holder")
    });

    Screen::new("Step 3 of 5: Type your passphrase")
        .ask(KeyFile::passphrase_field())
        .ask_all(waivers)
        .working(OPENING)
        .then("Continue", move |form| {
            let mut waived = brought.waivable();
            waived.retain(|name| !form.text(&waiver_field(name)).is_empty());

            let turn = Turn {
                key: brought.key_file.open(form)?,
                brought: brought.clone(),
                header: None,
                share: None,
                waived,
                heard: Vec::new(),
                began: form.now,
            };
            open_share(turn, form)
        })
}

fn open_share(mut turn: Turn, form: &Form) -> Result<Step, Problem> {
    let brought = turn.brought.clone();
    let Some(file) = &brought.share_file else {
        return vouch(turn);
    };

    // A share that does not fit is refused before anybody types its PIN.
    let share = file.unseal(&turn.key)?;
    let header = turn.header.insert(share.header());
    session::recognise_signer(
        brought.request.asked(&brought.seen, form.now),
        &turn.key,
        Some(header),
    )?;

    if matches!(brought.request, Request::Hsms(..) | Request::Split(_)) {
        return vouch(turn);
    }

    files::with_pin(
        share,
        form,
        "Step 3 of 5: Type the share's PIN",
        move |share, _| {
            hear(Turn {
                share: Some(Rc::new(share)),
                ..turn.clone()
            })
        },
    )
}

/// A holder who consents to a reshare types the fingerprint of each person whose key is not in force.
fn hear(turn: Turn) -> Result<Step, Problem> {
    let brought = turn.brought.clone();
    let (Request::Reshare(request), Some(AnyPlan::Ceremony(plan))) =
        (&brought.request, &brought.plan)
    else {
        return vouch(turn);
    };

    let (instructions, people) = turn.check_reshare(request, plan, |part| {
        Ok((part.instructions(), part.to_hear().to_vec()))
    })?;
    if people.is_empty() {
        return vouch(turn);
    }

    let field = |(at, person): (usize, &Person)| {
        Field::new(
            Kind::Text,
            words_field(at),
            format!("The words of {person}"),
        )
    };
    let fields = Vec::from_iter(people.iter().enumerate().map(field));

    Ok(Screen::new("Step 3 of 5: Check whose keys these are")
        .show(instructions)
        .say("The first four letters of each word are enough.")
        .ask_all(fields)
        .working("Checking the words.")
        .then("Continue", move |form| {
            let mut turn = turn.clone();
            for (at, person) in people.iter().enumerate() {
                turn.heard.push(hear_one(person, &words_field(at), form)?);
            }
            vouch(turn)
        }))
}

fn words_field(at: usize) -> String {
    format!("person {at}")
}

fn hear_one(person: &Person, field: &str, form: &Form) -> Result<Heard, Problem> {
    person.hear(form.text(field)).map_err(|error| {
        let advice = format!(
            "Have {} read out the six words \"{}\" again. If they are typed right and do not fit, cancel, and call the \
             other holders.",
            person.name,
            person.role()
        );
        Problem::because(field, &error, &advice)
    })
}

/// If neither the share nor the checkpoint file pins the manifest, the holder enters its fingerprint. The page shows
/// the fingerprint only afterwards, so it must come from somebody else.
fn vouch(turn: Turn) -> Result<Step, Problem> {
    let (is_vouched_for, has_part) = turn.check(|checked| {
        let has_part = !matches!(&checked, Checked::Reshare(part) if part.is_empty());
        Ok((checked.recognised().is_vouched_for(), has_part))
    })?;

    if !has_part {
        let text = "The plan gives this key no new share. Go back, and choose your current share, or the key that the \
            plan names.";
        return Err(Problem::at("share", text));
    }
    if is_vouched_for {
        return read_and_agree(turn, None);
    }

    Ok(Screen::new("Step 3 of 5: Enter the manifest's words")
        .say("Your share was dealt by an earlier release, and cannot tell the true D-TA from a false one.")
        .say("Get the manifest's 24 words from your own notes of the last reshare, or from a holder who does not get \
              this warning. Do not take them from whoever sent the request.")
        .ask(Field::new(Kind::Paragraph, "words", "The 24 words")
            .hint("The first four letters of each are enough. The manifest's 64 hex digits work too."))
        .then("Continue", move |form| {
            let hash = entered_hash(form.text("words"))?;

            // Only today's holders can have signed what follows a manifest of today's epoch.
            let chain = turn.brought.request.chain();
            let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
            if !manifests.any(|one| one.unlock == chain.current().unlock && *one.hash().as_bytes() == hash) {
                let text = format!("These are not the words of this request's manifest. {DO_NOT_ANSWER}");
                return Err(Problem::at("words", text));
            }

            read_and_agree(turn.clone(), Some("You have compared them: the words that you entered are right."))
        }))
}

/// Parses a fingerprint or hex digits. A holder who is asked at a terminal finds only hex digits in the details.
fn entered_hash(text: &str) -> Result<[u8; 32], Problem> {
    let digits = String::from_iter(text.split_whitespace()).to_lowercase();
    if let Ok(hash) = digits.parse::<ManifestHash>() {
        return Ok(*hash.as_bytes());
    }

    words::to_hash(text).map_err(|error| {
        Problem::because("words", &error, "Have them read out again, six at a time.")
    })
}

/// Shows the request for agreement. `entered` takes the place of the manifest's fingerprint, if the holder has entered
/// that.
fn read_and_agree(turn: Turn, entered: Option<&str>) -> Result<Step, Problem> {
    let (mut lines, question) = turn.check(|checked| {
        let lines = checked.matter().lines(turn.key.public());
        Ok((lines, checked.question()))
    })?;
    let manifest = turn.brought.request.chain().current().hash();

    let is_manifest = |line: &&mut Line| matches!(line, Line::Hash { hash, .. } if hash.0 == *manifest.as_bytes());
    if let Some((line, entered)) = lines.iter_mut().find(is_manifest).zip(entered) {
        *line = Line::text(entered);
    }

    // Another holder may ask for this fingerprint.
    lines.push(Line::detail(
        "the manifest's words ",
        words::of_hash(manifest.as_bytes()),
    ));

    Ok(Screen::new("Step 4 of 5: Read, and agree")
        .show(lines)
        .with_question(question)
        .then("Yes, I agree", move |form| {
            turn.check_clock(form.now)?;
            new_shares::take(&turn, form)
        }))
}

impl Turn {
    /// Runs every check, and hands the result to `then`.
    fn check<T>(&self, then: impl FnOnce(Checked<'_>) -> base::Result<T>) -> Result<T, Problem> {
        let Brought {
            request,
            plan,
            seen,
            ..
        } = &*self.brought;
        let key = &*self.key;
        let header = self.header.as_ref();
        let now = self.began;

        let run = || match (request, plan, self.share.as_deref()) {
            (Request::Share(asked), _, Some(share)) => {
                then(Checked::Share(session::examine(Question {
                    session: &asked.session,
                    chain: &asked.chain,
                    purpose: request.purpose(),
                    now,
                    seen,
                    holder: key,
                    share,
                })?))
            }
            (Request::Reshare(request), Some(AnyPlan::Ceremony(plan)), _) => {
                self.check_reshare(request, plan, |part| {
                    then(Checked::Reshare(part.heard(&self.heard)?))
                })
            }
            (Request::Hsms(_, request), Some(AnyPlan::Hsm(plan)), _) => then(Checked::Hsms(
                HsmChange::check(request, plan, key, header, seen, now)?,
            )),
            (Request::Split(request), ..) => then(Checked::Split(Dealing::check(
                request, key, header, seen, now,
            )?)),
            _ => Err(refused("the plan is for another kind of request")),
        };

        Ok(run()?)
    }

    /// Runs every check of a reshare except the comparison of fingerprints.
    fn check_reshare<T>(
        &self,
        request: &ChangeRequest,
        plan: &Plan,
        then: impl FnOnce(UnheardPart<'_>) -> base::Result<T>,
    ) -> base::Result<T> {
        let share = self.share.as_deref();
        let vetted = reshare::vet(request, &self.key, share, &self.brought.seen, self.began)?;
        let reviewed = &reshare::examine(request.candidate(plan))?;

        let proposed = Proposed {
            request,
            plan,
            reviewed,
        };
        then(proposed.part_of(vetted, &self.waived)?)
    }

    /// The session may end while the holder reads, or saves a share.
    fn check_clock(&self, now: Timestamp) -> Result<(), Problem> {
        let Brought { request, seen, .. } = &*self.brought;
        session::recognise(request.asked(seen, now))?;
        Ok(())
    }

    /// Only the screens after "Yes, I agree" call this.
    fn agreed<'a, M: Matter>(&'a self, matter: &'a M) -> base::Result<Agreed<'a, M>> {
        Agreed::ask(&self.key, matter, |_, _| Ok(()))
    }

    /// The holder's new shares, each with the number of copies that the plan asks for.
    pub(crate) fn new_shares(&self) -> Result<Vec<(SetKind, OpenedShare, u8)>, Problem> {
        self.check(|checked| {
            let Checked::Reshare(part) = checked else {
                return Ok(Vec::new());
            };
            let Proposed { request, plan, .. } = part.proposed;

            let with_copies =
                |(kind, share)| (kind, share, plan.set(kind).map_or(1, |set| set.copies));
            Ok(self
                .agreed(&part)?
                .new_shares(request)?
                .into_iter()
                .map(with_copies)
                .collect())
        })
    }

    pub(crate) fn request(&self) -> &Request {
        &self.brought.request
    }

    /// Signs, and shows the answer. `read_back` has the saved copies of the holder's new shares.
    pub(crate) fn answer(
        &self,
        read_back: &[(SetKind, OpenedShare)],
        now: Timestamp,
    ) -> Result<Step, Problem> {
        self.check_clock(now)?;

        let (answer, history) = self.check(|checked| {
            let history = checked.recognised().remember(None);
            let answer = match &checked {
                Checked::Share(matter) => self.agreed(matter)?.give_share()?.to_armour(),
                Checked::Reshare(matter) => self.agreed(matter)?.answer(read_back)?.to_armour(),
                Checked::Hsms(matter) => self.agreed(matter)?.sign_hsm_change()?.to_armour(),
                Checked::Split(matter) => self.agreed(matter)?.consent_to_split().to_armour(),
            };
            Ok((answer, history))
        })?;

        let request = self.request();
        let holder = self.key.name();
        let answer_name = format!("{}-{holder}.txt", request.answer_stem());
        let until = request.session().session.expires;

        let in_force = &request.chain().current().unlock;
        let holds_a_share = in_force
            .holder_by_key(&self.key.public().sign_key)
            .is_some();
        let keeps_old_share = holds_a_share && matches!(request, Request::Reshare(_));

        // A checkpoint file that the holder has left out may know more than this one, and of other D-TAs.
        let is_new = self.brought.seen == Seen::default();
        let history_hint = if is_new {
            BEGIN_HISTORY
        } else {
            REPLACE_HISTORY
        };

        let screen = Screen::new("Step 5 of 5: Send your answer to the operator")
            .say(format!("Send it by mail or by chat, before {until}. Whoever reads it on the way learns no secret."))
            .show(keeps_old_share.then(|| Line::note(KEEP_OLD_SHARE)))
            .offer(Download::message("your answer", answer_name, answer.as_bytes()));
        if history == Seen::default() {
            return Ok(screen.say(NO_HISTORY_YET).last());
        }

        let name = format!("{holder}.holder.seen");
        let file = Download::file("your history", name, &history.to_json());
        Ok(screen.offer(file.hint(history_hint)).last())
    }
}

impl Checked<'_> {
    fn matter(&self) -> &dyn Matter {
        match self {
            Self::Share(matter) => matter,
            Self::Reshare(matter) => matter,
            Self::Hsms(matter) => matter,
            Self::Split(matter) => matter,
        }
    }

    fn question(&self) -> &'static str {
        match self {
            Self::Share(matter) => matter.question(),
            Self::Reshare(_) | Self::Hsms(_) | Self::Split(_) => "Do you agree to all of this?",
        }
    }

    fn recognised(&self) -> &Recognised<'_> {
        match self {
            Self::Share(matter) => matter.recognised(),
            Self::Reshare(matter) => &matter.recognised,
            Self::Hsms(matter) => &matter.recognised,
            Self::Split(matter) => &matter.recognised,
        }
    }
}
