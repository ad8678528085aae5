//! `dta request revoke | lift | revocations`.

use base::Result;
use base::error::error_chain;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use client::failure::{ensure_synced, partition_answers};
use client::{Client, ClientError, DtaAnswer, DtaGroup, MAX_SYNCED, RevocationSyncReport};
use serde_json::json;
use wire::ProblemType;
use wire::api::{IdentityHex, PermitDate, RevocationInfo};

use super::{DtaSelectionArgs, failure, run_blocking};
use crate::customer_keys::unnamed_revocations_note;

/// `dta request revoke`
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeIdentityArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", value_parser = super::identity::parse)]
    identity: IdentityHex,
    /// The first day (UTC) without time permits; by default today.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<PermitDate>,
}

/// `dta request lift`
#[derive(Debug, clap::Args)]
pub(crate) struct LiftRevocationArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", value_parser = super::identity::parse)]
    identity: IdentityHex,
}

/// `dta request revocations`
#[derive(Debug, clap::Args)]
pub(crate) struct RevocationsArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    /// Copy each D-TA's revocations to all the others. Run this regularly for a group of D-TAs.
    #[arg(long, conflicts_with = "dta")]
    sync: bool,
    /// Synchronise all revocation lists, even if they have more than 25,000 identities in total.
    #[arg(long, requires = "sync", conflicts_with = "dta")]
    force: bool,
}

pub(super) fn revoke(args: &RevokeIdentityArgs) -> Result {
    let client = args.target.client()?;
    let call = client.revoke(&args.identity, args.from, args.target.source());
    let answers = run_blocking(call)?.map_err(failure::client)?;
    match client.group().filter(|_| args.target.dta.is_none()) {
        Some(group) => report_in_group(group, answers),
        None => report(answers, describe_revocation),
    }
}

/// The first day on which no combined permit can be had. Fails if too few D-TAs have taken the revocation.
pub(super) fn effective_day(
    client: &Client,
    answers: Vec<DtaAnswer<RevocationInfo>>,
) -> Result<Option<PermitDate>> {
    let in_group = client.group().map(|group| group.in_force(&answers));
    match (in_group, partition_answers(answers)) {
        (Some(Some(day)), _) => Ok(Some(day)),
        (_, (_, Some(error))) => Err(failure::client(error)),
        (_, (done, None)) => Ok(done.iter().map(|(_, info)| info.effective_from).min()),
    }
}

fn describe_revocation(info: &RevocationInfo) -> String {
    format!(
        "revoked from {} on{}",
        info.effective_from,
        unenforced_note(info)
    )
}

/// Succeeds once no t parties would give a permit, and names the members that lack the revocation.
fn report_in_group(group: &DtaGroup, answers: Vec<DtaAnswer<RevocationInfo>>) -> Result {
    let in_force = group.in_force(&answers);
    let lacking = failures(&answers);
    let (done, error) = partition_answers(answers);

    if is_json() {
        print_json(
            &json!({ "dtas": revocation_objects(&done), "in_force_from": in_force, "lacking": error_objects(&lacking) }),
        )?;
    } else {
        for (dta, info) in &done {
            println!("{dta}  {}", describe_revocation(info));
        }
        for (dta, error) in &lacking {
            println!("{dta}  NOT REVOKED: {error}");
        }
        if let Some(day) = in_force {
            println!("in effect from {day} on");
        }
    }

    match error {
        Some(error) if in_force.is_none() => {
            let what = format!(
                "the revocation is not in effect: {} parties would still issue time permits",
                group.threshold()
            );
            Err(failure::client(error).context(what))
        }
        Some(_) => {
            terminal_io::print_diagnostic(
                "note: ",
                "`dta request revocations --sync` sends the revocation to the other D-TAs once they are reachable",
            );
            Ok(())
        }
        None => Ok(()),
    }
}

/// The D-TAs that failed, each with the reason.
fn failures<T>(answers: &[DtaAnswer<T>]) -> Vec<(String, String)> {
    let failed = answers
        .iter()
        .filter_map(|(dta, answer)| Some((dta.clone(), error_chain(answer.as_ref().err()?))));
    failed.collect()
}

fn error_objects(failures: &[(String, String)]) -> Vec<serde_json::Value> {
    let object = |(dta, error): &(String, String)| json!({ "dta": dta, "error": error });
    failures.iter().map(object).collect()
}

fn revocation_objects(done: &[(String, RevocationInfo)]) -> Vec<serde_json::Value> {
    let object = |(dta, info): &(String, RevocationInfo)| {
        let mut object = json!(info);
        object["dta"] = dta.as_str().into();
        object
    };
    done.iter().map(object).collect()
}

