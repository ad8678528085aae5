//! `dta login start`: from the D-TAs' answers to a running login with a console and its first administrator.

use std::path::PathBuf;

use base::error::{conflict, failed, usage};
use base::files::{self, Privacy};
use base::{Exit, Result};
use cli_support::consent::confirm;
use cli_support::console::{self, Needed, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::settings::expect_copy;
use cli_support::{Kind, Site};
use client::failure;
use login::settings::Origin;
use login::users::Person;
use login::{HOUR, Seconds};
use login_server::verifier::operator::{Delivery, Order, Outcome, Owner};
use login_server::verifier::{self, Config};
use server_support::backups::Stamp;

use super::answers::{self, Received, name_and_address};
use super::change::{Change, has_moved, majority, meaning};
use crate::backup::{self, recovery_key};
use crate::doctor::Level;
use crate::questions::{ListenArgs, LoginArgs, ask};
use crate::setup::console::{ADMINISTRATORS, Console, ConsoleArgs};
use crate::setup::login::{self as setup, Login};
use crate::steps::{self, heading};
use crate::which_login::WhichLogin;

const INVITATION_LIFE: Seconds = 72 * HOUR;
const ADMINISTRATOR: Needed = Needed {
    what: "the first administrator's name",
    instead: "pass --admin",
};

/// Take the D-TAs' answers, set up and start the login with its console, and invite the first administrator.
///
/// It asks for whatever the flags do not say. If it stops, run it again: it goes on where it was. Once the
/// first administrator is invited, it invites nobody else.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta login start east.answer west.answer\n  \
    dta login start east.answer west.answer --admin alice --self-signed --yes"
)]
pub struct StartArgs {
    /// The text of `dta customer accept` from each D-TA. Each may be a whole mail.
    #[arg(value_name = "ANSWER", required = true)]
    answers: Vec<PathBuf>,
    /// The user name of the first administrator.
    #[arg(long, value_name = "NAME")]
    admin: Option<String>,
    /// If an earlier run has invited that administrator, do not replace the invitation. For scripts that run twice.
    #[arg(long, requires = "admin")]
    keep_invitation: bool,
    /// Allow a login with one D-TA, whose operators can then impersonate every user.
    #[arg(long)]
    single_dta: bool,
    /// Make the D-TAs a group, in which so many are enough [default: with three or more, a terminal asks].
    #[arg(long, value_name = "NUMBER")]
    threshold: Option<u8>,
    /// Exit with 6 instead of waiting for the operators of that group. Run it again later.
    #[arg(long, requires = "threshold")]
    no_wait: bool,
    /// The key to which backups encrypt the login's secrets. It is made unless it exists [default: NAME.recovery-key].
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    /// Trust the answers without asking. With --threshold, also finish a split that is still open, which wipes the old keys.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    listener: ListenArgs,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    console: ConsoleArgs,
    #[command(flatten)]
    which: WhichLogin,
}

