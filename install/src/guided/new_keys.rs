//! `dta login change` with answers to `dta login request --new-keys`: the login becomes a new customer of its D-TAs.
//!
//! No customer gains a signing key, so no approver or holder is needed. The old master key stays only to check the PINs
//! of devices that have not moved yet. Each step looks at what exists, so the command can be stopped and run again.

use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused, usage};
use base::files::{self, FileVisibility, low_level};
use base::plural::{pluralise, pluralise_with};
use base::text::ZeroizingText;
use base::{Hash, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::instance_files::create_error;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole, settings};
use client::{Client, DtaSelection, PermitDate, failure};
use login::dta_logs::DtaLogFindings;
use login::id_tokens::IdTokenKey;
use login::{DeviceState, MINUTE, Seconds};
use login_server::verifier::cluster_sync::OTHER_KEY_REASON;
use login_server::verifier::operator::{LoginOperatorRequest, UserView};
use login_server::verifier::{Config, PreviousKeyConfig, VerifierStatus, call_verifier, now};
use server_support::process::run_blocking;
use toml_edit::{DocumentMut, Item, value};
use wire::api::CustomerStatus;
use wire::keys::SigningKey;

use super::answers::{self, ReceivedAnswer};
use super::change::{LoginChangeArgs, MembershipChange, describe_threshold};
use super::key_change_record::{
    ConfirmedKeyChange, KeyChangeRecord, PENDING_KEY_FILE, UnsuspendedCustomer,
};
use super::suspect_devices::{self, BreakInCleanup, SuspectDevices};
use crate::backup::{self, recovery_key};
use crate::login_selector::REQUEST_FILE;
use crate::registration::RegistrationAnswer;
use crate::setup::join::read_key_set;
use crate::setup::key_set::{self, LoginKeySet, OLD_KEYS_FILE};
use crate::setup::login::{ID_TOKEN_KEYS, fetch_server_share};
use crate::steps::{self, print_heading};

const REQUEST_COMMAND: &str = "dta login request --new-keys";
const DAYS_TO_MOVE: u32 = 30;
const DAYS_TO_MOVE_AFTER_THEFT: u32 = 14;
const MAX_CLOCK_SKEW: Seconds = 5 * MINUTE;
const STEPS: usize = 4;