/// How many revocations a sync passes on, with or without `--force`.
pub(super) fn sync_limit(force: bool) -> usize {
    if force { usize::MAX } else { MAX_SYNCED }
}

fn print_synced(answers: &[DtaAnswer<RevocationSyncReport>]) -> Result {
    let done = answers
        .iter()
        .filter_map(|(dta, answer)| Some((dta, answer.as_ref().ok()?)));
    if is_json() {
        let done = done.map(|(dta, one)| json!({ "dta": dta, "added": one.added, "withheld": one.withheld, "left_out": one.is_left_out, "unnamed": one.unnamed }));
        let failed = error_objects(&failures(answers));
        return print_json(&json!({ "dtas": Vec::from_iter(done), "failed": failed }));
    }

    for (dta, synced) in done {
        match synced.withheld {
            0 => println!("{dta}: {} added", synced.added),
            withheld => println!("{dta}: {} added, {withheld} missing", synced.added),
        }
        if synced.unnamed > 0 {
            println!("  {}", unnamed_revocations_note(synced.unnamed));
        }
    }
    for (dta, error) in failures(answers) {
        println!("{dta}: NOT SYNCED: {error}");
    }
    Ok(())
}

pub(super) fn lift(args: &LiftRevocationArgs) -> Result {
    let client = args.target.client()?;
    let call = client.lift(&args.identity, args.target.source());
    let mut answers = run_blocking(call)?.map_err(failure::client)?;

    // If one D-TA lifted it and another never had it, the identity is now revoked nowhere, as requested.
    if answers.iter().any(|(_, answer)| answer.is_ok()) {
        answers.retain(|(dta, answer)| {
            let absent = answer.as_ref().is_err_and(is_not_revoked);
            if absent && !is_json() {
                println!("{dta}  was not revoked");
            }
            !absent
        });
    }

    let is_partly_lifted = answers.iter().any(|(_, answer)| answer.is_ok());
    let lifted = report(answers, |info| {
        format!("lifted; it was revoked from {} on", info.effective_from)
    });
    lifted.map_err(|error| match client.group() {
        Some(_) if is_partly_lifted => {
            error.context("the next sync will revoke the identity again, unless the revocation is lifted at every member")
        }
        _ => error,
    })
}

fn is_not_revoked(error: &ClientError) -> bool {
    let problem = error.problem();
    problem.is_some_and(|problem| problem.kind() == ProblemType::NotFound)
}

pub(super) fn revocations(args: &RevocationsArgs) -> Result {
    let client = args.target.client()?;
    if args.sync {
        let answers = run_blocking(client.sync_revocations(sync_limit(args.force)))?
            .map_err(failure::client)?;
        print_synced(&answers)?;
        return ensure_synced(answers).map(drop);
    }

    let answers =
        run_blocking(client.revocations(args.target.source()))?.map_err(failure::client)?;
    let (lists, error) = partition_answers(answers);

    if is_json() {
        let lists = lists.iter().map(|(dta, revocations)| {
            let mut list = json!({ "dta": dta, "revocations": revocations.named });
            if revocations.unnamed > 0 {
                list["unnamed"] = revocations.unnamed.into();
            }
            list
        });
        print_json(&json!({ "dtas": lists.collect::<Vec<_>>() }))?;
    } else {
        for (dta, revocations) in &lists {
            println!("{dta}: {} revoked", revocations.named.len());
            if revocations.unnamed > 0 {
                println!("  {}", unnamed_revocations_note(revocations.unnamed));
            }
            for info in &revocations.named {
                println!(
                    "  {}  from {} on{}",
                    info.identity,
                    info.effective_from,
                    unenforced_note(info)
                );
            }
        }
    }

    error.map_or(Ok(()), |error| Err(failure::client(error)))
}

/// Prints each D-TA's result, then returns the first failure. The D-TAs that answered have still made the change.
fn report(
    answers: Vec<DtaAnswer<RevocationInfo>>,
    describe: impl Fn(&RevocationInfo) -> String,
) -> Result {
    let (done, error) = partition_answers(answers);
    if is_json() {
        print_json(&json!({ "dtas": revocation_objects(&done) }))?;
    } else {
        for (dta, info) in &done {
            println!("{dta}  {}", describe(info));
        }
    }

    error.map_or(Ok(()), |error| Err(failure::client(error)))
}

fn unenforced_note(info: &RevocationInfo) -> String {
    let roles = info.not_enforced_against.iter().map(|role| role.as_str());
    let roles: Vec<_> = roles.collect();
    match roles.is_empty() {
        true => String::new(),
        false => format!(
            " (not enforceable against keys with the role {})",
            roles.join(", ")
        ),
    }
}