pub(super) fn start(args: &mut StartArgs) -> Result {
    args.listener.is_guided = true;
    let site = args.which.requested()?;
    let request = answers::request_of(&site)?;
    let answers = answers::read(&site, &args.answers)?;

    if answers.len() == 1 && !args.single_dta {
        return Err(
            usage("with only one D-TA, its operators could impersonate every user")
                .remedy_is("pass the answers of two or more, or accept that with --single-dta"),
        );
    }
    if (args.threshold).is_some_and(|threshold| !(2..=answers.len()).contains(&threshold.into())) {
        return Err(usage(
            "--threshold must be at least 2, and at most the number of answers",
        ));
    }

    // From `verifier.toml` on, the D-TAs are pinned. Setup writes the console's file last.
    let is_pinned = site.has("verifier");
    let admin = match is_pinned {
        true => args.admin.clone(),
        false => Some(ask_for_admin(args.admin.clone())?),
    };
    if is_pinned {
        describe_pinned(&site, &answers)?;
    }

    if is_pinned && site.has("console") {
        apply_flags(&site, args)?;
        let directory = site.directory();
        console::say(&format!(
            "This login is set up already, in {}.",
            directory.display()
        ));
    } else {
        let console = Console::of(&args.console, &request.issuer)?;
        if !is_pinned {
            console::before_a_question(!args.yes);
            heading(1, 4, "the D-TAs");
            answers.iter().for_each(Received::describe);
            confirm(
                args.yes,
                "Has each D-TA's operator read the same words to you, and are these all?",
                "the same command asks again; if the words differ, ask for that answer again",
            )?;
            write_customer(&site, &answers)?;
        }

        heading(2, 4, "this machine");
        let login = Login {
            issuer: &request.issuer,
            customer: &site.etc("customer.toml"),
            console: Some(&console),
        };
        setup::set_up(&site, &args.login, &args.listener, &login).map_err(answers::explained)?;
    }
    keep_recovery_key(&site, args)?;

    heading(3, 4, "the services");
    let units = [Kind::Login.target(&site.name), site.unit("console")];
    let roles = ["verifier", "portal", "console"];
    steps::start(&site, &[&units[0], &units[1]], &roles, || {
        steps::lets_people_in(&site)
    })?;

    if Stamp::Made.age(&site.folder(Kind::Login)).is_none() {
        backup::make(&site, Kind::Login)?;
    }
    steps::check(&site, &[Level::Warn, Level::Fail])?;

    let config = Config::read(&site.config("verifier"))?;
    form_group(&site, args)?;

    heading(4, 4, "the first administrator");
    let first = first_administrator(&config, admin.clone(), args.keep_invitation)?;
    if !is_json() {
        backup::say_what_to_keep(&site, Kind::Login);
        steps::say_what_is_open(&site);
    }
    announce(&site, &request.issuer, &first)?;

    match admin.filter(|_| matches!(first, First::Past)) {
        Some(name) => Err(conflict(
            "--admin cannot take effect any more: the login has its first administrator",
        )
        .remedy_is(format!(
            "run `dta user add {name} --group {ADMINISTRATORS}`"
        ))),
        None => Ok(()),
    }
}

/// Applies the flags to a login service that is already set up.
fn apply_flags(site: &Site, args: &StartArgs) -> Result {
    args.login.expect_in_force(site)?;
    let is_in_use = Stamp::Made.age(&site.folder(Kind::Login)).is_some();
    args.listener.apply(site, "portal", is_in_use)?;

    // Behind a reverse proxy, only the console needs the CA.
    if site.setting("portal", "tls_cert").is_empty() {
        let copy = site
            .setting("console", "ca_file")
            .pop()
            .unwrap_or("ca_file".to_owned());
        expect_copy(
            "--ca-file",
            args.listener.certificate.ca_file.as_deref(),
            &site.etc(&copy),
        )?;
    }
    args.console.apply(site)
}

fn keep_recovery_key(site: &Site, args: &StartArgs) -> Result {
    let usual = PathBuf::from(format!("{}.recovery-key", site.name));
    match &args.recovery_key {
        given if !recovery_key::is_adopted(site) => {
            recovery_key::adopt(site, given.as_ref().unwrap_or(&usual))
        }
        Some(file) if !recovery_key::is_in_use(site, file)? => Err(conflict(
            "--recovery-key cannot take effect any more: the login has another",
        )
        .remedy_is(format!(
            "leave the flag out, or replace the key with `{}`",
            recovery_key::command(site)
        ))),
        _ => Ok(()),
    }
}

