//! `dta login start`: from the D-TAs' answers to a running login with a console and its first administrator.

use std::path::PathBuf;

use base::error::{conflict, failed, refused, usage};
use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use ceremony::terminal::screens::{print_hash, print_wrapped};
use ceremony::terminal::{Needed, console, print_json};
use client::config::DtaPins;
use login::settings::Origin;
use login::users::Person;
use login::{HOUR, Seconds};
use login_server::verifier::Config;
use login_server::verifier::operator::{Delivery, Order, Outcome, Owner};

use super::TRIAL;
use super::request::REQUEST_FILE;
use super::steps::{self, Dta, heading};
use crate::install::questions::{ListenArgs, LoginArgs, PlaceArgs, ask, name};
use crate::install::setup::console::{ADMINISTRATORS, Console, ConsoleArgs};
use crate::install::setup::login::{self as setup, Login};
use crate::install::site::{LOGIN_USERS, Site};
use crate::login_cli;
use crate::registration::{Answer, Request};
use crate::request::failure;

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
pub(crate) struct StartArgs {
    /// The text of `dta customer accept` from each D-TA. Each may be a whole mail.
    #[arg(value_name = "ANSWER", required = true)]
    answers: Vec<PathBuf>,
    /// The user name of the first administrator.
    #[arg(long, value_name = "NAME")]
    admin: Option<String>,
    /// Allow a login with one D-TA, whose operators can then impersonate every user.
    #[arg(long)]
    single_dta: bool,
    /// Trust the answers without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    listener: ListenArgs,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    console: ConsoleArgs,
    /// The login's name on this machine.
    #[arg(long, default_value = "login", value_parser = name)]
    name: String,
    #[command(flatten)]
    place: PlaceArgs,
}

