//! `dta login start`: from the D-TAs' answers to a running login with a console and its first administrator.

use std::path::PathBuf;

use base::error::{conflict, failed};
use base::{ExitKind, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{is_json, print_json};
use cli_support::settings::ensure_same_file_content;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole};
use login::settings::Origin;
use login::users::UserUpdate;
use login::{HOUR, Seconds};
use login_server::verifier::operator::{
    InvitationDelivery, InvitationOutcome, LoginOperatorRequest, UserView,
};
use login_server::verifier::{self, Config};
use server_support::backup_stamps::BackupStampFile;

use super::answers::{self, ReceivedAnswer, name_and_address};
use super::change::{
    KeySplitter, MembershipChange, check_threshold, describe_threshold, has_endpoint_changed,
    majority,
};
use crate::backup::{self, CopyToArgs, recovery_key};
use crate::doctor::FindingLevel;
use crate::facts;
use crate::login_selector::LoginSelector;
use crate::remove::leftovers::{self, SetupCommand};
use crate::setup::console::{ADMINISTRATORS, ConsoleSetup, ConsoleSetupArgs};
use crate::setup::login::{self as setup, LoginSetup};
use crate::setup_args::{ListenArgs, LoginSetupArgs, flag_or_prompt};
use crate::steps::{self, print_heading};
use crate::writing::write_public;

const INVITATION_LIFETIME: Seconds = 72 * HOUR;
const ADMINISTRATOR: RequiredInput = RequiredInput {
    what: "the first administrator's name",
    remedy: "pass --admin",
};

/// Set up and start the login service and its console from the D-TAs' answer files, and invite the first administrator.
///
/// It prompts for anything that the flags do not set. If it is interrupted, run it again: it resumes where it stopped.
/// Once the first administrator is invited, it invites nobody else.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta login start east.answer west.answer\n  \
    dta login start east.answer west.answer --admin alice --self-signed --yes"
)]
pub struct LoginStartArgs {
    /// Files with the output of `dta customer accept` from each D-TA. Each may be a complete email.
    #[arg(value_name = "ANSWER", required = true)]
    answers: Vec<PathBuf>,
    /// The user name of the first administrator.
    #[arg(long, value_name = "NAME")]
    admin: Option<String>,
    /// If an earlier run has invited the first administrator, do not replace the invitation. Use this in scripts that
    /// may run more than once.
    #[arg(long, requires = "admin")]
    keep_invitation: bool,
    /// Allow a login service with one D-TA, whose operators can then impersonate every user.
    #[arg(long)]
    single_dta: bool,
    /// Combine the D-TAs into a threshold group, and set how many of them are required [default: prompt if there are
    /// three or more].
    #[arg(long, value_name = "NUMBER")]
    threshold: Option<u8>,
    /// Exit with 6 instead of waiting for the D-TAs' operators to join the group. Run it again later.
    #[arg(long, requires = "threshold")]
    no_wait: bool,
    /// The recovery key, which encrypts the login service's secrets in backups. It is generated if it does not exist.
    /// An existing key is used only if this flag names it [default: NAME.recovery-key].
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    /// Trust the D-TAs' answer files without asking. With --threshold, also finish a pending key split, which wipes the
    /// old keys.
    #[arg(long)]
    yes: bool,
    /// Show every step. Without this flag, a run at a terminal records the steps in NAME-start.log instead.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    listener: ListenArgs,
    #[command(flatten)]
    login: LoginSetupArgs,
    #[command(flatten)]
    console: ConsoleSetupArgs,
    #[command(flatten)]
    copy: CopyToArgs,
    #[command(flatten)]
    which: LoginSelector,
}

