//! `dta login change` with answers to `dta login request --new-keys`: the login becomes a new customer of its D-TAs.
//!
//! No customer gains a signing key, so no approver or holder is needed. The old master key stays only to check the PINs
//! of devices that have not moved yet.
//!
//! `progress` decides which step is next, and this file carries it out.

mod checks;
mod key_set_builder;
mod other_machine;
mod progress;
mod screens;

use base::error::{conflict, failed, waiting};
use base::{Hash, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole};
use client::{Client, DtaSelection, failure};
use login::dta_logs::DtaLogFindings;
use login::{MINUTE, Seconds};
use login_server::verifier::health::NotServingReason;
use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{Config, VerifierStatus, call_verifier, now};
use server_support::process::run_blocking;
use wire::api::CustomerStatus;

use self::checks::{CheckedKeyChange, check_key_change};

pub(super) use self::other_machine::take_from;
use self::progress::{KeyChangeFacts, KeyChangeStep};
use self::screens::{print_consequences, print_next_steps, print_summary};
use super::answers::{self, ReceivedAnswer};
use super::change::{KeySplitter, LoginChangeArgs, MembershipChange};
use super::key_change_record::{
    ConfirmedKeyChange, KeyChangeRecord, PENDING_KEY_FILE, UnsuspendedCustomer,
};
use super::suspect_devices::SuspectDevices;
use crate::backup::{self, recovery_key};
use crate::facts;
use crate::login_selector::REQUEST_FILE;
use crate::registration::RegistrationAnswer;
use crate::setup::key_set::{self, OLD_KEYS_FILE};
use crate::steps::{self, print_heading};
use crate::writing::{remove_if_exists, write_public};

const REQUEST_COMMAND: &str = "dta login request --new-keys";
const DAYS_TO_MOVE: u32 = 30;
const DAYS_TO_MOVE_AFTER_THEFT: u32 = 14;
const MAX_CLOCK_SKEW: Seconds = 5 * MINUTE;
const STEPS: usize = 4;

/// Whether this command begins, resumes or repeats a change of keys, and is no ordinary change of D-TAs.
pub(super) fn is_meant(instance: &Instance, args: &LoginChangeArgs) -> Result<bool> {
    let Some(key_change) = KeyChangeRecord::read(instance)? else {
        return Ok(false);
    };
    let (command, answers_request) = hash_command(args, &key_change)?;

    Ok(match &key_change.agreed {
        Some(agreed) if key_change.is_in_force(instance)? => {
            let is_bare =
                args.answers.is_empty() && args.remove.is_empty() && args.threshold.is_none();
            let is_repeated = command == agreed.command;
            if !agreed.is_finished && !is_bare && !is_repeated {
                return Err(conflict("the last key rotation is not finished").remedy_is(
                    "finish it with `dta login change`, and then run this command again",
                ));
            }

            // The answers may be long gone when the time of a theft comes out.
            let names_the_theft = is_bare && args.since.is_some();
            is_repeated || names_the_theft || !agreed.is_finished
        }
        _ => answers_request,
    })
}

/// A hash of what the command asks for, and whether one of its answers is to the request for new keys.
fn hash_command(args: &LoginChangeArgs, key_change: &KeyChangeRecord) -> Result<(Hash, bool)> {
    let mut hashes = Vec::new();
    let mut answers_request = false;
    for file in &args.answers {
        let answer = steps::read_armoured(file, RegistrationAnswer::from_armour)?;
        answers_request |= answer.request == key_change.request.hash();
        hashes.push(answer.hash().to_string());
    }

    hashes.sort();
    let command = serde_json::json!([hashes, args.remove, args.threshold]).to_string();
    Ok((base::sha256(command.as_bytes()), answers_request))
}

pub(super) fn change(
    instance: &Instance,
    args: &LoginChangeArgs,
    splitter: &dyn KeySplitter,
) -> Result {
    let next = |done: &[_]| next_step(instance, args, done);
    let act = |step| act(instance, args, splitter, step);
    steps::run_until(KeyChangeStep::Finish, next, act)
}

