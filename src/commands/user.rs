//! `dta user`: the commands that manage the login service's users, devices and sessions.

use std::collections::HashSet;
use std::path::PathBuf;

use base::error::failed;
use base::files;
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::confirmation::{Question, confirm, is_interactive};
use cli_support::output;
use encoding_rs::Encoding;
use login::email::PhoneNumber;
use login::roster::UserRoster;
use login::users::UserUpdate;
use login::{DeviceState, HOUR, Seconds, find_devices, find_lost_devices, roster};
use login_server::verifier::operator::{
    InvitationDelivery, InvitationOutcome, LoginOperatorRequest, UserView,
};

use crate::commands::login::events::EventsArgs;
use crate::commands::login::report;
use crate::commands::login::verifier_client::{VerifierArgs, call_verifier};

/// A directory's export has many columns that are not read.
const MAX_IMPORT_FILE_LEN: u64 = 128 << 20;

/// Invite users to the login service, and revoke their devices.
#[derive(Debug, clap::Args)]
pub(crate) struct UserArgs {
    #[command(flatten)]
    common: VerifierArgs,
    #[command(subcommand)]
    command: UserSubcommand,
}

#[derive(Debug, clap::Subcommand)]
enum UserSubcommand {
    /// Add a user, and invite their first device.
    #[command(after_help = "Example: dta user add alice --email alice@example.com --group staff")]
    Add {
        #[command(flatten)]
        person: UserProfileArgs,
        #[command(flatten)]
        how: InviteArgs,
    },
    /// Invite another device, for example after a forgotten PIN. Replaces any earlier invitation.
    #[command(after_help = "Example: dta user invite alice --qr")]
    Invite {
        /// The user's name.
        name: String,
        #[command(flatten)]
        how: InviteArgs,
        /// Send the invitation as a text message to this number, such as +491701234567.
        #[arg(long, value_name = "NUMBER", value_parser = parse_phone_number, conflicts_with_all = ["qr", "no_mail"])]
        sms: Option<PhoneNumber>,
    },
    /// Import a list of users: invite new users, and disable those who are not listed.
    ///
    /// The header row lists the columns: name, email, groups, language. Exports from common directory services can be
    /// imported unchanged. Invitations that are not emailed are printed as CSV.
    #[command(after_help = "Example: dta user import users.csv --keep-going > invitations.csv")]
    Import(UserImportArgs),
    /// List all users.
    #[command(after_help = "Example: dta user list")]
    List,
    /// Show a user and all their devices.
    #[command(after_help = "Example: dta user show alice")]
    Show {
        /// The user's name.
        name: String,
    },
    /// List where a user is signed in: browsers, applications and terminals.
    #[command(after_help = "Example: dta user sessions alice")]
    Sessions {
        /// The user's name.
        name: String,
    },
    /// End one of a user's sessions or all of them, and list those that remain.
    #[command(after_help = "Example: dta user sign-out alice 5be1c07a94d2")]
    SignOut {
        /// The user's name.
        name: String,
        /// The session's id, as shown by `dta user sessions`.
        #[arg(required_unless_present = "all")]
        session: Option<String>,
        /// End all of this user's sessions and tokens. Their devices stay enrolled.
        #[arg(long, conflicts_with = "session")]
        all: bool,
    },
    /// Change a user's email address, groups, language or real name. An empty value clears the field.
    ///
    /// --group replaces all of the user's groups. --add-group and --remove-group leave the others as they are.
    ///
    /// Before the user joins a group that the help desk cannot manage, the command shows the devices and the address
    /// that the help desk added, and asks for confirmation at a terminal. --email also confirms an address that
    /// somebody entered in the console.
    #[command(after_help = "Example: dta user set alice --add-group admins")]
    Set {
        #[command(flatten)]
        person: UserProfileArgs,
        /// Put the user into this group too; repeat for several.
        #[arg(long, value_name = "GROUP", conflicts_with = "groups")]
        add_group: Vec<String>,
        /// Take the user out of this group; repeat for several.
        #[arg(long, value_name = "GROUP", conflicts_with = "groups")]
        remove_group: Vec<String>,
        /// Do not ask for confirmation of the devices and the address that the help desk added.
        #[arg(long)]
        yes: bool,
    },
    /// Rename a user. Their `sub` claim and their devices do not change.
    #[command(after_help = "Example: dta user rename alice alice.smith")]
    Rename {
        /// The user's name.
        name: String,
        /// The new name.
        to: String,
    },
    /// Remove a user and their devices permanently, and end their sessions. A later user with the same name gets a
    /// different `sub`.
    #[command(after_help = "Example: dta user remove alice")]
    Remove {
        /// The user's name.
        name: String,
    },
    /// Block a user from signing in, and end their sessions.
    #[command(after_help = "Example: dta user disable alice")]
    Disable {
        /// The user's name.
        name: String,
    },
    /// Enable a disabled user again, with the same devices. Also resets their count of wrong PINs from sign-ins without
    /// the device's identity proof.
    #[command(after_help = "Example: dta user enable alice")]
    Enable {
        /// The user's name.
        name: String,
    },
    /// Revoke lost devices permanently, here and at every D-TA.
    ///
    /// Also revokes every device that was added from one of them, or from an ended device that it came from.
    #[command(after_help = "Example: dta user revoke alice 3fa9c2d1")]
    Revoke {
        /// The user's name.
        name: String,
        /// The devices' ids or names, as shown by `dta user show`.
        #[arg(required_unless_present = "all")]
        devices: Vec<String>,
        /// Revoke all of this user's devices, and cancel their invitations.
        #[arg(long, conflicts_with = "devices")]
        all: bool,
        /// Treat the devices as replaced, not lost. They are removed only at the login service, which does not use the
        /// revocation quota at the D-TAs.
        #[arg(long)]
        replaced: bool,
        /// Keep this device, although it was added from a lost one. Repeat the option for each device.
        #[arg(long, value_name = "DEVICE", conflicts_with_all = ["all", "replaced"])]
        keep: Vec<String>,
    },
    /// Confirm that the user knows a device that was added from a revoked one.
    #[command(after_help = "Example: dta user keep alice 3fa9c2d1")]
    Keep {
        /// The user's name.
        name: String,
        /// The devices' ids or names, as shown by `dta user show`.
        #[arg(required = true)]
        devices: Vec<String>,
    },
    /// Show the latest sign-ins, wrong PINs and changes.
    #[command(after_help = "Example: dta user events alice --since 2026-11-20")]
    Events(EventsArgs),
}