/// Offers a group if there are three D-TAs or more, or goes on with one that an earlier run has begun.
fn form_group(site: &Site, args: &StartArgs) -> Result {
    let change = Change::new(site, args.no_wait)?;
    let pinned = change.pinned()?;
    let parties = pinned.dtas.len();
    let in_force = pinned.together.group().map(|it| it.threshold());

    let threshold = match (args.threshold, in_force) {
        (Some(given), Some(in_force)) if given != in_force => {
            return Err(conflict(format!(
                "--threshold cannot take effect any more: the group needs {in_force}"
            ))
            .remedy_is(format!("run `dta login change --threshold {given}`")));
        }
        (_, Some(_)) if change.is_finished() => return Ok(()),
        (Some(_), Some(_)) => {
            change.put_in_force()?;
            Change::confirm_finish(args.yes)?;
            return change.finish();
        }
        // Another command may have made this split, and nobody has asked this one to wipe a key.
        (None, Some(_)) => {
            print_wrapped(
                "note: ",
                "this machine has no record that the last split is finished. To finish it, run `dta login change`.",
            );
            return Ok(());
        }
        (Some(given), None) => given,
        (None, None) if parties < 3 => return Ok(()),
        (None, None) => {
            let threshold = majority(parties);
            let what = format!(
                "\nThe login now needs all {parties} D-TAs. They can form a group instead, if their operators and holders are at hand."
            );
            console::before_a_question(!args.yes);
            print_wrapped("", &format!("{what} {}", meaning(threshold)));
            if args.yes || !console::can_ask() || !console::ask_yes("Form that group now?")? {
                print_wrapped(
                    "",
                    &format!("For that, run `dta login change --threshold {threshold}`."),
                );
                return Ok(());
            }
            threshold
        }
    };

    change.split(&[], &[], threshold)?;
    change.put_in_force()?;
    change.finish()
}

fn ask_for_admin(given: Option<String>) -> Result<String> {
    let prompt = "user name of the first administrator: ";
    ask(given, prompt, ADMINISTRATOR, |text| {
        Some(text.to_owned())
            .filter(|it| !it.is_empty())
            .ok_or("type a name".to_owned())
    })
}

/// Writes `customer.toml` and its certificates as setup would copy them. Until setup has begun, other answers may replace
/// them.
fn write_customer(site: &Site, answers: &[Received]) -> Result {
    let mut tables = Vec::new();
    let mut names = Vec::new();
    for (at, Received { answer, .. }) in answers.iter().enumerate() {
        let mut table = answer.table_among(&names)?;
        names.extend(table["name"].as_str().map(str::to_owned));
        if let Some(ca) = &answer.ca {
            let file = setup::ca_file(at + 1);
            files::replace(&site.etc(&file), ca.as_bytes(), Privacy::Public)?;
            table.insert("ca_file".into(), file.into());
        }
        tables.push(table);
    }

    let file = toml::Table::from_iter([
        ("key_file".to_owned(), "customer.key".into()),
        ("dta".to_owned(), tables.into()),
    ]);
    let path = site.etc("customer.toml");
    Ok(files::replace(
        &path,
        file.to_string().as_bytes(),
        Privacy::Public,
    )?)
}

/// Shows the D-TAs that an earlier run has pinned. This run keeps them, so it asks nothing about the D-TAs' answers.
fn describe_pinned(site: &Site, answers: &[Received]) -> Result {
    let path = Config::read(&site.config("verifier"))?.customer;
    let pinned = client::Config::load(&path).map_err(failure::config)?;

    for one in answers {
        let how = match one.member_of(&pinned) {
            None => "without that",
            Some(_) if has_moved(&path, one)? => "with another answer of the",
            Some(_) => continue,
        };
        let what = format!(
            "this login was set up {how} D-TA {}; nothing was changed",
            one.dta.name
        );
        return Err(
            conflict(what).remedy_is(format!("run `dta login change {}`", one.file.display()))
        );
    }

    let heading = format!(
        "This login already has its D-TAs, and keeps them. {} lists them:",
        path.display()
    );
    print_wrapped("", &heading);
    for dta in &pinned.dtas {
        print_wrapped("  ", &name_and_address(dta));
    }
    Ok(())
}

/// What a run has done about the first administrator.
enum First {
    Invited {
        name: String,
        url: String,
    },
    /// This administrator keeps the invitation of an earlier run.
    Waiting(String),
    /// This administrator has logged in already.
    Enrolled(String),
    /// The login is past its first invitation, and the run has invited nobody.
    Past,
}