pub(super) fn start(args: &mut LoginStartArgs, splitter: &dyn KeySplitter) -> Result {
    args.listener.is_guided = true;
    let instance = args.which.find_requested()?;
    leftovers::ensure_none(&instance, SetupCommand::Login)?;
    let request = answers::load_request(&instance)?;
    let answers = answers::read(&instance, &args.answers)?;

    setup::ensure_several_dtas(answers.len(), args.single_dta)?;
    check_threshold(args.threshold, &answers)?;

    if args.recovery_key.is_none() && !recovery_key::is_configured(&instance) {
        recovery_key::ensure_absent_or_own(&instance, &usual_recovery_key(&instance))?;
    }

    // From `verifier.toml` on, the D-TAs are pinned. Setup writes the console's file last.
    let is_pinned = instance.has_role(ServerRole::Verifier);
    let admin = match is_pinned {
        true => args.admin.clone(),
        false => Some(ask_for_admin(args.admin.clone())?),
    };
    if is_pinned {
        check_pinned_dtas(&instance, &answers)?;
    }

    let mut changed = true;
    if is_pinned && instance.has_role(ServerRole::Console) {
        changed = apply_flags(&instance, args)?;
        let directory = instance.config_dir();
        terminal_io::print_line(&format!(
            "This login service is already set up in {}.",
            directory.display()
        ));
    } else {
        let console = ConsoleSetup::new(&args.console, &request.issuer)?;
        if !args.verbose {
            steps::begin_step_log(&format!("{}-start.log", instance.name), "dta login start");
        }

        if !is_pinned {
            terminal_io::mirror_until_prompt(!args.yes);
            print_heading(1, 4, "the D-TAs");
            answers.iter().for_each(ReceivedAnswer::print);
            confirm(
                args.yes,
                Question::TrustDtas,
                "run the same command to try again; if the fingerprints differ, ask that operator to resend the answer file",
            )?;
            write_customer(&instance, &answers)?;
        }

        print_heading(2, 4, "this machine");
        let login = LoginSetup {
            allows_single_dta: args.single_dta,
            issuer: &request.issuer,
            customer: &instance.etc("customer.toml"),
            console: Some(&console),
        };
        setup::set_up(&instance, &args.login, &args.listener, &login)
            .map_err(answers::with_guided_remedy)?;
    }
    changed |= !recovery_key::is_configured(&instance);
    ensure_recovery_key(&instance, args)?;
    changed |= args.copy.apply(&instance, InstanceKind::Login)?;

    print_heading(3, 4, "the services");
    let target = InstanceKind::Login.systemd_target(&instance.name);
    let console = instance.unit(ServerRole::Console);
    let roles = InstanceKind::Login.roles();
    let is_ready = || steps::is_login_ready(&instance);
    changed |= steps::start_services(&instance, &[&target, &console], &roles, is_ready)?;

    changed |= backup::back_up_new_instance(&instance, InstanceKind::Login, false)?;
    steps::run_doctor(&instance, &[FindingLevel::Warn, FindingLevel::Fail])?;

    let membership = MembershipChange::new(&instance, splitter, args.no_wait)?;
    changed |= form_group(&membership, args)?;

    print_heading(4, 4, "the first administrator");
    let first = invite_first_admin(&membership.config, admin.clone(), args.keep_invitation)?;
    steps::print_step_log_location();
    backup::print_what_to_keep(&instance, InstanceKind::Login);
    steps::print_remaining_steps(&instance);

    changed |= matches!(first, FirstAdminOutcome::Invited { .. });
    print_summary(&instance, &request.issuer, &first, changed)?;

    match admin.filter(|_| matches!(first, FirstAdminOutcome::NobodyInvited)) {
        Some(name) => Err(conflict(
            "--admin can no longer be applied: the login service already has its first administrator",
        )
        .remedy_is(format!(
            "run `dta user add {name} --group {ADMINISTRATORS}`"
        ))),
        None => Ok(()),
    }
}

/// Applies the flags to a login service that is already set up. Returns whether anything has changed.
fn apply_flags(instance: &Instance, args: &LoginStartArgs) -> Result<bool> {
    args.login.ensure_matches_config(instance)?;
    let is_in_use = BackupStampFile::LastBackup
        .age(&instance.backup_folder(InstanceKind::Login))
        .is_some();
    let has_changed = args
        .listener
        .apply(instance, ServerRole::Portal, is_in_use)?;

    // Behind a reverse proxy, only the console needs the CA.
    if instance.setting(ServerRole::Portal, "tls_cert")?.is_empty() {
        let copy = instance
            .setting(ServerRole::Console, "ca_file")?
            .pop()
            .unwrap_or("ca_file".to_owned());
        ensure_same_file_content(
            "--ca-file",
            args.listener.certificate.ca_file.as_deref(),
            &instance.etc(&copy),
        )?;
    }
    Ok(args.console.apply(instance)? || has_changed)
}

fn usual_recovery_key(instance: &Instance) -> PathBuf {
    PathBuf::from(format!("{}.recovery-key", instance.name))
}