fn read_files(instance: &Instance) -> Result<(KeyChangeRecord, Config)> {
    let record = KeyChangeRecord::read(instance)?;
    let record = record.ok_or_else(|| failed("the record of the request for new keys is gone"))?;
    Ok((record, facts::verifier_config(instance)?))
}

fn was_stolen(config: &Config) -> bool {
    config.previous.as_ref().is_some_and(|old| old.new_pin)
}

fn next_step(
    instance: &Instance,
    args: &LoginChangeArgs,
    done: &[KeyChangeStep],
) -> Result<KeyChangeStep> {
    let (record, config) = read_files(instance)?;
    let pinned = facts::pins(&config.customer)?;
    let facts = KeyChangeFacts {
        is_in_force: record.is_in_force(instance)?,
        was_stolen: was_stolen(&config),
        has_old_keys: facts::exists(&instance.etc(OLD_KEYS_FILE))?,
        is_group: pinned.together.group().is_some(),
    };
    progress::next(record.agreed.as_ref(), &facts, args, done)
}

fn act(
    instance: &Instance,
    args: &LoginChangeArgs,
    splitter: &dyn KeySplitter,
    step: KeyChangeStep,
) -> Result {
    let (mut record, config) = read_files(instance)?;
    let membership = || MembershipChange::new(instance, splitter, args.no_wait);

    match (step, record.agreed.clone()) {
        (KeyChangeStep::SwitchKeys, _) | (_, None) => {
            switch_keys(instance, &mut record, &config, args)
        }
        (KeyChangeStep::TidyFiles, Some(agreed)) => tidy_files(instance, &record, &agreed),
        (KeyChangeStep::ReviewTheft, Some(mut agreed)) => {
            revoke_after_the_change(&config, &mut agreed, args)?;
            record.agree(instance, &agreed)
        }
        (KeyChangeStep::RekeyDatabase, Some(agreed)) => {
            print_heading(3, STEPS, "the database");
            reload_and_wait(instance, &config)?;
            let suspects = agreed.suspects(&config);
            suspects.iter().try_for_each(SuspectDevices::revoke)?;
            suspects.iter().try_for_each(SuspectDevices::report)
        }
        (KeyChangeStep::DeleteOldKeys, Some(agreed)) => delete_old_keys(instance, &config, &agreed),
        (KeyChangeStep::AcknowledgeAlarm, Some(agreed)) => {
            acknowledge_alarm(&config, &record.request.signing_key()?.keyid(), &agreed)
        }
        (KeyChangeStep::SplitKey, Some(agreed)) => {
            // The split may wait for holders for days.
            backup::create_and_try_copy(instance, InstanceKind::Login)?;
            print_next_steps(&config, &agreed)?;
            let threshold = agreed
                .threshold
                .expect("only a threshold calls for a split");
            membership()?.split(&[], &[], threshold)
        }
        (KeyChangeStep::FinishSplit, Some(_)) => {
            let change = membership()?;
            change.activate()?;
            change.finish()
        }
        (KeyChangeStep::Finish, Some(mut agreed)) => {
            print_heading(4, STEPS, "the backup");
            agreed.is_finished = true;
            record.agree(instance, &agreed)?;
            if !backup::is_current(instance, InstanceKind::Login) {
                backup::create_and_try_copy(instance, InstanceKind::Login)?;
            }
            print_summary(instance, &config, &agreed)?;
            membership()?.ensure_off_site_backup()
        }
    }
}

fn tidy_files(
    instance: &Instance,
    record: &KeyChangeRecord,
    agreed: &ConfirmedKeyChange,
) -> Result {
    key_set::finalise(instance)?;
    // After the change, the login may have asked for more days of permits.
    if !agreed.is_finished {
        write_public(&instance.etc(REQUEST_FILE), record.request.to_armour())?;
    }
    let pending = instance.etc(PENDING_KEY_FILE);
    remove_if_exists(&pending)
}

