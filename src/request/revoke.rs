//! `dta request revoke | lift | revocations`.

use base::Result;
use ceremony::terminal::print_json;
use client::{Answered, ClientError};
use wire::ProblemType;
use wire::api::{IdentityHex, PermitDate, RevocationInfo};

use super::{Target, failure, wait};
use crate::customer_keys::without_names;

/// `dta request revoke`
#[derive(Debug, clap::Args)]
pub(crate) struct RevokeArgs {
    #[command(flatten)]
    target: Target,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX")]
    identity: IdentityHex,
    /// The first day (UTC) without permits; by default today.
    #[arg(long, value_name = "YYYY-MM-DD")]
    from: Option<PermitDate>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// `dta request lift`
#[derive(Debug, clap::Args)]
pub(crate) struct LiftArgs {
    #[command(flatten)]
    target: Target,
    /// The device's identity: SHA-256 of the mpin_id, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX")]
    identity: IdentityHex,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// `dta request revocations`
#[derive(Debug, clap::Args)]
pub(crate) struct RevocationsArgs {
    #[command(flatten)]
    target: Target,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

pub(super) fn revoke(args: &RevokeArgs) -> Result {
    let client = args.target.client()?;
    let call = client.revoke(&args.identity, args.from, args.target.source());
    let answers = wait(call)?.map_err(failure::client)?;
    report(answers, args.json, |info| {
        format!("revoked from {} on{}", info.effective_from, except(info))
    })
}

pub(super) fn lift(args: &LiftArgs) -> Result {
    let client = args.target.client()?;
    let call = client.lift(&args.identity, args.target.source());
    let mut answers = wait(call)?.map_err(failure::client)?;
    // If one D-TA lifted it and another never had it, the identity is now revoked nowhere, as requested.
    if answers.iter().any(|(_, answer)| answer.is_ok()) {
        answers.retain(|(dta, answer)| {
            let absent = answer.as_ref().is_err_and(is_not_revoked);
            if absent && !args.json {
                println!("{dta}  was not revoked");
            }
            !absent
        });
    }
    report(answers, args.json, |info| {
        format!("lifted; it was revoked from {} on", info.effective_from)
    })
}

fn is_not_revoked(error: &ClientError) -> bool {
    let problem = error.problem();
    problem.is_some_and(|problem| problem.kind() == ProblemType::NotFound)
}

pub(super) fn revocations(args: &RevocationsArgs) -> Result {
    let client = args.target.client()?;
    let answers = wait(client.revocations(args.target.source()))?.map_err(failure::client)?;
    let (lists, error) = split(answers);
    if args.json {
        let lists = lists.iter().map(|(dta, revocations)| {
            let mut list = serde_json::json!({ "dta": dta, "revocations": revocations.named });
            if revocations.unnamed > 0 {
                list["unnamed"] = revocations.unnamed.into();
            }
            list
        });
        print_json(&serde_json::json!({ "dtas": lists.collect::<Vec<_>>() }))?;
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
    json: bool,
    describe: impl Fn(&RevocationInfo) -> String,
) -> Result {
    let (done, error) = split(answers);
    if json {
        let done = done.iter().map(|(dta, info)| {
            let mut object = serde_json::to_value(info).expect("plain JSON");
            object["dta"] = dta.as_str().into();
            object
        });
        print_json(&serde_json::json!({ "dtas": done.collect::<Vec<_>>() }))?;
    } else {
        for (dta, info) in &done {
            println!("{dta}  {}", describe(info));
        }
    }
    error.map_or(Ok(()), |error| Err(failure::client(error)))
}

fn split<T>(answers: Vec<Answered<T>>) -> (Vec<(String, T)>, Option<ClientError>) {
    let (mut done, mut first) = (Vec::new(), None);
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