fn ensure_recovery_key(instance: &Instance, args: &LoginStartArgs) -> Result {
    let is_configured = recovery_key::is_configured(instance);
    match &args.recovery_key {
        None if !is_configured => {
            // The file may have appeared while a question was open.
            let usual = usual_recovery_key(instance);
            recovery_key::ensure_absent_or_own(instance, &usual)?;
            recovery_key::configure(instance, &usual)
        }
        Some(file) if !is_configured => recovery_key::configure(instance, file),
        Some(file) if !recovery_key::is_in_use(instance, file)? => Err(conflict(
            "--recovery-key can no longer be applied: the login service already has a different recovery key",
        )
        .remedy_is(format!(
            "omit the flag, or replace the key with `{}`",
            recovery_key::setup_command(instance)
        ))),
        _ => Ok(()),
    }
}

/// Offers a group if there are three D-TAs or more, or goes on with one that an earlier run has begun. Returns whether it
/// has done either.
fn form_group(change: &MembershipChange<'_>, args: &LoginStartArgs) -> Result<bool> {
    let pinned = change.load_pins()?;
    let parties = pinned.dtas.len();
    let in_force = pinned.together.group().map(|it| it.threshold());

    let threshold = match (args.threshold, in_force) {
        (Some(given), Some(in_force)) if given != in_force => {
            return Err(conflict(format!(
                "--threshold can no longer be applied: the group's threshold is {in_force}"
            ))
            .remedy_is(format!("run `dta login change --threshold {given}`")));
        }
        (_, Some(_)) if change.is_finished()? => return Ok(false),
        (Some(_), Some(_)) => {
            change.activate()?;
            MembershipChange::confirm_finish(args.yes)?;
            return change.finish().map(|()| true);
        }
        // Another command may have made this split, and nobody has asked this one to wipe a key.
        (None, Some(_)) => {
            print_wrapped(
                "note: ",
                "this machine has no record that the last key split is finished. To finish it, run `dta login change`.",
            );
            return Ok(false);
        }
        (Some(given), None) => given,
        (None, None) if parties < 3 => return Ok(false),
        (None, None) => {
            let threshold = majority(parties);
            let what = format!(
                "\nThe login service now needs all {parties} D-TAs. They can form a threshold group instead, if \
                 their operators and holders are available."
            );
            terminal_io::mirror_until_prompt(!args.yes);
            print_wrapped("", &format!("{what} {}", describe_threshold(threshold)));
            if args.yes || !terminal_io::can_ask() || !terminal_io::ask_yes("Form that group now?")?
            {
                print_wrapped(
                    "",
                    &format!("To form the group, run `dta login change --threshold {threshold}`."),
                );
                return Ok(false);
            }
            threshold
        }
    };

    change.split(&[], &[], threshold)?;
    change.activate()?;
    change.finish().map(|()| true)
}

fn ask_for_admin(given: Option<String>) -> Result<String> {
    let prompt = "user name of the first administrator: ";
    flag_or_prompt(given, prompt, ADMINISTRATOR, |text| match text {
        "" => Err("type a name".to_owned()),
        _ => Ok(text.to_owned()),
    })
}

/// Writes `customer.toml` and its certificates as setup would copy them. Until setup has begun, other answers may replace
/// them.
fn write_customer(instance: &Instance, answers: &[ReceivedAnswer]) -> Result {
    let mut tables = Vec::new();
    let mut names = Vec::new();
    for (at, ReceivedAnswer { answer, .. }) in answers.iter().enumerate() {
        let mut table = answer.table_with_unique_name(&names)?;
        names.extend(table["name"].as_str().map(str::to_owned));
        if let Some(ca) = &answer.ca {
            let file = setup::ca_file_name(at + 1);
            write_public(&instance.etc(&file), ca)?;
            table.insert("ca_file".into(), file.into());
        }
        tables.push(table);
    }

    let file = toml::Table::from_iter([
        ("key_file".to_owned(), "customer.key".into()),
        ("dta".to_owned(), tables.into()),
    ]);
    write_public(&instance.etc("customer.toml"), file.to_string())
}

