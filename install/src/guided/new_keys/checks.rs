//! What must hold before the operator is asked to confirm a change of keys. Nothing here changes a file.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, refused, usage};
use base::plural::{pluralise, pluralise_with};
use cli_support::Instance;
use login_server::verifier::health::NotServingReason;
use login_server::verifier::{Config, VerifierStatus};
use wire::keys::SigningKey;

use super::REQUEST_COMMAND;
use crate::backup::recovery_key;
use crate::facts;
use crate::guided::answers::ReceivedAnswer;
use crate::guided::change::{LoginChangeArgs, check_threshold};
use crate::guided::key_change_record::KeyChangeRecord;

/// A change of keys that has passed all checks, and that the operator has yet to confirm.
pub(super) struct CheckedKeyChange {
    pub(super) key: SigningKey,
    pub(super) is_stolen: bool,
    pub(super) threshold: Option<u8>,
    /// The file for a new recovery key.
    pub(super) recovery_key: Option<PathBuf>,
}

pub(super) fn check_key_change(
    instance: &Instance,
    key_change: &KeyChangeRecord,
    args: &LoginChangeArgs,
    config: &Config,
    status: &VerifierStatus,
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
) -> Result<CheckedKeyChange> {
    let has_alarm = status.logs.findings.unacknowledged() > 0;
    let is_stolen = args.stolen || has_alarm;

    let key = usable_key(instance, key_change, status)?;
    ensure_ready_for_key_change(status, is_stolen)?;
    ensure_new_customers(config, pinned, answers)?;
    Ok(CheckedKeyChange {
        key,
        is_stolen,
        threshold: validate_membership(pinned, answers, args)?,
        recovery_key: new_recovery_key(instance, key_change, args, is_stolen)?,
    })
}

fn usable_key(
    instance: &Instance,
    key_change: &KeyChangeRecord,
    status: &VerifierStatus,
) -> Result<SigningKey> {
    let ask_again = |what| {
        conflict(what).remedy_is(format!(
            "run `{REQUEST_COMMAND}` again, and get new answer files from the D-TAs"
        ))
    };
    if key_change.may_be_stolen(Some(status)) {
        return Err(ask_again(
            "the alarm was raised after the new keys were requested, so the attacker may have the new signing key too",
        ));
    }

    let key = key_change.pending_key(instance);
    key.ok_or_else(|| ask_again("this machine no longer has the signing key of that request"))
}

fn ensure_ready_for_key_change(status: &VerifierStatus, is_stolen: bool) -> Result {
    let refusal = |what: &str, remedy: &str| {
        Err(conflict(format!("{what}; nothing was changed")).remedy_is(remedy))
    };
    let counts = &status.counts;

    if let Some(cluster) = &status.cluster
        && !cluster.agrees()
    {
        return refusal(
            "the verifiers differ in their release or their settings",
            "upgrade all verifiers, or stop the ones that `dta status` reports as different",
        );
    }
    if status.not_serving_reason() == Some(NotServingReason::SigningKey) {
        return refusal(
            "this verifier's signing key differs from the login service's",
            "set the login service's signing key in customer.toml, and reload",
        );
    }
    if !counts.waiting_for.is_empty() {
        return refusal(
            "the restored database is still waiting for revocation lists, which can be fetched only with the old customer account",
            "fix the problem that `dta status` reports, or override this with `dta login resume`",
        );
    }
    if counts.move_until.is_some() && counts.devices_to_move > 0 && !is_stolen {
        return refusal(
            &format!(
                "{} not migrated to the current keys yet",
                pluralise_with(counts.devices_to_move, "device has", "devices have")
            ),
            "wait until the devices have migrated, or until the deadline. After a compromise, pass --stolen, and \
             invite the devices' users again",
        );
    }
    Ok(())
}

