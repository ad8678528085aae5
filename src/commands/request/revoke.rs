//! `dta request revoke | lift | revocations`.

use base::Result;
use base::error::{causes, conflict};
use cli_support::console;
use cli_support::output::is_json;
use client::{Answered, Client, ClientError, Group, MOST_SYNCED, Synced};
use serde_json::json;
use wire::ProblemType;
use wire::api::{IdentityHex, PermitDate, RevocationInfo};

use super::outcome::print_json;
use super::{Target, failure, wait};
use crate::customer_keys::without_names;

/// `dta request revoke`
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    #[command(flatten)]
    target: Target,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", value_parser = super::identity::parse)]
    identity: IdentityHex,
    /// The first day (UTC) without permits; by default today.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<PermitDate>,
}

/// `dta request lift`
#[derive(Debug, clap::Args)]
pub(crate) struct LiftArgs {
    #[command(flatten)]
    target: Target,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", value_parser = super::identity::parse)]
    identity: IdentityHex,
}

/// `dta request revocations`
#[derive(Debug, clap::Args)]
pub(crate) struct RevocationsArgs {
    #[command(flatten)]
    target: Target,
    /// Give each D-TA the revocations that any other lists. A group needs this regularly.
    #[arg(long, conflicts_with = "dta")]
    sync: bool,
    /// Pass on every list, even if they have more than 25,000 identities together.
    #[arg(long, requires = "sync")]
    force: bool,
}

pub(super) fn revoke(args: &RevokeArgs) -> Result {
    let client = args.target.client()?;
    let call = client.revoke(&args.identity, args.from, args.target.source());
    let answers = wait(call)?.map_err(failure::client)?;
    match client.group().filter(|_| args.target.dta.is_none()) {
        Some(group) => report_in_group(group, answers),
        None => report(answers, revoked),
    }
}

/// The first day on which no combined permit can be had. Fails if too few D-TAs have taken the revocation.
pub(super) fn in_force(
    client: &Client,
    answers: Vec<Answered<RevocationInfo>>,
) -> Result<Option<PermitDate>> {
    let in_group = client.group().map(|group| group.in_force(&answers));
    match (in_group, split(answers)) {
        (Some(Some(day)), _) => Ok(Some(day)),
        (_, (_, Some(error))) => Err(failure::client(error)),
        (_, (done, None)) => Ok(done.iter().map(|(_, info)| info.effective_from).min()),
    }
}

fn revoked(info: &RevocationInfo) -> String {
    format!("revoked from {} on{}", info.effective_from, except(info))
}