pub(super) fn start(args: &mut StartArgs) -> Result {
    args.listener.is_guided = true;
    let site = args.place.site(&args.name, &LOGIN_USERS)?;
    if !site.etc(REQUEST_FILE).exists() {
        return Err(usage(format!(
            "{} holds no request",
            site.place("etc/dta").display()
        ))
        .remedy_is("run this command on the machine where you ran `dta login request`"));
    }
    let request = steps::read(&site.etc(REQUEST_FILE), Request::from_armour)?;
    let answers = read_answers(args, &request)?;
    // From `verifier.toml` on, the D-TAs are pinned. Setup writes the console's file last.
    let is_pinned = site.etc("verifier.toml").exists();
    let admin = match is_pinned {
        true => args.admin.clone(),
        false => Some(ask_for_admin(args.admin.clone())?),
    };
    if is_pinned {
        describe_pinned(&site, &answers)?;
    }
    if is_pinned && site.etc("console.toml").exists() {
        print_wrapped(
            "",
            &format!(
                "This login is set up already, so flags change none of its settings. They are in {}.",
                site.place("etc/dta").display()
            ),
        );
    } else {
        let console = Console::of(&args.console, &request.issuer)?;
        if !is_pinned {
            heading(1, 4, "the D-TAs");
            describe(&answers);
            steps::confirm(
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
        setup::set_up(&site, &args.login, &args.listener, &login).map_err(about_the_answers)?;
    }

    heading(3, 4, "the services");
    let config = site.etc("verifier.toml");
    let units = ["dta-login@NAME.target", "dta-console@NAME.service"];
    let [login, console] = units.map(|unit| unit.replace("NAME", &site.name));
    let status = || {
        Dta::new("user status")?
            .with("--config", [&config])
            .quietly()
    };
    let is_ready = || status().is_ok_and(|(is_ready, _)| is_ready);
    steps::start(
        &site,
        &[&login, &console],
        &["verifier", "portal", "console"],
        is_ready,
    )?;
    steps::check(&site, &["warn", "fail"])?;
    heading(4, 4, "the first administrator");
    let first = first_administrator(&Config::read(&config)?, admin)?;
    announce(&site, &request.issuer, &first)
}

fn ask_for_admin(given: Option<String>) -> Result<String> {
    let prompt = "user name of the first administrator: ";
    ask(given, prompt, ADMINISTRATOR, |text| {
        Some(text.to_owned())
            .filter(|it| !it.is_empty())
            .ok_or("type a name".to_owned())
    })
}

/// The usual remedy is to edit `customer.toml`, which the next run would write anew.
fn about_the_answers(error: Error) -> Error {
    if !error
        .remedy()
        .is_some_and(|remedy| remedy.contains("customer.toml"))
    {
        return error;
    }
    error.remedy_is(
        "check that this machine reaches that D-TA at the address above, and run the same command again. If its certificate is from a \
         private CA, ask its operator for a new answer, by `dta customer accept FILE --ca-file CA`",
    )
}

fn read_answers(args: &StartArgs, request: &Request) -> Result<Vec<(Answer, DtaPins)>> {
    let mut answers: Vec<(Answer, DtaPins)> = Vec::new();
    for file in &args.answers {
        let (answer, shown) = (steps::read(file, Answer::from_armour)?, file.display());
        let dta = answer.dta()?;
        if answer.request != request.hash() {
            return Err(refused(format!("{shown} answers another request"))
                .remedy_is("send that operator this login's request, which `dta login request` prints again"));
        }
        if answers
            .iter()
            .any(|(_, one)| one.authority == dta.authority)
        {
            return Err(refused(format!(
                "{shown} is a second answer of the D-TA {}",
                dta.name
            ))
            .remedy_is("pass one answer from each D-TA"));
        }
        answers.push((answer, dta));
    }
    if answers.len() == 1 && !args.single_dta {
        return Err(
            usage("with only one D-TA, its operators could impersonate every user")
                .remedy_is("pass the answers of two or more, or accept that with --single-dta"),
        );
    }
    Ok(answers)
}

fn describe(answers: &[(Answer, DtaPins)]) {
    for (answer, dta) in answers {
        print_wrapped("", &name_and_address(dta));
        if answer.trial {
            print_wrapped("TRIAL: ", TRIAL);
        }
        print_hash("sha256", &answer.hash().0);
    }
}

/// Writes `customer.toml` and its certificates as setup would copy them. Until setup has begun, other answers may replace
/// them.
fn write_customer(site: &Site, answers: &[(Answer, DtaPins)]) -> Result {
    let mut tables = Vec::new();
    for (at, (answer, dta)) in answers.iter().enumerate() {
        let mut table = answer.table()?;
        // Operators choose their names without asking each other.
        if answers[..at].iter().any(|(_, one)| one.name == dta.name) {
            table.insert("name".into(), format!("{}-{}", dta.name, at + 1).into());
        }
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
fn describe_pinned(site: &Site, answers: &[(Answer, DtaPins)]) -> Result {
    let path = site.etc("customer.toml");
    let pinned = client::Config::load(&path).map_err(failure::config)?;
    let is_pinned = |dta: &DtaPins| pinned.dtas.iter().any(|one| one.authority == dta.authority);
    if let Some((_, dta)) = answers.iter().find(|(_, dta)| !is_pinned(dta)) {
        return Err(conflict(format!(
            "this login was set up without that D-TA {}; nothing was changed",
            dta.name
        ))
        .remedy_is("add a D-TA with `dta request split` (docs/availability.md)"));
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

fn name_and_address(dta: &DtaPins) -> String {
    format!("{} at https://{}", dta.name, dta.endpoint.public_authority)
}

/// What a run has done about the first administrator.
enum First {
    Invited {
        name: String,
        url: String,
    },
    /// This administrator has logged in already.
    Enrolled(String),
    /// The login is past its first invitation, and the run has invited nobody.
    Past,
}

/// Invites the first administrator, or replaces that invitation while nobody has used it. `name` is the one that the
/// operator has given so far.
fn first_administrator(config: &Config, name: Option<String>) -> Result<First> {
    let users: Vec<Owner> = login_cli::ask(config, &Order::List)?;
    let is_admin = |one: &Owner| one.user.is_in(ADMINISTRATORS);
    let has_logged_in = |one: &Owner| one.devices.iter().any(|it| it.last_login.is_some());
    let is_in_use = users.iter().any(has_logged_in);
    let is_first_run = !is_in_use && !users.iter().any(is_admin);
    if name.is_none() && !is_first_run {
        return Ok(First::Past);
    }
    let name = ask_for_admin(name)?;
    let known = match login_cli::ask::<Owner>(config, &Order::Show(name.clone())) {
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
        Some(_) if !users.iter().any(|one| is_admin(one) && has_logged_in(one)) => {
            console::say(&format!(
                "Any earlier invitation of {name} no longer works."
            ));
            Order::Invite(name.clone(), delivery)
        }
        _ => return Ok(First::Past),
    };
    let outcome: Outcome = login_cli::ask(config, &order)?;
    let url = outcome.invitations.into_iter().find_map(|one| one.url);
    let url = url.ok_or_else(|| failed("the verifier has made no invitation"))?;
    let url = url.0.to_string();
    Ok(First::Invited { name, url })
}

fn announce(site: &Site, issuer: &Origin, first: &First) -> Result {
    let address = login_console::Config::read(&site.etc("console.toml"))?.url;
    let (issuer, url) = (issuer.as_str(), address.as_str());
    if site.is_quiet {
        let invitation = match first {
            First::Invited { url, .. } => Some(url),
            First::Enrolled(_) | First::Past => None,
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
