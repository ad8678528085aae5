//! `dta user`: the commands that manage the login service's users, devices and sessions.

use std::path::PathBuf;

use base::error::{failed, refused};
use base::files;
use base::{Error, Exit, Result};
use clap::Subcommand as _;
use cli_support::consent::is_watched;
use cli_support::console::{self};
use cli_support::output;
use login::mail::PhoneNumber;
use login::roster::Roster;
use login::users::Person;
use login::{HOUR, Seconds, roster};
use login_server::verifier::operator::{Delivery, Order, Outcome, Owner, UNKNOWN_ORDER};

use crate::commands::login::Upkeep;
use crate::commands::login::report;
use crate::commands::login::verifier_client::{Common, ask};

/// A directory's export has many columns that are not read.
const LONGEST_LIST: u64 = 128 << 20;

/// Invite users to the login service, and revoke their devices.
#[derive(Debug, clap::Args)]
#[command(mut_subcommands = hide_upkeep)]
pub(crate) struct UserCommand {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

/// Scripts still call the maintenance commands under `dta user`. The help shows them under `dta login`.
fn hide_upkeep(command: clap::Command) -> clap::Command {
    let is_hidden = command.is_hide_set() || Upkeep::has_subcommand(command.get_name());
    command.hide(is_hidden)
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Add a user, and invite their first device.
    #[command(after_help = "Example: dta user add alice --email alice@example.com --group staff")]
    Add {
        #[command(flatten)]
        person: PersonArgs,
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
        /// Send it as a text message to this number, such as +491701234567.
        #[arg(long, value_name = "NUMBER", value_parser = number, conflicts_with_all = ["qr", "no_mail"])]
        sms: Option<PhoneNumber>,
    },
    /// Import a list of users: invite new users, and disable those who are not listed.
    ///
    /// A line at the top names the columns: name, email, groups, language. The exports of common directories work as they are. Invitations that are not mailed are printed as CSV.
    #[command(after_help = "Example: dta user import users.csv --keep-going > invitations.csv")]
    Import(ImportArgs),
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
        /// End all of this user's sessions and tokens. Their devices stay.
        #[arg(long, conflicts_with = "session")]
        all: bool,
    },
    /// Change a user's mail address, groups, language or real name. An empty value clears the field.
    ///
    /// --group replaces all of the user's groups. --add-group and --remove-group leave the others as they are.
    ///
    /// Before the user joins a group that the help desk cannot reach, the command shows the devices and the address that came through the help desk, and asks at a terminal. --email also confirms an address that somebody gave at the console.
    #[command(after_help = "Example: dta user set alice --add-group admins")]
    Set {
        #[command(flatten)]
        person: PersonArgs,
        /// Put the user into this group too; repeat for several.
        #[arg(long, value_name = "GROUP", conflicts_with = "groups")]
        add_group: Vec<String>,
        /// Take the user out of this group; repeat for several.
        #[arg(long, value_name = "GROUP", conflicts_with = "groups")]
        remove_group: Vec<String>,
        /// Do not ask about what came through the help desk.
        #[arg(long)]
        yes: bool,
    },
    /// Give a user another name. Their `sub` and their devices stay.
    #[command(after_help = "Example: dta user rename alice alice.smith")]
    Rename {
        /// The user's name.
        name: String,
        /// The new name.
        to: String,
    },
    /// Remove a user and their devices for good, and end their sessions. Whoever gets the name next has another `sub`.
    #[command(after_help = "Example: dta user remove alice")]
    Remove {
        /// The user's name.
        name: String,
    },
    /// Block a user from logging in, and end their sessions.
    #[command(after_help = "Example: dta user disable alice")]
    Disable {
        /// The user's name.
        name: String,
    },
    /// Let a disabled user in again, with the same devices, and forget their wrong PINs without a proof.
    #[command(after_help = "Example: dta user enable alice")]
    Enable {
        /// The user's name.
        name: String,
    },
    /// Revoke lost devices permanently, here and at every D-TA.
    #[command(after_help = "Example: dta user revoke alice 3fa9c2d1")]
    Revoke {
        /// The user's name.
        name: String,
        /// The devices' ids or names, as shown by `dta user show`.
        #[arg(required_unless_present = "all")]
        devices: Vec<String>,
        /// Revoke all of this user's devices, and end their invitations.
        #[arg(long, conflicts_with = "devices")]
        all: bool,
        /// The devices are not lost: remove them here, without using up revocations at the D-TAs.
        #[arg(long)]
        replaced: bool,
    },
    /// Show the latest logins, wrong PINs and changes.
    #[command(after_help = "Example: dta user events alice")]
    Events {
        /// Show only this user's events.
        name: Option<String>,
        /// How many events to show.
        #[arg(long, default_value_t = 100)]
        last: u32,
    },
    /// Show whether users can log in, and how long they still could without the D-TAs.
    #[command(hide = true, after_help = "Example: dta user status")]
    Status,
    /// Write a copy of the database, as an SQLite file, while the verifier runs.
    #[command(
        hide = true,
        after_help = "Example: dta user backup --out login-backup.db"
    )]
    Backup {
        /// The file to create.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Put a backup in the place of login.db, or into an empty PostgreSQL database, while the verifier is stopped.
    ///
    /// Ends all invitations and sessions. Logins go on once every D-TA has given its list of revocations, or enough parties of a group.
    #[command(hide = true, after_help = "Example: dta user restore login-backup.db")]
    Restore {
        /// The backup.
        file: PathBuf,
        /// Do not check the MACs of its rows, because every key of its time is lost. You vouch for the file.
        #[arg(long)]
        unverified: bool,
    },
    #[command(flatten)]
    Upkeep(Upkeep),
}