/// Succeeds once no t parties would give a permit, and names the members that lack the revocation.
fn report_in_group(group: &Group, answers: Vec<Answered<RevocationInfo>>) -> Result {
    let in_force = group.in_force(&answers);
    let lacking = failures(&answers);
    let (done, error) = split(answers);

    if is_json() {
        print_json(
            &json!({ "dtas": objects(&done), "in_force_from": in_force, "lacking": error_objects(&lacking) }),
        )?;
    } else {
        for (dta, info) in &done {
            println!("{dta}  {}", revoked(info));
        }
        for (dta, error) in &lacking {
            println!("{dta}  LACKS IT: {error}");
        }
        if let Some(day) = in_force {
            println!("in force from {day} on");
        }
    }

    match error {
        Some(error) if in_force.is_none() => {
            let what = format!(
                "the revocation is not in force: {} parties would still give permits",
                group.threshold()
            );
            Err(failure::client(error).context(what))
        }
        Some(_) if !is_json() => {
            console::print_complaint(
                "note: ",
                "`dta request revocations --sync` gives it to the others once they answer",
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

/// The D-TAs that failed, each with the reason.
fn failures<T>(answers: &[Answered<T>]) -> Vec<(String, String)> {
    let failed = answers
        .iter()
        .filter_map(|(dta, answer)| Some((dta.clone(), causes(answer.as_ref().err()?))));
    failed.collect()
}

fn error_objects(failures: &[(String, String)]) -> Vec<serde_json::Value> {
    let object = |(dta, error): &(String, String)| json!({ "dta": dta, "error": error });
    failures.iter().map(object).collect()
}

fn objects(done: &[(String, RevocationInfo)]) -> Vec<serde_json::Value> {
    let object = |(dta, info): &(String, RevocationInfo)| {
        let mut object = json!(info);
        object["dta"] = dta.as_str().into();
        object
    };
    done.iter().map(object).collect()
}

/// Syncs the lists, and passes the results to `on_synced`. Fails unless every D-TA now has all that any lists.
pub(super) async fn sync(
    client: &Client,
    force: bool,
    tell: impl FnOnce(&[Answered<Synced>]) -> Result,
) -> Result<Vec<(String, Synced)>> {
    let most = if force { usize::MAX } else { MOST_SYNCED };
    let answers = client
        .sync_revocations(most)
        .await
        .map_err(failure::client)?;
    tell(&answers)?;

    let (done, error) = split(answers);
    if done.iter().any(|(_, synced)| synced.withheld > 0) {
        let left_out = done
            .iter()
            .filter(|(_, synced)| synced.is_left_out)
            .map(|(dta, _)| dta.as_str());
        let left_out = Vec::from_iter(left_out).join(" and ");
        return Err(conflict(format!("the lists have more than {MOST_SYNCED} revocations together, so that of {left_out} was not passed on"))
            .remedy_is("one D-TA may be lying: compare the lists with `dta request revocations`; if they are right, pass --force"));
    }

    error.map_or(Ok(done), |error| Err(failure::client(error)))
}

fn tell_synced(answers: &[Answered<Synced>]) -> Result {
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
            withheld => println!("{dta}: {} added, lacks {withheld}", synced.added),
        }
        if synced.unnamed > 0 {
            println!("  {}", without_names(synced.unnamed));
        }
    }
    for (dta, error) in failures(answers) {
        println!("{dta}: NOT SYNCED: {error}");
    }
    Ok(())
}

pub(super) fn lift(args: &LiftArgs) -> Result {
    let client = args.target.client()?;
    let call = client.lift(&args.identity, args.target.source());
    let mut answers = wait(call)?.map_err(failure::client)?;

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
            error.context("the next sync revokes it again, unless every member lifts it")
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
        return wait(sync(&client, args.force, tell_synced))?.map(drop);
    }

    let answers = wait(client.revocations(args.target.source()))?.map_err(failure::client)?;
    let (lists, error) = split(answers);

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
                println!("  {}", without_names(revocations.unnamed));
            }
            for info in &revocations.named {
                println!(
                    "  {}  from {} on{}",
                    info.identity,
                    info.effective_from,
                    except(info)
                );
            }
        }
    }

    error.map_or(Ok(()), |error| Err(failure::client(error)))
}

/// Prints each D-TA's result, then returns the first failure. The D-TAs that answered have still made the change.
fn report(
    answers: Vec<Answered<RevocationInfo>>,
    describe: impl Fn(&RevocationInfo) -> String,
) -> Result {
    let (done, error) = split(answers);
    if is_json() {
        print_json(&json!({ "dtas": objects(&done) }))?;
    } else {
        for (dta, info) in &done {
            println!("{dta}  {}", describe(info));
        }
    }

    error.map_or(Ok(()), |error| Err(failure::client(error)))
}

fn split<T>(answers: Vec<Answered<T>>) -> (Vec<(String, T)>, Option<ClientError>) {
    let mut done = Vec::new();
    let mut first = None;
    for (dta, answer) in answers {
        match answer {
            Ok(answer) => done.push((dta, answer)),
            Err(error) => first = first.or(Some(error)),
        }
    }
    (done, first)
}

fn except(info: &RevocationInfo) -> String {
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