/// Invites the first administrator, or replaces that invitation while nobody has used it. `name` is the one that the
/// operator has given so far.
fn first_administrator(
    config: &Config,
    name: Option<String>,
    keep_invitation: bool,
) -> Result<First> {
    let users: Vec<Owner> = verifier::ask(config, &Order::List)?;
    let is_admin = |one: &Owner| one.user.is_in(ADMINISTRATORS);
    let has_logged_in = |one: &Owner| one.devices.iter().any(|it| it.last_login.is_some());
    let is_in_use = users.iter().any(has_logged_in);
    let is_first_run = !is_in_use && !users.iter().any(is_admin);
    if name.is_none() && !is_first_run {
        return Ok(First::Past);
    }

    let name = ask_for_admin(name)?;
    let known = match verifier::ask::<Owner>(config, &Order::Show(name.clone())) {
        Err(error) if error.exit() == Exit::Refused => None,
        shown => Some(shown?),
    };

    let delivery = Delivery {
        life: INVITATION_LIFE,
        by_mail: false,
    };
    let order = match known {
        None if is_first_run => {
            let person = Person {
                name: name.clone(),
                groups: Some(vec![ADMINISTRATORS.to_owned()]),
                ..Person::default()
            };
            Order::Add(person, delivery)
        }
        Some(user) if !is_admin(&user) => {
            return Err(
                conflict(format!("{name} is a user already, and no administrator")).remedy_is(
                    format!("run `dta user set NAME --add-group {ADMINISTRATORS}`"),
                ),
            );
        }
        Some(admin) if has_logged_in(&admin) => return Ok(First::Enrolled(name)),
        Some(_) if keep_invitation => return Ok(First::Waiting(name)),
        Some(_) if !users.iter().any(|one| is_admin(one) && has_logged_in(one)) => {
            console::say(&format!(
                "Any earlier invitation of {name} no longer works."
            ));
            Order::Invite(name.clone(), delivery)
        }
        _ => return Ok(First::Past),
    };

    let outcome: Outcome = verifier::ask(config, &order)?;
    for warning in &outcome.changes.warnings {
        console::print_complaint("warning: ", warning);
    }

    let url = outcome.invitations.into_iter().find_map(|one| one.url);
    let url = url.ok_or_else(|| failed("the verifier has made no invitation"))?;
    let url = url.0.to_string();
    Ok(First::Invited { name, url })
}

fn announce(site: &Site, issuer: &Origin, first: &First) -> Result {
    let address = login_console::Config::read(&site.config("console"))?.url;
    let issuer = issuer.as_str();
    let url = address.as_str();
    if is_json() {
        let invitation = match first {
            First::Invited { url, .. } => Some(url),
            First::Waiting(_) | First::Enrolled(_) | First::Past => None,
        };
        return print_json(
            &serde_json::json!({ "issuer": issuer, "console": url, "invitation": invitation }),
        );
    }

    console::say(&format!(
        "\nThe login is at {issuer}, and its console at {url}."
    ));
    if let Some(port) = address.url().port().filter(|_| !address.is_https()) {
        let forward = format!("ssh -L {port}:localhost:{port} THIS-MACHINE");
        console::say(&format!(
            "From another machine, reach the console with: {forward}"
        ));
    }

    if site.etc("ca.pem").exists() {
        let ca = site.etc("ca.pem");
        print_wrapped(
            "",
            &format!("Browsers and applications must trust {}.", ca.display()),
        );
    }

    match first {
        First::Invited { name, url } => {
            console::say(&format!(
                "\nGive this invitation only to {name}, who opens it within three days and chooses a PIN:\n\n  {url}"
            ));
            return Ok(());
        }
        First::Waiting(name) => console::say(&format!(
            "{name} keeps the earlier invitation, unless it has expired."
        )),
        First::Enrolled(name) => console::say(&format!("{name} has enrolled already.")),
        First::Past => {}
    }

    console::say(&format!(
        "\nThe login is set up, so this command has invited nobody. To invite somebody:\n\n  \
         dta user add NAME                 a new user\n  \
         dta user add NAME --group {ADMINISTRATORS}  a new administrator\n  \
         dta user invite NAME              a user who exists"
    ));
    Ok(())
}
