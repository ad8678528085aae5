//! A holder answers a change of HSMs from elsewhere. Nothing but the request, the reviewed plan and the holder's own key is
//! needed: no share, no socket, no network.

use std::path::Path;

use ceremony::files::{self, Privacy};
use ceremony::holder::{HolderSecrets, seen_path};
use ceremony::hsms::{Candidate, HsmAnswer, ReviewedChange, examine};
use ceremony::plan::{HsmPlan, PlannedChange};
use ceremony::reshare::ReshareRequest;
use ceremony::room::{console, screens};
use ceremony::session::{Asked, Recognised, Seen, recognise};
use ceremony::words;
use quorum::Version1;
use serde_json::{Value, json};

use super::{ChangeArgs, described};
use crate::ceremony_cli::asking::{agree, tell, tell_lines};
use crate::ceremony_cli::papers::refuse_existing;
use crate::ceremony_cli::run::open_keys;
use crate::ceremony_cli::session::read_text;
use crate::ceremony_cli::unlock;
use crate::term::{CliError, CliResult, Exit, print_json};

/// `dta hsm add|remove PLAN --remote REQUEST`
pub(super) fn run(args: &ChangeArgs, change: PlannedChange, request: &Path) -> CliResult {
    // What was asked is read first: a mangled request or another plan costs nobody a passphrase.
    let request = ReshareRequest::from_hsm_armour(&read_text(request)?)?;
    let (plan, text) = args.plan(change)?;
    request.compare_plan(&text)?;
    refuse_existing(args.answer.clone())?;
    let [path] = &args.holder_keys[..] else {
        let message = "one holder answers at a time: exactly one --holder-key is needed";
        return Err(CliError::new(Exit::Usage, message));
    };
    let opened = open_keys(&args.holder_keys, &args.passphrase_files)?;
    let holder = &opened[0];
    let memory = seen_path(path);
    let seen = Seen::load(&memory)?;
    let (recognised, reviewed) = review(&request, &plan, &seen)?;
    // Refused before anything is shown, if the key is none of a holder in force.
    let signature = reviewed.sign(holder)?;
    show(holder, &plan, &recognised, &reviewed)?;
    // Where the answer, or JSON, goes to standard output a person has still to say yes.
    if args.passphrase_files.is_empty() && console::can_ask() {
        agree()?;
    }
    recognised.remember().save(&memory)?;
    let answer = HsmAnswer {
        v: Version1,
        session: request.session.session.session,
        signature,
    };
    hand_over(args, &answer, &unlock::asked(&recognised))
}

/// Everything that a holder's tool checks of what is asked: the chain, what this holder has seen of it, session and purpose,
/// approvals, and that the proposal is the plan.
pub(super) fn review<'a>(
    request: &'a ReshareRequest,
    plan: &'a HsmPlan,
    seen: &'a Seen,
) -> CliResult<(Recognised<'a>, ReviewedChange<'a>)> {
    let recognised = recognise(Asked {
        session: &request.session,
        chain: &request.chain,
        purpose: plan.change.purpose(),
        now: screens::wall_clock(),
        seen,
    })?;
    let reviewed = examine(Candidate {
        proposal: &request.proposal,
        session: &request.session,
        chain: &request.chain,
        plan,
        approvals: &request.approvals,
    })?;
    Ok((recognised, reviewed))
}

/// What is asked, who asks, what changes, and what this holder is about to sign.
fn show(
    holder: &HolderSecrets,
    plan: &HsmPlan,
    recognised: &Recognised<'_>,
    reviewed: &ReviewedChange<'_>,
) -> CliResult {
    let own = holder.public().sign_key;
    let mut roster = recognised.roster().iter();
    let own = roster.find(|slot| slot.sign_key == own);
    let mut lines = unlock::describe(recognised, own);
    lines.extend(described(reviewed));
    lines.push(format!("plan      {}", plan.hash));
    let read_out = words::lines_of_hash(plan.hash.as_bytes());
    lines.extend(read_out.iter().map(|line| format!("          {line}")));
    for note in unlock::notes(recognised).into_iter().chain(plan.notices()) {
        lines.extend(console::wrapped("note: ", &note));
    }
    lines.push("You sign the new manifest; no share is shown.".to_owned());
    tell_lines(&lines)
}

fn hand_over(args: &ChangeArgs, answer: &HsmAnswer, asked: &Value) -> CliResult {
    let text = answer.to_armour();
    let Some(path) = &args.answer else {
        if args.json {
            return print_json(&json!({ "answer": text, "asked": asked }));
        }
        print!("{text}");
        return Ok(());
    };
    files::create(path, text.as_bytes(), Privacy::Public)?;
    if args.json {
        return print_json(&json!({ "answer_file": path, "asked": asked }));
    }
    tell(&format!(
        "{} is written; send it to the operator, over any channel.",
        path.display()
    ))
}