fn delete_old_keys(instance: &Instance, config: &Config, agreed: &ConfirmedKeyChange) -> Result {
    // Without the old keys, the login cannot see who else uses them.
    let unwatched = agreed.to_suspend.iter().map(UnsuspendedCustomer::name);
    call_verifier::<()>(
        config,
        &LoginOperatorRequest::AwaitSuspension(unwatched.collect()),
    )?;

    // Earlier copies of the database open only with the old keys.
    backup::create_and_try_copy(instance, InstanceKind::Login)?;
    key_set::delete_old(instance)?;
    terminal_io::print_line("The old private keys were deleted. They remain in that backup.");
    Ok(())
}

/// Takes a new time for the theft once the new keys are in effect, and cleans up until the time of their change.
fn revoke_after_the_change(
    config: &Config,
    agreed: &mut ConfirmedKeyChange,
    args: &LoginChangeArgs,
) -> Result {
    call_verifier::<()>(config, &LoginOperatorRequest::Reload)?;
    terminal_io::mirror_until_prompt(!args.yes);
    let suspects = SuspectDevices::preview(config, args, true, agreed.agreed_at)?;
    confirm(
        args.yes,
        Question::RevokeSuspectDevices,
        "nothing more was revoked",
    )?;

    agreed.stolen_since = Some(suspects.since);
    suspects.clean_up(args, agreed.agreed_at)
}

fn switch_keys(
    instance: &Instance,
    key_change: &mut KeyChangeRecord,
    config: &Config,
    args: &LoginChangeArgs,
) -> Result {
    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let pinned = facts::pins(&config.customer)?;
    let answers = answers::read_for(&key_change.request, REQUEST_COMMAND, &args.answers)?;
    let CheckedKeyChange {
        key,
        is_stolen,
        threshold,
        recovery_key,
    } = check_key_change(
        instance, key_change, args, config, &status, &pinned, &answers,
    )?;

    terminal_io::mirror_until_prompt(!args.yes);
    print_heading(1, STEPS, "the D-TAs");
    answers.iter().for_each(ReceivedAnswer::print);
    for name in &args.remove {
        terminal_io::print_line(&format!("{name} will be removed."));
    }
    print_consequences(config, &status, is_stolen, threshold);
    print_wrapped("note: ", &key_change.key_age_note(instance));

    let preview = || SuspectDevices::preview(config, args, false, None);
    let suspects = is_stolen.then(preview).transpose()?;
    confirm(
        args.yes,
        Question::ReplaceKeys,
        "nothing was changed; if the fingerprints differ, ask that operator to resend the answer file",
    )?;

    print_heading(2, STEPS, "the new keys");
    // Whoever has copied the key while it waited may have used it since the D-TAs accepted it.
    let expect_key = LoginOperatorRequest::ExpectKey {
        keyid: key.verifying_key().keyid(),
        made: key_change.made - MAX_CLOCK_SKEW,
    };
    call_verifier::<()>(config, &expect_key)?;

    let number = key_change.number;
    let keys = key_set_builder::build(instance, config, number, key, &pinned, &answers, is_stolen)?;

    let mut to_suspend = find_unsuspended(pinned, &answers)?;
    if is_stolen
        && config.stock_clients
        && let Some(miracl) = &config.stock_customer
    {
        let miracl = facts::pins(miracl)?;
        to_suspend.extend(find_unsuspended(miracl, &answers)?);
    }

    let agreed = ConfirmedKeyChange {
        command: hash_command(args, key_change)?.0,
        threshold,
        to_suspend,
        stolen_since: suspects.as_ref().map(|it| it.since),
        agreed_at: Some(now()),
        is_finished: false,
    };
    key_change.agree(instance, &agreed)?;

    // An attacker's device must not get into the console under the new keys, even if this command stops halfway.
    if let Some(suspects) = &suspects {
        suspects.clean_up(args, None)?;
        suspects.revoke()?;
    }

    // A timer may back the new keys up as soon as they are here.
    if let Some(file) = recovery_key {
        recovery_key::configure(instance, &file)?;
    }
    keys.install(instance)?;
    terminal_io::print_line(&format!(
        "{} now lists the new keys.",
        instance.config_file(ServerRole::Verifier).display()
    ));
    Ok(())
}