/// Refuses answers that name the old customer or its keys. An operator may have added the new signing key to the old
/// customer, whose master key the attacker has used.
fn ensure_new_customers(
    config: &Config,
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
) -> Result {
    let previous = config.previous.as_ref();
    let earlier = previous.and_then(|old| client::Config::load(&old.customer).ok());
    let mut old = Vec::from_iter(&pinned.dtas);
    old.extend(earlier.iter().flat_map(|it| &it.dtas));

    for ReceivedAnswer { file, dta, .. } in answers {
        let has_old_name = old
            .iter()
            .any(|one| one.authority == dta.authority && one.customer == dta.customer);
        let mut old_keys = old.iter().flat_map(|one| one.keys.values());
        if has_old_name || old_keys.any(|old| dta.keys.values().any(|new| new == old)) {
            return Err(refused(format!(
                "{} refers to the old customer account or one of its master keys",
                file.display()
            ))
            .remedy_is("have that D-TA's operator accept the request under a new customer name"));
        }
    }

    Ok(())
}

/// Checks that each party has answered once or leaves. Returns the threshold of the new group, if there is to be one.
fn validate_membership(
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
    args: &LoginChangeArgs,
) -> Result<Option<u8>> {
    let group = pinned.together.group();
    for name in &args.remove {
        if pinned.dtas.iter().all(|dta| dta.name != *name) {
            let what = format!("--remove: {name:?} is not a D-TA of this login service");
            return Err(usage(what));
        }
    }

    let answering = Vec::from_iter(
        answers
            .iter()
            .filter_map(|one| Some(&one.find_member(pinned)?.name)),
    );
    for dta in &pinned.dtas {
        let is_of_its_party = |name: &&String| {
            **name == dta.name
                || group.is_some_and(|group| group.number_of(name) == group.number_of(&dta.name))
        };
        let answered = answering.iter().copied().filter(is_of_its_party).count();
        let name = &dta.name;

        if answered > 1 {
            return Err(usage(format!(
                "two answer files come from the organisation that runs {name}"
            ))
            .remedy_is(
                "pass one answer file for each organisation, and add an organisation's additional machines afterwards",
            ));
        }
        if answered == 0 && !args.remove.iter().any(|other| is_of_its_party(&other)) {
            return Err(
                usage(format!("the answer file from {name} is missing")).remedy_is(format!(
                    "pass that answer file too, or leave that D-TA out with --remove {name}"
                )),
            );
        }
        if answering.contains(&name) && args.remove.contains(name) {
            return Err(usage(format!(
                "--remove: an answer file from {name} was also given"
            ))
            .remedy_is("do not pass an answer file from a D-TA that you remove"));
        }
    }

    let in_force = group.map(|group| group.threshold());
    let needed = in_force.map_or(pinned.dtas.len(), usize::from);
    if answers.len() < needed {
        return Err(usage(format!(
            "impersonating a user currently requires {}, but only {} would be left after this change",
            pluralise(needed, "D-TA"),
            answers.len()
        ))
        .remedy_is("have another D-TA accept the request, and pass its answer file too"));
    }

    check_threshold(args.threshold, answers)?;
    Ok(args.threshold.or(in_force))
}

/// The file for the recovery key of later backups. A theft needs a new one. A login without any needs its first, or no backup
/// would have the keys that this command deletes.
fn new_recovery_key(
    instance: &Instance,
    key_change: &KeyChangeRecord,
    args: &LoginChangeArgs,
    is_stolen: bool,
) -> Result<Option<PathBuf>> {
    let usual = PathBuf::from(format!(
        "{}-{}.recovery-key",
        instance.name, key_change.number
    ));
    let is_needed = is_stolen || !recovery_key::is_configured(instance);
    let Some(file) = args.recovery_key.clone().or(is_needed.then_some(usual)) else {
        return Ok(None);
    };

    // An interrupted run has made the file. One that the operator has not named may be from before a restore.
    let is_from_before = key_change.agreed.is_none() && facts::is_file(&file)?;
    if is_from_before && (args.recovery_key.is_none() || recovery_key::is_in_use(instance, &file)?)
    {
        return Err(
            conflict(format!("{} is an old recovery key", file.display()))
                .remedy_is("name a new file with --recovery-key"),
        );
    }

    Ok(Some(file))
}

#[cfg(test)]
mod tests;