/// The change of keys that this command begins, resumes or repeats. `None` if it is an ordinary change of D-TAs.
pub(super) fn find_key_change(
    instance: &Instance,
    args: &LoginChangeArgs,
) -> Result<Option<KeyChangeRecord>> {
    let Some(key_change) = KeyChangeRecord::read(instance)? else {
        return Ok(None);
    };
    let (command, answers_request) = hash_command(args, &key_change)?;

    let is_meant = match &key_change.agreed {
        Some(agreed) if key_change.is_in_force(instance) => {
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
    };
    Ok(is_meant.then_some(key_change))
}

/// A hash of what the command asks for, and whether one of its answers is to the request for new keys.
fn hash_command(args: &LoginChangeArgs, key_change: &KeyChangeRecord) -> Result<(Hash, bool)> {
    let answers = args
        .answers
        .iter()
        .map(|file| steps::read_armoured(file, RegistrationAnswer::from_armour));
    let answers = answers.collect::<Result<Vec<_>>>()?;
    let answers_request = answers
        .iter()
        .any(|one| one.request == key_change.request.hash());

    let mut hashes = Vec::from_iter(answers.iter().map(|one| one.hash().to_string()));
    hashes.sort();
    let command = serde_json::json!([hashes, args.remove, args.threshold]).to_string();
    Ok((base::sha256(command.as_bytes()), answers_request))
}

pub(super) fn change(
    instance: &Instance,
    mut key_change: KeyChangeRecord,
    args: &LoginChangeArgs,
) -> Result {
    let mut agreed = match key_change.agreed.clone() {
        Some(agreed) if key_change.is_in_force(instance) => agreed,
        _ => switch_keys(instance, &mut key_change, args)?,
    };
    key_set::finalise(instance)?;

    let config = Config::read(&instance.config_file(ServerRole::Verifier))?;
    let was_stolen = config.previous.as_ref().is_some_and(|old| old.new_pin);
    if args.stolen && !was_stolen {
        return Err(conflict(
            "these keys are in effect already, so --stolen can no longer be applied",
        )
        .remedy_is(format!("request new keys with `{REQUEST_COMMAND}`")));
    }

    // The operator may learn after the first run that the theft was earlier.
    let is_settled = agreed
        .stolen_since
        .is_some_and(|known| args.since.is_none_or(|since| since == known));
    if was_stolen && !is_settled {
        revoke_after_the_change(&config, &mut agreed, args)?;
        key_change.agreed = Some(agreed.clone());
        key_change.save(instance)?;
    }

    print_heading(3, STEPS, "the database");
    // After the change, the login may have asked for more days of permits.
    if !agreed.is_finished {
        let request = key_change.request.to_armour();
        files::replace(
            &instance.etc(REQUEST_FILE),
            request.as_bytes(),
            FileVisibility::Public,
        )?;
    }
    low_level::remove_if_exists(&instance.etc(PENDING_KEY_FILE))
        .map_err(create_error(&instance.etc(PENDING_KEY_FILE)))?;

    reload_and_wait(instance, &config)?;
    if let Some(suspects) = agreed.suspects(&config) {
        suspects.revoke()?;
        suspects.report()?;
    }

    if instance.etc(OLD_KEYS_FILE).exists() {
        // Without the old keys, the login cannot see who else uses them.
        let unwatched = agreed.to_suspend.iter().map(UnsuspendedCustomer::name);
        call_verifier::<()>(
            &config,
            &LoginOperatorRequest::AwaitSuspension(unwatched.collect()),
        )?;

        // Earlier copies of the database open only with the old keys.
        backup::create_and_try_copy(instance, InstanceKind::Login)?;
        key_set::delete_old(instance)?;
        terminal_io::print_line("The old private keys were deleted. They remain in that backup.");
    }

    call_verifier::<()>(&config, &LoginOperatorRequest::Reload)?;
    let in_use = key_change.request.signing_key()?.keyid();
    acknowledge_alarm(&config, &in_use, was_stolen && !agreed.is_finished, &agreed)?;

    print_heading(4, STEPS, "the backup");
    let change = MembershipChange::new(instance, args.no_wait)?;
    if let Some(threshold) = agreed.threshold.filter(|_| !agreed.is_finished) {
        if change.load_pins()?.together.group().is_none() {
            // The split may wait for holders for days.
            backup::create_and_try_copy(instance, InstanceKind::Login)?;
            print_next_steps(&config, &agreed)?;
            change.split(&[], &[], threshold)?;
        }
        change.activate()?;
        change.finish()?;
    }

    agreed.is_finished = true;
    key_change.agreed = Some(agreed.clone());
    key_change.save(instance)?;

    if !backup::is_current(instance, InstanceKind::Login) {
        backup::create_and_try_copy(instance, InstanceKind::Login)?;
    }
    print_summary(instance, &config, &agreed)?;
    change.ensure_off_site_backup()
}

/// Takes a new time for the theft once the new keys are in effect, and cleans up until the time of their change.
fn revoke_after_the_change(
    config: &Config,
    agreed: &mut ConfirmedKeyChange,
    args: &LoginChangeArgs,
) -> Result {
    call_verifier::<()>(config, &LoginOperatorRequest::Reload)?;
    terminal_io::mirror_until_prompt(!args.yes);
    let suspects = SuspectDevices {
        config,
        since: suspect_devices::ask_theft_time(args)?,
        has_new_keys: true,
    };
    let cleanup = BreakInCleanup::new(args, &suspects, agreed.agreed_at);

    suspects.preview()?;
    cleanup.iter().try_for_each(BreakInCleanup::preview)?;
    confirm(
        args.yes,
        Question::RevokeSuspectDevices,
        "nothing more was revoked",
    )?;

    agreed.stolen_since = Some(suspects.since);
    cleanup.iter().try_for_each(BreakInCleanup::run)
}

/// Checks the answers, asks the operator, and writes the new keys into the instance's files.
fn switch_keys(
    instance: &Instance,
    key_change: &mut KeyChangeRecord,
    args: &LoginChangeArgs,
) -> Result<ConfirmedKeyChange> {
    let config = Config::read(&instance.config_file(ServerRole::Verifier))?;
    let status: VerifierStatus = call_verifier(&config, &LoginOperatorRequest::Status)?;
    let pinned = client::Config::load(&config.customer).map_err(failure::from_config_error)?;
    let answers = answers::read_for(&key_change.request, REQUEST_COMMAND, &args.answers)?;
    let CheckedKeyChange {
        key,
        is_stolen,
        threshold,
        recovery_key,
    } = check_key_change(
        instance, key_change, args, &config, &status, &pinned, &answers,
    )?;

    terminal_io::mirror_until_prompt(!args.yes);
    print_heading(1, STEPS, "the D-TAs");
    answers.iter().for_each(ReceivedAnswer::print);
    for name in &args.remove {
        terminal_io::print_line(&format!("{name} will be removed."));
    }
    print_consequences(&config, &status, is_stolen, threshold);
    print_wrapped("note: ", &key_change.key_age_note(instance));

    let stolen_since = is_stolen
        .then(|| suspect_devices::ask_theft_time(args))
        .transpose()?;
    let suspects = stolen_since.map(|since| SuspectDevices {
        config: &config,
        since,
        has_new_keys: false,
    });
    let cleanup = suspects
        .as_ref()
        .and_then(|suspects| BreakInCleanup::new(args, suspects, None));
    suspects.iter().try_for_each(SuspectDevices::preview)?;
    cleanup.iter().try_for_each(BreakInCleanup::preview)?;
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
    call_verifier::<()>(&config, &expect_key)?;

    let keys = KeySetBuilder {
        instance,
        config: &config,
        number: key_change.number,
    };
    let keys = keys.build(key, &pinned, &answers, is_stolen)?;

    let mut to_suspend = find_unsuspended(pinned, &answers)?;
    if let Some(miracl) = config
        .stock_customer
        .as_ref()
        .filter(|_| is_stolen && config.stock_clients)
    {
        let miracl = client::Config::load(miracl).map_err(failure::from_config_error)?;
        to_suspend.extend(find_unsuspended(miracl, &answers)?);
    }

    let agreed = ConfirmedKeyChange {
        command: hash_command(args, key_change)?.0,
        threshold,
        to_suspend,
        stolen_since,
        agreed_at: Some(now()),
        is_finished: false,
    };
    key_change.agreed = Some(agreed.clone());
    key_change.save(instance)?;

    // An attacker's device must not get into the console under the new keys, even if this command stops halfway.
    cleanup.iter().try_for_each(BreakInCleanup::run)?;
    suspects.iter().try_for_each(SuspectDevices::revoke)?;

    // A timer may back the new keys up as soon as they are here.
    if let Some(file) = recovery_key {
        recovery_key::configure(instance, &file)?;
    }
    keys.install(instance)?;
    terminal_io::print_line(&format!(
        "{} now lists the new keys.",
        instance.config_file(ServerRole::Verifier).display()
    ));
    Ok(agreed)
}

/// A change of keys that has passed all checks, and that the operator has yet to confirm.
struct CheckedKeyChange {
    key: SigningKey,
    is_stolen: bool,
    threshold: Option<u8>,
    /// The file for a new recovery key.
    recovery_key: Option<PathBuf>,
}

fn check_key_change(
    instance: &Instance,
    key_change: &KeyChangeRecord,
    args: &LoginChangeArgs,
    config: &Config,
    status: &VerifierStatus,
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
) -> Result<CheckedKeyChange> {
    let has_alarm = status
        .logs
        .as_ref()
        .is_some_and(|logs| logs.findings.unacknowledged() > 0);
    let is_stolen = args.stolen || has_alarm;

    let key = usable_key(instance, key_change, status)?;
    ensure_ready_for_key_change(status, is_stolen)?;
    ensure_new_customers(config, pinned, answers)?;
    let threshold = validate_membership(pinned, answers, args)?;
    let recovery_key = new_recovery_key(instance, key_change, args, is_stolen)?;

    Ok(CheckedKeyChange {
        key,
        is_stolen,
        threshold,
        recovery_key,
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

    if status
        .logs
        .as_ref()
        .is_none_or(|logs| logs.accounts.is_empty())
    {
        return refusal(
            "the verifier on this machine runs an earlier release",
            "restart it",
        );
    }
    if status
        .cluster
        .as_ref()
        .is_some_and(|cluster| !cluster.agrees())
    {
        return refusal(
            "the verifiers differ in their release or their settings",
            "upgrade all verifiers, or stop the ones that `dta status` reports as different",
        );
    }
    if status.health.reason.as_deref() == Some(OTHER_KEY_REASON) {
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
    let earlier = config
        .previous
        .as_ref()
        .and_then(|old| client::Config::load(&old.customer).ok());
    let old = || {
        pinned
            .dtas
            .iter()
            .chain(earlier.iter().flat_map(|it| &it.dtas))
    };

    for ReceivedAnswer { file, dta, .. } in answers {
        let has_old_name =
            old().any(|one| one.authority == dta.authority && one.customer == dta.customer);
        let mut old_keys = old().flat_map(|one| one.keys.values());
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
    if let Some(name) = args
        .remove
        .iter()
        .find(|name| pinned.dtas.iter().all(|dta| dta.name != **name))
    {
        return Err(usage(format!(
            "--remove: {name:?} is not a D-TA of this login service"
        )));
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

    if args
        .threshold
        .is_some_and(|it| !(2..=answers.len()).contains(&it.into()))
    {
        return Err(usage(
            "--threshold must be at least 2, and at most the number of answer files",
        ));
    }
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
    let is_from_before = key_change.agreed.is_none() && file.is_file();
    if is_from_before && (args.recovery_key.is_none() || recovery_key::is_in_use(instance, &file)?)
    {
        return Err(
            conflict(format!("{} is an old recovery key", file.display()))
                .remedy_is("name a new file with --recovery-key"),
        );
    }

    Ok(Some(file))
}

fn print_consequences(
    config: &Config,
    status: &VerifierStatus,
    is_stolen: bool,
    threshold: Option<u8>,
) {
    let print_item = |text: &str| print_wrapped("  - ", text);
    terminal_io::print_line(
        "\nThe login service gets a new signing key, server share and ID token keys.",
    );
    print_item(
        "All sessions, refresh tokens and invitations are invalidated. Users, groups and applications are kept.",
    );

    let pin = if is_stolen {
        ", and gets a new PIN"
    } else {
        ""
    };
    print_item(&format!(
        "Each device migrates at its next sign-in within {} days{pin}.",
        days_to_move(is_stolen)
    ));

    if status.counts.devices_to_move > 0 {
        print_item(&format!(
            "{}.",
            pluralise_with(
                status.counts.devices_to_move,
                "device under an even earlier key needs an invitation",
                "devices under an even earlier key need invitations"
            )
        ));
    }

    if let Some(threshold) = threshold {
        print_item(&format!(
            "The login service needs all D-TAs until they have split the new key. {}",
            describe_threshold(threshold)
        ));
    }
    if !is_stolen {
        return;
    }

    print_item("Backups get a new recovery key.");
    if config.stock_clients {
        print_item("MIRACL's client is turned off, because its devices cannot migrate.");
    }

    terminal_io::print_line(
        "\nYou must replace these yourself, because the attacker may have them too:",
    );
    print_item("the TLS keys of the portal and the console, with `dta certificate install`");
    if config.database.is_some() {
        print_item("the password of PostgreSQL");
    }
    print_item("the credentials of `copy-backup`, of the mail command and of an outbound proxy");
}

fn days_to_move(is_stolen: bool) -> u32 {
    if is_stolen {
        DAYS_TO_MOVE_AFTER_THEFT
    } else {
        DAYS_TO_MOVE
    }
}

/// Generates a set of keys in memory.
struct KeySetBuilder<'a> {
    instance: &'a Instance,
    config: &'a Config,
    number: u32,
}

impl KeySetBuilder<'_> {
    fn build(
        &self,
        key: SigningKey,
        pinned: &client::Config,
        answers: &[ReceivedAnswer],
        is_stolen: bool,
    ) -> Result<LoginKeySet> {
        let Self {
            instance,
            config,
            number,
        } = *self;

        let key_file = format!("customer-{number}.key");
        let share_file = format!("server-share-{number}");
        let previous_file = format!("before-{number}.toml");
        let mut secrets = vec![(
            key_file.clone(),
            ZeroizingText::new(key.to_pem().map_err(failed)?.to_string()),
        )];

        let mut customer = self.new_customer_config(pinned, answers)?;
        let mut trial = client::Config::parse(&customer.to_string(), &instance.config_dir())
            .map_err(failure::from_config_error)?;
        trial.key = Some(key);
        secrets.push((
            share_file.clone(),
            fetch_server_share(instance, trial).map_err(answers::with_guided_remedy)?,
        ));
        customer.insert("key_file".into(), key_file.into());

        let mut id_token_keys = toml_edit::Array::new();
        for (first_name, algorithm) in ID_TOKEN_KEYS {
            let name = first_name.replace(".pem", &format!("-{number}.pem"));
            id_token_keys.push(&name);
            secrets.push((name, IdTokenKey::generate(algorithm)));
        }

        let today = PermitDate::from_unix_seconds(base::time::unix_seconds());
        let last_day = today.and_then(|today| today.plus_days(days_to_move(is_stolen)));
        let last_day = last_day.ok_or_else(|| failed("this machine's clock is wrong"))?;
        let mut previous = toml_edit::Table::new();
        previous.set_dotted(true);
        previous["customer"] = value(&previous_file);
        previous["server_share"] = value(key_set::config_path(instance, &config.server_share));
        previous["last_day"] = value(last_day.to_string());
        previous["new_pin"] = value(is_stolen);
        previous["detached"] = value(true);

        let mut settings = DocumentMut::new();
        settings["server_share"] = value(share_file);
        settings["id_token_keys"] = value(id_token_keys);
        settings["previous"] = Item::Table(previous);

        Ok(LoginKeySet {
            customer: customer.to_string(),
            settings,
            texts: vec![(instance.etc(&previous_file), self.old_pins()?.to_string())],
            secrets,
        })
    }

    /// The new `customer.toml`, without its signing key. It keeps the old one's time limits, and the D-TAs' names.
    fn new_customer_config(
        &self,
        pinned: &client::Config,
        answers: &[ReceivedAnswer],
    ) -> Result<toml::Table> {
        let mut taken = Vec::from_iter(pinned.dtas.iter().map(|dta| dta.name.clone()));
        let mut sections = Vec::new();
        for one in answers {
            let mut section = one
                .answer
                .install_section(&self.instance.config_dir(), &taken)?;
            if let Some(member) = one.find_member(pinned) {
                section.insert("name".into(), member.name.clone().into());
            }
            taken.extend(section["name"].as_str().map(str::to_owned));
            sections.push(section);
        }

        let mut customer = self.old_customer_config()?;
        customer.retain(|key, _| !["key_file", "group", "together"].contains(&key));
        customer.insert("dta".into(), sections.into());
        Ok(customer)
    }

    /// The old `customer.toml` for `[previous]`. It names no file but the old signing key.
    fn old_pins(&self) -> Result<toml::Table> {
        let mut pins = self.old_customer_config()?;
        if let Some(toml::Value::String(key)) = pins.get_mut("key_file") {
            *key = key_set::config_path(
                self.instance,
                &low_level::parent_directory(&self.config.customer).join(&*key),
            );
        }

        let sections = pins.get_mut("dta").and_then(toml::Value::as_array_mut);
        for section in sections
            .into_iter()
            .flatten()
            .filter_map(toml::Value::as_table_mut)
        {
            section.remove("ca_file");
        }
        Ok(pins)
    }

    fn old_customer_config(&self) -> Result<toml::Table> {
        settings::read(&self.config.customer)?
            .to_string()
            .parse()
            .map_err(failed)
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

        if account
            .as_ref()
            .is_none_or(|it| it.status != CustomerStatus::Suspended)
        {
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
    let keeps_out = status.health.reason.as_deref() == Some(OTHER_KEY_REASON);
    if keeps_out && status.cluster.is_some_and(|cluster| !cluster.agrees()) {
        return Err(conflict("the login service's other machines still have the old keys, and only those machines serve requests").remedy_is(format!(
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
fn acknowledge_alarm(
    config: &Config,
    in_use: &str,
    answers_a_theft: bool,
    agreed: &ConfirmedKeyChange,
) -> Result {
    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let findings = status.logs.unwrap_or_default().findings;

    if may_acknowledge(&findings, in_use, answers_a_theft, agreed)? {
        call_verifier::<VerifierStatus>(
            config,
            &LoginOperatorRequest::Acknowledge(findings.found),
        )?;
        // A verifier of 0.6.0 forgets the old customers at every acknowledgement.
        call_verifier::<()>(
            config,
            &LoginOperatorRequest::AwaitSuspension(findings.unsuspended),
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

fn print_summary(instance: &Instance, config: &Config, agreed: &ConfirmedKeyChange) -> Result {
    let pinned = client::Config::load(&config.customer).map_err(failure::from_config_error)?;
    let dtas = Vec::from_iter(pinned.dtas.iter().map(|dta| dta.name.as_str()));
    let last_day = config.previous.as_ref().map(|old| old.last_day.to_string());
    if is_json() {
        print_jwks_step(agreed);
        let added = agreed.suspects(config).map(|suspects| suspects.owners());
        return print_json(&serde_json::json!({
            "added_since": added.transpose()?,
            "dtas": dtas,
            "threshold": pinned.together.group().map(|group| group.threshold()),
            "last_day": last_day,
            "blocked": blocked_users(config)?,
            "to_suspend": agreed.to_suspend,
        }));
    }

    let until = last_day
        .map(|day| format!(" Devices can migrate until {day}."))
        .unwrap_or_default();
    print_wrapped(
        "",
        &format!(
            "\nThe login service has new keys from {}.{until}",
            dtas.join(", ")
        ),
    );
    print_next_steps(config, agreed)?;

    if let Some(file) = recovery_key::secret_key_on_machine(instance) {
        print_wrapped(
            "Next: ",
            &format!("take the recovery key {} off this machine.", file.display()),
        );
    }
    Ok(())
}

fn print_next_steps(config: &Config, agreed: &ConfirmedKeyChange) -> Result {
    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let open = status.logs.unwrap_or_default().findings.unsuspended;

    print_jwks_step(agreed);
    for UnsuspendedCustomer { dta, customer, .. } in &agreed.to_suspend {
        let customer = base::paths::shell_quote(Path::new(customer));
        let next = format!(
            "the old keys may work at {dta} until its operator has run `dta customer suspend {customer}`."
        );
        print_wrapped("Next: ", &next);
    }
    if !open.is_empty() {
        print_wrapped(
            "Next: ",
            "once every D-TA has suspended the old customer account, run `dta login acknowledge`. Until then, `dta doctor` fails.",
        );
    }

    let blocked = blocked_users(config)?;
    if !blocked.is_empty() {
        let next = format!(
            "these users had devices revoked under the old customer account, and need `dta user invite`: {}",
            blocked.join(", ")
        );
        print_wrapped("Next: ", &next);
    }
    Ok(())
}

fn print_jwks_step(agreed: &ConfirmedKeyChange) {
    if agreed.stolen_since.is_some() {
        print_wrapped(
            "Next: ",
            "have every application fetch the keys from /jwks again. Until then, it accepts ID tokens that the \
             attacker has signed.",
        );
    }
}

/// The users with a device under the old key that a D-TA lists, and that nobody has revoked here.
fn blocked_users(config: &Config) -> Result<Vec<String>> {
    let mut owners: Vec<UserView> = call_verifier(config, &LoginOperatorRequest::List)?;
    owners.retain(|owner| {
        let mut devices = owner.devices.iter();
        devices.any(|it| it.old_key && it.state == DeviceState::Revoked && !it.listed_by.is_empty())
    });
    Ok(owners.into_iter().map(|owner| owner.user.name).collect())
}

/// `dta login change --from`: gives a further machine the keys that the first one has made. Its verifier may be stopped.
pub(super) fn take_from(instance: &Instance, first: &Path, is_agreed: bool) -> Result {
    let own = Config::read(&instance.config_file(ServerRole::Verifier))?;
    let theirs = Config::read(&first.join("verifier.toml"))?;
    let previous = check_newer_keys(&own, &theirs).map_err(|what| {
        refused(format!("{} {what}", first.display())).remedy_is(
            "copy the directory of the machine on which `dta login change` generated the new keys",
        )
    })?;

    let keys = read_key_set(instance, first)?;
    confirm(is_agreed, Question::CopyNewKeys, "nothing was changed")?;

    if previous.new_pin {
        recovery_key::copy_from_peer(instance, first)?;
    }
    keys.install(instance)?;
    if let Ok(request) = files::read(&first.join(REQUEST_FILE), base::text::MAX_FILE_LEN) {
        files::replace(
            &instance.etc(REQUEST_FILE),
            &request,
            FileVisibility::Public,
        )?;
    }
    key_set::delete_old(instance)?;

    let is_running = steps::login_status(instance).is_some();
    if is_running {
        call_verifier::<()>(&own, &LoginOperatorRequest::Reload)?;
    }

    if is_json() {
        return print_json(&serde_json::json!({ "reloaded": is_running }));
    }

    print_wrapped(
        "",
        "This machine has the new keys. It resumes service once every running verifier has them.",
    );
    print_wrapped(
        "Next: ",
        &format!(
            "delete {}. After you have updated all machines, run `dta login change` on the first machine.",
            first.display()
        ),
    );
    Ok(())
}

/// Checks that another machine's configuration has the keys that follow this machine's, and returns its `previous`
/// table. The error ends a sentence about that machine's directory.
fn check_newer_keys<'a>(
    own: &Config,
    theirs: &'a Config,
) -> Result<&'a PreviousKeyConfig, &'static str> {
    if theirs.issuer != own.issuer || own.database.is_none() {
        return Err(
            "does not belong to a login service that shares its database with this machine",
        );
    }

    // An old copy of the directory would take this machine back to stolen keys. Equal numbers resume an interrupted run.
    let is_not_older = KeyChangeRecord::key_number(theirs) >= KeyChangeRecord::key_number(own);
    let previous = theirs.previous.as_ref();
    let Some(previous) = previous.filter(|it| it.detached && is_not_older) else {
        return Err("has no newer keys than this machine");
    };

    if theirs.customer.file_name() != Some("customer.toml".as_ref()) {
        return Err("was copied during an unfinished key rotation");
    }
    Ok(previous)
}

#[cfg(test)]
mod tests;