fn days_to_move(is_stolen: bool) -> u32 {
    if is_stolen {
        DAYS_TO_MOVE_AFTER_THEFT
    } else {
        DAYS_TO_MOVE
    }
}

/// The D-TAs of `old` that do not say that they have suspended it, each with the customer's name there. Only those that
/// have answered the request are asked, since the others may be gone.
fn find_unsuspended(
    mut old: client::Config,
    answers: &[ReceivedAnswer],
) -> Result<Vec<UnsuspendedCustomer>> {
    let dtas = old.dtas.clone();
    let scratch = tempfile::tempdir().map_err(failed)?;
    old.seen_dir = scratch.path().to_owned();
    let client = Client::new(old).map_err(failure::from_client_error)?;

    let mut serving = Vec::new();
    for dta in dtas {
        let mut account = None;
        if answers.iter().any(|one| one.dta.authority == dta.authority) {
            let replies = run_blocking(client.authorities(DtaSelection::One(&dta.name)))?;
            account = replies
                .ok()
                .and_then(|mut replies| replies.pop()?.1.customer);
        }

        if account.as_ref().map(|it| &it.status) != Some(&CustomerStatus::Suspended) {
            let was_served = account.is_some();
            let customer = dta.customer.or(account.map(|it| it.id));
            serving.push(UnsuspendedCustomer {
                dta: dta.name,
                customer: customer.unwrap_or_else(|| "NAME".to_owned()),
                was_served,
            });
        }
    }
    Ok(serving)
}

/// Reloads the verifier, and returns once the database is sealed under the new keys and people can log in.
fn reload_and_wait(instance: &Instance, config: &Config) -> Result {
    call_verifier::<()>(config, &LoginOperatorRequest::Reload)?;

    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let keeps_out = status.not_serving_reason() == Some(NotServingReason::SigningKey);
    if keeps_out && status.cluster.is_some_and(|cluster| !cluster.agrees()) {
        return Err(waiting("the login service's other machines still have the old keys, and only those machines serve requests").remedy_is(format!(
            "copy {} to each machine, and run `dta login change --from COPY` there. Then run the same command here again",
            instance.config_dir().display()
        )));
    }

    if !steps::wait_until(|| steps::is_login_ready(instance)) {
        return Err(steps::login_not_ready_error(instance));
    }
    terminal_io::print_line("The database now uses the new keys, and users can sign in.");
    Ok(())
}

/// Acknowledges what was done with the old keys, if this change resolves that alarm.
fn acknowledge_alarm(config: &Config, in_use: &str, agreed: &ConfirmedKeyChange) -> Result {
    let answers_a_theft = was_stolen(config) && !agreed.is_finished;
    call_verifier::<()>(config, &LoginOperatorRequest::Reload)?;
    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let findings = status.logs.findings;

    if may_acknowledge(&findings, in_use, answers_a_theft, agreed)? {
        call_verifier::<VerifierStatus>(
            config,
            &LoginOperatorRequest::Acknowledge(findings.found),
        )?;
        terminal_io::print_line("The alarm about the old signing key is acknowledged.");
    }
    Ok(())
}

/// Whether a change that `answers_a_theft` has an alarm to acknowledge. An alarm about the key `in_use` stays, and so does
/// one about keys that a D-TA is known to serve.
fn may_acknowledge(
    findings: &DtaLogFindings,
    in_use: &str,
    answers_a_theft: bool,
    agreed: &ConfirmedKeyChange,
) -> Result<bool> {
    let is_open = findings.unacknowledged() > 0;

    if is_open && !answers_a_theft || findings.unknown.iter().any(|one| one.keyid == in_use) {
        return Err(conflict(
            "there is an unacknowledged alarm that this key rotation does not resolve",
        )
        .remedy_is(format!(
            "find out how the keys were leaked, and request new keys with `{REQUEST_COMMAND}`"
        )));
    }

    let mut old = agreed.to_suspend.iter();
    let is_served = old.any(|one| one.was_served && findings.unsuspended.contains(&one.name()));
    Ok(answers_a_theft && !is_served && (is_open || findings.cannot_tell_at.is_some()))
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