/// Shows the D-TAs that an earlier run has pinned. This run keeps them, so it asks nothing about the D-TAs' answers.
fn check_pinned_dtas(instance: &Instance, answers: &[ReceivedAnswer]) -> Result {
    let path = facts::verifier_config(instance)?.customer;
    let pinned = facts::pins(&path)?;

    for one in answers {
        let how = match one.find_member(&pinned) {
            None => "without that",
            Some(_) if has_endpoint_changed(&path, one)? => "with a different answer from the",
            Some(_) => continue,
        };
        let what = format!(
            "this login service was set up {how} D-TA {}; nothing was changed",
            one.dta.name
        );
        return Err(
            conflict(what).remedy_is(format!("run `dta login change {}`", one.file.display()))
        );
    }

    let heading = format!(
        "This login service already has its D-TAs, and keeps them. {} lists them:",
        path.display()
    );
    print_wrapped("", &heading);
    for dta in &pinned.dtas {
        print_wrapped("  ", &name_and_address(dta));
    }
    Ok(())
}

/// What a run has done about the first administrator.
enum FirstAdminOutcome {
    Invited {
        name: String,
        url: String,
    },
    /// This administrator keeps the invitation of an earlier run.
    Waiting(String),
    /// This administrator has logged in already.
    Enrolled(String),
    /// The login is past its first invitation, and the run has invited nobody.
    NobodyInvited,
}

/// Invites the first administrator, or replaces that invitation while nobody has used it. `name` is the one that the
/// operator has given so far.
fn invite_first_admin(
    config: &Config,
    name: Option<String>,
    keep_invitation: bool,
) -> Result<FirstAdminOutcome> {
    let users: Vec<UserView> = verifier::call_verifier(config, &LoginOperatorRequest::List)?;
    let is_admin = |one: &UserView| one.user.is_in(ADMINISTRATORS);
    let has_logged_in = |one: &UserView| one.devices.iter().any(|it| it.last_login.is_some());
    let is_in_use = users.iter().any(has_logged_in);
    let is_first_run = !is_in_use && !users.iter().any(is_admin);
    if name.is_none() && !is_first_run {
        return Ok(FirstAdminOutcome::NobodyInvited);
    }

    let name = ask_for_admin(name)?;
    let known = match verifier::call_verifier::<UserView>(
        config,
        &LoginOperatorRequest::Show(name.clone()),
    ) {
        Err(error) if error.exit() == ExitKind::Refused => None,
        shown => Some(shown?),
    };

    let delivery = InvitationDelivery {
        life: INVITATION_LIFETIME,
        by_mail: false,
    };
    let request = match known {
        None if is_first_run => {
            let person = UserUpdate {
                name: name.clone(),
                groups: Some(vec![ADMINISTRATORS.to_owned()]),
                ..UserUpdate::default()
            };
            LoginOperatorRequest::Add(person, delivery)
        }
        Some(user) if !is_admin(&user) => {
            return Err(conflict(format!(
                "{name} already exists, and is not an administrator"
            ))
            .remedy_is(format!(
                "run `dta user set NAME --add-group {ADMINISTRATORS}`"
            )));
        }
        Some(admin) if has_logged_in(&admin) => return Ok(FirstAdminOutcome::Enrolled(name)),
        Some(_) if keep_invitation => return Ok(FirstAdminOutcome::Waiting(name)),
        Some(_) if !users.iter().any(|one| is_admin(one) && has_logged_in(one)) => {
            terminal_io::print_line(&format!(
                "Any earlier invitation of {name} no longer works."
            ));
            LoginOperatorRequest::Invite(name.clone(), delivery)
        }
        _ => return Ok(FirstAdminOutcome::NobodyInvited),
    };

    let outcome: InvitationOutcome = verifier::call_verifier(config, &request)?;
    for warning in &outcome.changes.warnings {
        terminal_io::print_diagnostic("warning: ", warning);
    }

    let url = outcome.invitations.into_iter().find_map(|one| one.url);
    let url = url.ok_or_else(|| failed("the verifier did not create an invitation"))?;
    let url = url.0.to_string();
    Ok(FirstAdminOutcome::Invited { name, url })
}