#[derive(Debug, clap::Args)]
struct PersonArgs {
    /// The name that applications see.
    name: String,
    /// A mail address that you vouch for: applications see it as verified.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// A group; repeat for several.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Option<Vec<String>>,
    /// The language for mails: en, de, or one of `[words]`.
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
    /// The stable id by which an import knows this person.
    #[arg(long = "id", value_name = "ID")]
    stable_id: Option<String>,
}

#[derive(Debug, clap::Args)]
struct ImportArgs {
    /// The list, as CSV, JSON, SCIM or LDIF.
    file: PathBuf,
    #[command(flatten)]
    how: DeliveryArgs,
    /// The column with ids that stay when a name changes [default: a directory's own, such as objectId].
    #[arg(long, value_name = "TITLE")]
    id_column: Option<String>,
    /// Skip an entry with a mistake, leave its user as they are, and import the rest. The exit code is then 4.
    #[arg(long)]
    keep_going: bool,
    /// Report the next import as overdue unless it comes within this time. 0 says that none will come.
    #[arg(long, value_name = "HOURS")]
    next_within: Option<u16>,
    /// Continue even if most users would be disabled, or the console would lose its last administrator.
    #[arg(long)]
    force: bool,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
struct DeliveryArgs {
    /// How many hours an invitation is valid.
    #[arg(long, default_value_t = 72, value_parser = clap::value_parser!(i64).range(1..=720))]
    hours: i64,
    /// Print the invitation URL instead of mailing it.
    #[arg(long)]
    no_mail: bool,
}

#[derive(Debug, clap::Args)]
struct InviteArgs {
    #[command(flatten)]
    delivery: DeliveryArgs,
    /// Print the invitation URL and its QR code instead of mailing it.
    #[arg(long)]
    qr: bool,
}

#[derive(serde::Serialize)]
struct Imported {
    #[serde(flatten)]
    outcome: Outcome,
    #[serde(flatten)]
    list: Roster,
}

impl From<PersonArgs> for Person {
    fn from(args: PersonArgs) -> Self {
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

impl DeliveryArgs {
    fn delivery(&self) -> Delivery {
        Delivery {
            life: self.hours * HOUR,
            by_mail: !self.no_mail,
        }
    }
}

pub(crate) fn run_user(UserCommand { common, command }: UserCommand) -> Result {
    let may_shut_out = matches!(
        command,
        Command::Import { .. }
            | Command::Set { .. }
            | Command::Remove { .. }
            | Command::Disable { .. }
            | Command::Revoke { .. }
    );

    let done = carry_out(&common, command);
    // An import that skips an entry fails, and has changed the other users.
    if may_shut_out {
        common.check_administrators();
    }
    done
}

fn carry_out(common: &Common, command: Command) -> Result {
    let about_one = |order| common.order(&order, report::owner).map(drop);
    match command {
        Command::Add { person, how } => {
            let person = Person::from(person);
            let doubts = common.doubts(person.groups.as_deref().unwrap_or_default());
            invite(common, &how, |delivery| Order::Add(person, delivery)).map(|()| doubts.warn())
        }
        Command::Invite { name, how, sms } => invite(common, &how, |delivery| match sms {
            Some(number) => Order::InviteBySms {
                name,
                life: delivery.life,
                number,
            },
            None => Order::Invite(name, delivery),
        }),
        Command::Import(args) if args.dry_run => import(common, &args),
        Command::Import(args) => {
            let done = import(common, &args);
            let ended = Order::ImportEnded {
                failure: done.as_ref().err().map(ToString::to_string),
                next_within: args.next_within.map(|hours| Seconds::from(hours) * HOUR),
            };
            let told = common
                .config()
                .and_then(|config| ask::<()>(&config, &ended));
            // A verifier of an earlier release keeps no such record, which matters only to whoever relies on it.
            done.and(told.or_else(|error| args.next_within.map_or(Ok(()), |_| Err(error))))
        }
        Command::List => common
            .order(&Order::List, |all: &Vec<_>| report::list(all))
            .map(drop),
        Command::Show { name } => about_one(Order::Show(name)),
        Command::Sessions { name } => sessions(common, &Order::Show(name)),
        Command::SignOut {
            name,
            session,
            all: _,
        } => match session {
            Some(id) => sessions(common, &Order::EndSession { name, id }),
            None => sessions(common, &Order::EndAllSessions(name)),
        },
        Command::Set {
            person,
            add_group,
            remove_group,
            yes,
        } => set(common, person.into(), add_group, remove_group, yes),
        Command::Rename { name, to } => about_one(Order::Rename { name, to }),
        Command::Remove { name } => common
            .order(&Order::Remove(name), report::removed)
            .map(drop),
        Command::Disable { name } => about_one(Order::Disable(name)),
        Command::Enable { name } => about_one(Order::Enable(name)),
        Command::Revoke {
            name,
            devices,
            replaced,
            all: _,
        } => about_one(Order::Revoke {
            name,
            devices,
            lost: !replaced,
        }),
        Command::Events { name, last } => common
            .order(
                &Order::Events {
                    name,
                    most: last,
                    filter: None,
                },
                |all: &Vec<_>| report::events(all),
            )
            .map(drop),
        Command::Status => super::login::status(common),
        Command::Backup { out } => super::login::back_up(common, &out),
        Command::Restore { file, unverified } => {
            install::restore_database(&common.path()?, &file, unverified)
        }
        Command::Upkeep(command) => command.run(common),
    }
}

fn sessions(common: &Common, order: &Order) -> Result {
    let owner: Owner = ask(&common.config()?, order)?;
    let sessions = owner.sessions.ok_or_else(|| failed(UNKNOWN_ORDER))?;
    output::print(&sessions, |all| report::sessions(all))
}

fn set(
    common: &Common,
    person: Person,
    join: Vec<String>,
    leave: Vec<String>,
    yes: bool,
) -> Result {
    if let Some(group) = join.iter().find(|group| leave.contains(group)) {
        let both = format!("{group:?} is given to both --add-group and --remove-group");
        return Err(Error::new(Exit::Usage, both));
    }

    let config = common.config()?;
    let before: Owner = ask(&config, &Order::Show(person.name.clone()))?;
    let groups = person.groups.as_ref().unwrap_or(&join);

    let desk = config.help_desk.as_ref().map(|desk| desk.settings());
    let seen = match desk.and_then(|desk| desk.promotion(&before.user, groups)) {
        Some(group) => agree_to_promotion(&before, group, yes)?,
        None => None,
    };
    let doubts = common.doubts(groups);

    // A verifier of an earlier release knows only the first of these two requests.
    let order = match join.is_empty() && leave.is_empty() && seen.is_none() {
        true => Order::Change(person),
        false => Order::Regroup {
            person,
            join,
            leave,
            seen,
        },
    };

    let after = common.order(&order, report::owner)?;
    report::changes(&before, &after);
    doubts.warn();
    Ok(())
}

/// Shows what came to the user through the help desk, and asks at a terminal. Returns the version that it has shown.
fn agree_to_promotion(owner: &Owner, group: &str, yes: bool) -> Result<Option<String>> {
    let name = &owner.user.name;
    let doubts = owner.through_help_desk();
    if !doubts.is_empty() {
        eprintln!(
            "warning: a member of the help desk may be able to sign in as {name}, and would gain the group {group}:"
        );
        doubts.iter().for_each(|doubt| eprintln!("  {doubt}"));

        let question = format!("Does all of that belong to {name}, who shall join {group}?");
        if !yes && is_watched() && !console::ask_yes(&question)? {
            return Err(refused("nothing was changed").remedy_is(
                "revoke the doubtful devices with `dta user revoke`, give the right address with --email, and invite the user yourself",
            ));
        }
    }
    Ok(owner.version().map(str::to_owned))
}

fn invite(common: &Common, how: &InviteArgs, order: impl FnOnce(Delivery) -> Order) -> Result {
    let mut delivery = how.delivery.delivery();
    delivery.by_mail &= !how.qr;
    all_mailed(&common.order(&order(delivery), |outcome| {
        report::invitation(outcome, how.qr)
    })?)
}

fn all_mailed(outcome: &Outcome) -> Result {
    match outcome.invitations.iter().any(|one| one.mail_failed) {
        true => Err(failed(
            "`mail_command` or `sms_command` failed, so invitations were printed instead",
        )
        .remedy_is("hand them out yourself; the verifier's log shows why the command failed")),
        false => Ok(()),
    }
}

fn import(common: &Common, args: &ImportArgs) -> Result {
    let mut list = read_list(args)?;
    report::columns(&list, args.dry_run);

    let order = Order::Import {
        people: std::mem::take(&mut list.people),
        delivery: args.how.delivery(),
        force: args.force,
        dry_run: args.dry_run,
        spared: args.keep_going.then(|| std::mem::take(&mut list.spared)),
    };
    let mut outcome: Outcome = ask(&common.config()?, &order)?;
    outcome.changes.skipped.splice(..0, list.skipped.drain(..));

    let imported = Imported { outcome, list };
    output::print(&imported, |imported| report::import(&imported.outcome))?;
    if args.dry_run {
        eprintln!("That was a dry run: nothing was changed.");
    }

    match &imported.outcome.changes.skipped[..] {
        [] => all_mailed(&imported.outcome),
        all @ [first, ..] => Err(Error::new(
            Exit::Refused,
            format!("skipped {} of the entries; the first: {first}", all.len()),
        )
        .remedy_is("correct them, and import again; until then their users stay as they were")),
    }
}

fn read_list(args: &ImportArgs) -> Result<Roster> {
    let file = &args.file;
    let now = login_server::verifier::now();
    let bytes = files::read(file, LONGEST_LIST)?;
    files::decode(file, &bytes)?;

    let options = roster::Options {
        id_column: args.id_column.as_deref(),
        keep_going: args.keep_going,
        now,
    };
    roster::read(&bytes, options).map_err(|mistakes| {
        for mistake in mistakes {
            eprintln!("{}: {mistake}", file.display());
        }
        Error::new(Exit::Refused, "nothing was imported")
            .remedy_is("correct the list, then run this command again")
    })
}

fn number(text: &str) -> Result<PhoneNumber, &'static str> {
    text.to_owned().try_into()
}
