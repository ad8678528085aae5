//! A holder answers a reshare remotely. An old holder consents, a new holder takes and confirms their share, and a
//! continuing holder does both. This needs only the request, the reviewed plan and the holder's files: no socket and no
//! network.
//!
//! A new holder whose key needs an age plugin answers twice: first with a one-time key, then like everybody else.

use std::path::PathBuf;

use base::{Error, Exit, Result, files};
use cli_support::console::{self, Quiet};
use holder::reshare::{Proposed, vet};
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::reshare::ReshareAnswer;
use operator_protocol::plan::Plan;
use serde_json::{Value, json};

use super::hearing::hear;
use super::new_share::{choose_pins, keep_it, take_shares};
use super::{Reviewed, examine};
use crate::cli::copy_args::NewCopies;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::Gathered;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::screens;
use crate::unlock::SeenFile;
use crate::unlock::answering::{self, Answering, Outbox};

pub(crate) fn run(args: &Answering<'_>, request: &ChangeRequest) -> Result {
    let _quiet = args.asks().then(Quiet::begin);
    let checked = Checked::of(args, request)?;
    args.key_file()?;

    let present = Gathered::gather(&args.given)?;
    let share = match &present.shares[..] {
        [] => None,
        [(_, share)] => Some(share),
        _ => {
            let message = "one holder has one share: at most one --share or --paper is needed";
            return Err(Error::new(Exit::Usage, message));
        }
    };

    checked
        .answer(args, request, &present.keys[0].1, share)
        .map(drop)
}

/// Answers a reshare request. It holds the plan that the request and the holder agree on, and the options for the new
/// copies.
pub(crate) struct Checked {
    plan: Plan,
    copies: NewCopies,
}

impl Checked {
    /// Compares the plans, so that a mismatch shows before the passphrase prompt.
    pub(crate) fn of(args: &Answering<'_>, request: &ChangeRequest) -> Result<Self> {
        let file = PlanFile::read(args.plan)?.like_request(&request.plan);
        let plan = file.plan(args.outbox.json)?;
        request.compare_plan(&file.text)?;
        args.outbox.file.map(files::refuse_existing).transpose()?;

        // If the answer goes to standard output, nothing else may.
        if args.outbox.file.is_none() {
            console::stand_aside();
        }
        let copies = NewCopies::read(args.copies, &plan, args.asks())?;
        Ok(Self { plan, copies })
    }

    /// Checks the approvals, and that the proposal matches the plan.
    pub(crate) fn review<'a>(&'a self, request: &'a ChangeRequest) -> Result<Reviewed<'a>> {
        Ok(examine(request.candidate(&self.plan))?)
    }

    /// `share` is the holder's old share, with which they consent.
    pub(crate) fn answer(
        self,
        args: &Answering<'_>,
        request: &ChangeRequest,
        holder: &HolderSecrets,
        share: Option<&OpenedShare>,
    ) -> Result<Value> {
        let Self { plan, mut copies } = self;
        let memory = SeenFile::of(args.key_file()?, args.seen);
        let seen = memory.load()?;
        let vetted = vet(request, holder, share, &seen, screens::wall_clock())?;

        let proposed = Proposed {
            request,
            plan: &plan,
            reviewed: &examine(request.candidate(&plan))?,
        };

        let unheard = proposed.part_of(vetted, args.waived)?;
        let mut part = hear(unheard, args.turn(), args.heard)?;
        if part.brings_key {
            part.new.clear();
        }
        if part.is_empty() {
            return Err(has_no_part(holder));
        }

        let agreed = args.turn().take(holder, &part)?;
        if args.asks() {
            choose_pins(&agreed, &mut copies)?;
        }
        let one_time_key = part.brings_key.then(|| agreed.one_time_key()).transpose()?;

        let mut files = Vec::new();
        let read_back = take_shares(
            &agreed,
            request,
            &memory,
            args.directory,
            &copies,
            &mut files,
        )?;

        let mut answer = agreed.answer(&read_back)?;
        answer.one_time_key = one_time_key;

        let in_force = &request.chain.current().unlock;
        let holds_one = in_force.holder_by_key(&holder.public().sign_key).is_some();
        let asked = answering::asked(&part.recognised);
        deliver(args.outbox, (&answer, &files), &asked, holds_one)
    }
}

fn has_no_part(holder: &HolderSecrets) -> Error {
    let message = format!(
        "{} is not a new holder, and cannot consent without the old share",
        holder.name()
    );
    Error::new(Exit::Refused, message).remedy_is(
        "pass --share with your share of the current set, or use the key that the plan names",
    )
}

/// Delivers the answer of a holder who has taken these files, and who may hold a share of the current set.
fn deliver(
    outbox: Outbox<'_>,
    (answer, files): (&ReshareAnswer, &[PathBuf]),
    asked: &Value,
    holds_one: bool,
) -> Result<Value> {
    let mut report = json!({ "files": files, "asked": asked });
    let again = answer.one_time_key.is_some();
    if again {
        report["answer_again"] = json!(true);
    }

    outbox.deliver(&answer.to_armour(), report, |answer| {
        let mut lines: Vec<_> = files.iter().map(|file| keep_it(file)).collect();
        lines.push(format!("Wrote {answer}; send it to the operator over any channel."));
        if again {
            lines.push("You have no new share yet. The operator sends you the request again; answer that too.".to_owned());
        }
        if holds_one {
            lines.push("Keep your old share until a drill of the new shares has passed.".to_owned());
        }
        lines
    })
}