fn print_summary(
    instance: &Instance,
    issuer: &Origin,
    first: &FirstAdminOutcome,
    changed: bool,
) -> Result {
    let address = login_console::Config::read(&instance.config_file(ServerRole::Console))?.url;
    let issuer = issuer.as_str();
    let url = address.as_str();
    if is_json() {
        let invitation = match first {
            FirstAdminOutcome::Invited { url, .. } => Some(url),
            _ => None,
        };
        return print_json(
            &serde_json::json!({ "issuer": issuer, "console": url, "invitation": invitation, "changed": changed }),
        );
    }

    terminal_io::print_line(&format!(
        "\nThe login service is at {issuer}.\nIts console is at {url}."
    ));
    if let Some(port) = address.url().port().filter(|_| !address.is_https()) {
        let forward = format!("ssh -L {port}:localhost:{port} THIS-MACHINE");
        terminal_io::print_line(&format!(
            "From another machine, reach the console with: {forward}"
        ));
    }

    if facts::exists(&instance.etc("ca.pem"))? {
        let ca = instance.etc("ca.pem");
        print_wrapped(
            "",
            &format!("Browsers and applications must trust {}.", ca.display()),
        );
    }

    match first {
        FirstAdminOutcome::Invited { name, url } => {
            terminal_io::print_line(&format!(
                "\nGive this invitation only to {name}, who opens it within three days and chooses a PIN:\n\n  {url}"
            ));
            return Ok(());
        }
        FirstAdminOutcome::Waiting(name) => terminal_io::print_line(&format!(
            "{name} keeps the earlier invitation, unless it has expired."
        )),
        FirstAdminOutcome::Enrolled(name) => {
            terminal_io::print_line(&format!("{name} has enrolled already."))
        }
        FirstAdminOutcome::NobodyInvited => {}
    }

    terminal_io::print_line(&format!(
        "\nThe login service is already set up, so nobody was invited. To invite somebody:\n\n  dta user add \
         NAME                 a new user\n  dta user add NAME --group {ADMINISTRATORS}  a new administrator\n  dta \
         user invite NAME              an existing user"
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::login_selector::REQUEST_FILE;
    use crate::testing::{NoSplit, TestMachine, signing_key};

    /// Writes a request of the login service, the answers `1` and `2` of two D-TAs, and an answer to another request.
    fn write_answers(machine: &TestMachine) {
        let request = machine.request(&signing_key());
        machine.write(
            machine.instance("login").etc(REQUEST_FILE),
            request.to_armour(),
        );
        machine.write_answer("1", &request, machine.pins(1, "shop", 1));
        machine.write_answer("2", &request, machine.pins(2, "shop", 2));
        machine.write_answer(
            "foreign",
            &machine.request(&signing_key()),
            machine.pins(3, "shop", 3),
        );
    }

    #[test]
    fn a_service_starts_only_with_answers_to_its_request_from_several_d_tas() {
        let machine = TestMachine::new();
        write_answers(&machine);
        for (line, refusal) in [
            ("~/1", "its operators could impersonate every user"),
            ("~/1 ~/1", "is a second answer from the D-TA"),
            ("~/1 ~/foreign", "is the answer to a different request"),
            ("~/1 ~/2 --threshold 1", "--threshold must be at least 2"),
            // All checks pass.
            ("~/1 ~/2", "pass --admin"),
        ] {
            machine.assert_refuses(refusal, || start(&mut machine.args(line), &NoSplit));
        }

        machine.write("var/lib/dta-login/login/login.db", "");
        machine.assert_refuses("has left files here", || {
            start(&mut machine.args("~/1 ~/2"), &NoSplit)
        });
    }

    #[test]
    fn a_repeated_start_changes_no_pinned_d_ta() {
        let machine = TestMachine::with_login_files();
        write_answers(&machine);
        // A console at the service's own address ends a run that has passed the pins.
        let run = |answers: &str| {
            start(
                &mut machine.args(&format!("{answers} --console https://{}", machine.address)),
                &NoSplit,
            )
        };
        machine.assert_refuses("the console must not share", || run("~/1 --single-dta"));
        machine.assert_refuses("was set up without that D-TA dta-2", || run("~/1 ~/2"));

        machine.edit("etc/dta/login/customer.toml", &machine.address, "localhost");
        machine.assert_refuses("with a different answer from the D-TA dta-1", || {
            run("~/1 --single-dta")
        });
    }

    #[test]
    fn a_repeated_start_keeps_the_recovery_key() {
        let machine = TestMachine::new();
        let login = machine.instance("login");
        machine.write(login.config_file(ServerRole::Verifier), "");
        ensure_recovery_key(&login, &machine.args("answer --recovery-key ~/first")).unwrap();

        machine.assert_refuses("already has a different recovery key", || {
            ensure_recovery_key(&login, &machine.args("answer --recovery-key ~/second"))
        });
    }
}