#[derive(Debug, clap::Args)]
struct UserProfileArgs {
    /// The name that applications see.
    name: String,
    /// An email address that you vouch for: applications see it as verified.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// A group; repeat for several.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Option<Vec<String>>,
    /// The language for emails: en, de, or a language defined in `[words]`.
    #[arg(long)]
    language: Option<String>,
    /// The claim `name` [default: the given and the family name].
    #[arg(long, value_name = "NAME")]
    full_name: Option<String>,
    /// The claim `given_name`.
    #[arg(long, value_name = "NAME")]
    given_name: Option<String>,
    /// The claim `family_name`.
    #[arg(long, value_name = "NAME")]
    family_name: Option<String>,
    /// The stable id that identifies this user in imports.
    #[arg(long = "id", value_name = "ID")]
    stable_id: Option<String>,
}

#[derive(Debug, clap::Args)]
struct UserImportArgs {
    /// The list, as CSV, JSON, SCIM or LDIF.
    file: PathBuf,
    #[command(flatten)]
    how: InvitationDeliveryArgs,
    /// The list's encoding, such as windows-1252 or shift_jis [default: UTF-8, or UTF-16 with a byte-order mark].
    #[arg(long, value_name = "LABEL", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// The column with stable ids, which survive a rename [default: the directory's id column, such as objectId].
    #[arg(long, value_name = "TITLE")]
    id_column: Option<String>,
    /// Skip an invalid entry, leave its user unchanged, and import the rest. The exit code is then 4.
    #[arg(long)]
    keep_going: bool,
    /// Report the next import as overdue unless it runs within this time. 0 means that no further import is expected.
    #[arg(long, value_name = "HOURS", conflicts_with = "dry_run")]
    next_within: Option<u16>,
    /// Continue even if most users would be disabled, or the console would lose its last administrator.
    #[arg(long)]
    force: bool,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
struct InvitationDeliveryArgs {
    /// How many hours an invitation is valid.
    #[arg(long, default_value_t = 72, value_parser = clap::value_parser!(i64).range(1..=720))]
    hours: i64,
    /// Print the invitation URL instead of emailing it.
    #[arg(long)]
    no_mail: bool,
}

#[derive(Debug, clap::Args)]
struct InviteArgs {
    #[command(flatten)]
    delivery: InvitationDeliveryArgs,
    /// Print the invitation URL and its QR code instead of emailing it.
    #[arg(long)]
    qr: bool,
}

#[derive(serde::Serialize)]
struct ImportResultJson {
    #[serde(flatten)]
    outcome: InvitationOutcome,
    #[serde(flatten)]
    list: UserRoster,
}

impl From<UserProfileArgs> for UserUpdate {
    fn from(args: UserProfileArgs) -> Self {
        let given = |groups: Vec<String>| {
            groups
                .into_iter()
                .filter(|group| !group.is_empty())
                .collect()
        };
        Self {
            name: args.name,
            email: args.email,
            groups: args.groups.map(given),
            language: args.language,
            full_name: args.full_name,
            given_name: args.given_name,
            family_name: args.family_name,
            stable_id: args.stable_id,
        }
    }
}

impl InvitationDeliveryArgs {
    fn delivery(&self) -> InvitationDelivery {
        InvitationDelivery {
            life: self.hours * HOUR,
            by_mail: !self.no_mail,
        }
    }
}

pub(crate) fn run_user(
    UserArgs {
        common: verifier_args,
        command,
    }: UserArgs,
) -> Result {
    let may_shut_out = matches!(
        command,
        UserSubcommand::Import { .. }
            | UserSubcommand::Set { .. }
            | UserSubcommand::Remove { .. }
            | UserSubcommand::Disable { .. }
            | UserSubcommand::Revoke { .. }
    );

    let done = dispatch(&verifier_args, command);
    // An import that skips an entry fails, and has changed the other users.
    if may_shut_out {
        verifier_args.check_administrators();
    }
    done
}

fn dispatch(verifier_args: &VerifierArgs, command: UserSubcommand) -> Result {
    let call_for_user = |request| {
        verifier_args
            .call_and_print(&request, report::print_user)
            .map(drop)
    };
    match command {
        UserSubcommand::Add { person, how } => {
            let person = UserUpdate::from(person);
            let warnings =
                verifier_args.group_warnings(person.groups.as_deref().unwrap_or_default());
            invite(verifier_args, &how, |delivery| {
                LoginOperatorRequest::Add(person, delivery)
            })
            .map(|()| warnings.warn())
        }
        UserSubcommand::Invite { name, how, sms } => {
            invite(verifier_args, &how, |delivery| match sms {
                Some(number) => LoginOperatorRequest::InviteBySms {
                    name,
                    life: delivery.life,
                    number,
                },
                None => LoginOperatorRequest::Invite(name, delivery),
            })
        }
        UserSubcommand::Import(args) if args.dry_run => import(verifier_args, &args),
        UserSubcommand::Import(args) => {
            let done = import(verifier_args, &args);
            let ended = LoginOperatorRequest::ImportEnded {
                failure: done.as_ref().err().map(ToString::to_string),
                next_within: args.next_within.map(|hours| Seconds::from(hours) * HOUR),
            };
            let recorded = verifier_args
                .config()
                .and_then(|config| call_verifier::<()>(&config, &ended));
            done.and(recorded)
        }
        UserSubcommand::List => verifier_args
            .call_and_print(&LoginOperatorRequest::List, |all: &Vec<_>| {
                report::print_users(all)
            })
            .map(drop),
        UserSubcommand::Show { name } => call_for_user(LoginOperatorRequest::Show(name)),
        UserSubcommand::Sessions { name } => {
            sessions(verifier_args, &LoginOperatorRequest::Show(name))
        }
        UserSubcommand::SignOut {
            name,
            session,
            all: _,
        } => match session {
            Some(id) => sessions(
                verifier_args,
                &LoginOperatorRequest::EndSession { name, id },
            ),
            None => sessions(verifier_args, &LoginOperatorRequest::EndAllSessions(name)),
        },
        UserSubcommand::Set {
            person,
            add_group,
            remove_group,
            yes,
        } => set(verifier_args, person.into(), add_group, remove_group, yes),
        UserSubcommand::Rename { name, to } => {
            call_for_user(LoginOperatorRequest::Rename { name, to })
        }
        UserSubcommand::Remove { name } => verifier_args
            .call_and_print(&LoginOperatorRequest::Remove(name), report::print_removed)
            .map(drop),
        UserSubcommand::Disable { name } => call_for_user(LoginOperatorRequest::Disable(name)),
        UserSubcommand::Enable { name } => call_for_user(LoginOperatorRequest::Enable(name)),
        UserSubcommand::Revoke {
            name,
            devices,
            replaced,
            keep,
            all: _,
        } => {
            if replaced || devices.is_empty() {
                call_for_user(LoginOperatorRequest::Revoke {
                    name,
                    devices,
                    lost: !replaced,
                    keep,
                })?;
            } else {
                revoke_lost(verifier_args, name, devices, keep)?;
            }

            // A thief may still be signed in as somebody whom he has invited in the console.
            let to_review: Vec<UserView> =
                call_verifier(&verifier_args.config()?, &LoginOperatorRequest::ToReview)?;
            if !to_review.is_empty() {
                eprintln!(
                    "A device that may be a thief's still works for {}. `dta user list` marks each with `to review`.",
                    pluralise(to_review.len(), "user")
                );
            }
            Ok(())
        }
        UserSubcommand::Keep { name, devices } => {
            call_for_user(LoginOperatorRequest::Keep { name, devices })
        }
        UserSubcommand::Events(args) => args.run(verifier_args),
    }
}

fn sessions(verifier_args: &VerifierArgs, request: &LoginOperatorRequest) -> Result {
    let owner: UserView = call_verifier(&verifier_args.config()?, request)?;
    let sessions = owner.sessions.unwrap_or_default();
    output::print(&sessions, |all| report::print_sessions(all))
}

/// Revokes the lines of lost devices, and says which other devices that has ended.
fn revoke_lost(
    verifier_args: &VerifierArgs,
    name: String,
    devices: Vec<String>,
    keep: Vec<String>,
) -> Result {
    let before: UserView = call_verifier(
        &verifier_args.config()?,
        &LoginOperatorRequest::Show(name.clone()),
    )?;
    // The verifier refuses a name that matches no device.
    let named = find_lost_devices(&before.user, &before.devices, &before.ending_with, &devices)
        .unwrap_or_default();

    // Naming a lost device is consent to end its line, or a script would leave a thief in. A person can still keep some.
    if is_interactive()
        && let Ok(kept) = find_devices(&before.user, &before.devices, &keep)
    {
        let lines = named.iter().filter_map(|lost| before.ending_with.get(lost));
        let ending: HashSet<_> = lines.flatten().collect();
        let others = Vec::from_iter(before.devices.iter().filter(|one| {
            ending.contains(&one.identity)
                && !named.contains(&one.identity)
                && !kept.contains(&one.identity)
        }));
        report::print_line_of_lost("This also revokes", &others);
        confirm(
            others.is_empty(),
            Question::RevokeSuspectDevices,
            "nothing was revoked; add --keep DEVICE for each device that its owner still has",
        )?;
    }

    let request = LoginOperatorRequest::Revoke {
        name,
        devices,
        lost: true,
        keep,
    };
    let after = verifier_args.call_and_print(&request, report::print_user)?;
    let ended = before
        .devices
        .iter()
        .filter(|one| !one.state.is_shown_to_owner());
    let expected: HashSet<_> = ended.map(|one| one.identity).chain(named).collect();
    let others = (after.devices.iter())
        .filter(|one| one.state == DeviceState::Revoked && !expected.contains(&one.identity));
    report::print_line_of_lost("Also revoked", &Vec::from_iter(others));
    Ok(())
}

fn set(
    verifier_args: &VerifierArgs,
    person: UserUpdate,
    join: Vec<String>,
    leave: Vec<String>,
    yes: bool,
) -> Result {
    if let Some(group) = join.iter().find(|group| leave.contains(group)) {
        let both = format!("{group:?} is given to both --add-group and --remove-group");
        return Err(Error::new(ExitKind::Usage, both));
    }

    let config = verifier_args.config()?;
    let before: UserView =
        call_verifier(&config, &LoginOperatorRequest::Show(person.name.clone()))?;
    let groups = person.groups.as_ref().unwrap_or(&join);

    let desk = config.help_desk.as_ref().map(|desk| desk.settings());
    let seen = match desk.and_then(|desk| desk.promotion(&before.user, groups)) {
        Some(group) => confirm_promotion(&before, group, yes)?,
        None => None,
    };
    let warnings = verifier_args.group_warnings(groups);

    // `Regroup` checks the user's stored groups again, which must not block a change of something else.
    let request = match join.is_empty() && leave.is_empty() && seen.is_none() {
        true => LoginOperatorRequest::Change(person),
        false => LoginOperatorRequest::Regroup {
            person,
            join,
            leave,
            seen,
        },
    };

    let after: UserView = call_verifier(&config, &request)?;
    // Confirming an address that the help desk gave changes only its source.
    let is_changed = before.user != after.user
        || before.address_source().is_some() != after.address_source().is_some();
    output::print_with_changed(&after, is_changed, report::print_user)?;
    report::print_changes(&before, &after);
    warnings.warn();
    Ok(())
}

/// Shows what came to the user through the help desk, and asks. Returns the version that it has shown.
fn confirm_promotion(owner: &UserView, group: &str, yes: bool) -> Result<Option<String>> {
    let name = &owner.user.name;
    let warnings = owner.through_help_desk();
    if !warnings.is_empty() {
        eprintln!(
            "warning: a member of the help desk may be able to sign in as {name}, and would gain the group {group}:"
        );
        warnings.iter().for_each(|warning| eprintln!("  {warning}"));

        confirm(
            yes,
            Question::PromoteUser,
            "revoke the suspicious devices with `dta user revoke`, give the right address with --email, and invite the user yourself",
        )?;
    }
    Ok(owner.version().map(str::to_owned))
}

fn invite(
    verifier_args: &VerifierArgs,
    how: &InviteArgs,
    request: impl FnOnce(InvitationDelivery) -> LoginOperatorRequest,
) -> Result {
    let mut delivery = how.delivery.delivery();
    delivery.by_mail &= !how.qr;
    ensure_all_delivered(
        &verifier_args.call_and_print(&request(delivery), |outcome| {
            report::print_invitations(outcome, how.qr)
        })?,
    )
}

fn ensure_all_delivered(outcome: &InvitationOutcome) -> Result {
    match outcome.invitations.iter().any(|one| one.mail_failed) {
        true => Err(failed(
            "`mail_command` or `sms_command` failed, so invitations were printed instead",
        )
        .remedy_is(
            "deliver the invitations yourself; the verifier's log shows why the command failed",
        )),
        false => Ok(()),
    }
}

fn import(verifier_args: &VerifierArgs, args: &UserImportArgs) -> Result {
    let mut list = read_list(args)?;
    report::print_columns(&list, args.dry_run);

    let request = LoginOperatorRequest::Import {
        people: std::mem::take(&mut list.people),
        delivery: args.how.delivery(),
        force: args.force,
        dry_run: args.dry_run,
        spared: args.keep_going.then(|| std::mem::take(&mut list.spared)),
        enables_nobody: list.has_ids_without_status,
    };
    let mut outcome: InvitationOutcome = call_verifier(&verifier_args.config()?, &request)?;
    outcome.changes.skipped.splice(..0, list.skipped.drain(..));

    let imported = ImportResultJson { outcome, list };
    output::print(&imported, |imported| {
        report::print_import(&imported.outcome)
    })?;
    if args.dry_run {
        eprintln!("That was a dry run: nothing was changed.");
    }

    match &imported.outcome.changes.skipped[..] {
        [] => ensure_all_delivered(&imported.outcome),
        all @ [first, ..] => Err(Error::new(
            ExitKind::Refused,
            format!("skipped {} of the entries; the first: {first}", all.len()),
        )
        .remedy_is("correct the skipped entries, and import again; until then, those users are left unchanged")),
    }
}

fn read_list(args: &UserImportArgs) -> Result<UserRoster> {
    let file = &args.file;
    let now = login_server::verifier::now();
    let bytes = files::read(file, MAX_IMPORT_FILE_LEN)?;

    let options = roster::RosterOptions {
        encoding: args.encoding,
        id_column: args.id_column.as_deref(),
        keep_going: args.keep_going,
        now,
    };
    roster::read(&bytes, options).map_err(|mistakes| {
        for mistake in mistakes {
            eprintln!("{}: {mistake}", file.display());
        }
        Error::new(ExitKind::Refused, "nothing was imported")
            .remedy_is("correct the list, then run this command again")
    })
}

fn parse_encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or(
        "expected a label of the WHATWG Encoding Standard, such as windows-1252, windows-1251, gbk or shift_jis",
    )
}

fn parse_phone_number(text: &str) -> Result<PhoneNumber, &'static str> {
    text.to_owned().try_into()
}
