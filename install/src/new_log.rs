//! `dta request accept-log` and `dta login accept-log`: a person accepts that a D-TA's audit log has begun anew.

use std::path::PathBuf;

use base::Result;
use base::error::{causes, refused};
use base::words::{agreeing, counted};
use cli_support::VERIFIER;
use cli_support::consent::confirm;
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use client::{Client, Config, LogReview, failure};
use login::mail::moment;
use login_server::verifier::operator::Order;
use login_server::verifier::{self, Status, database};
use server_support::owner::GiveBack;
use server_support::process::wait;
use wire::api::LogCause;

use crate::which_login::WhichLogin;

/// Accept that a D-TA has begun a new audit log, after its restore or recovery.
///
/// It shows what the D-TA says, and asks. What you had seen of the old log stays in `seen_dir`, under a dated name.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta request accept-log --config customer.toml --dta east")]
pub struct CustomerLogArgs {
    /// The customer's configuration [default: customer.toml, or else $DTA_CUSTOMER_CONFIG].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The directory of a program that keeps what it has seen elsewhere than the configuration says.
    #[arg(long, value_name = "DIR")]
    seen_dir: Option<PathBuf>,
    #[command(flatten)]
    decision: Decision,
}

/// Accept that a D-TA has begun a new audit log, after its restore or recovery.
///
/// It shows what the D-TA says, and asks. All verifiers of the login follow within a minute, and the D-TA gets the
/// login's revocations again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta login accept-log --dta east")]
pub struct LoginLogArgs {
    #[command(flatten)]
    decision: Decision,
    #[command(flatten)]
    which: WhichLogin,
}

#[derive(Debug, clap::Args)]
struct Decision {
    /// The D-TA [default: each one that has a new log].
    #[arg(long, value_name = "NAME")]
    dta: Option<String>,
    /// Accept it although the D-TA gives no reason. One of 0.4.0 gives none, nor does one whose new log is over a month old.
    #[arg(long, requires = "dta")]
    without_reason: bool,
    /// Accept it without asking.
    #[arg(long, requires = "dta")]
    yes: bool,
}

pub fn accept_log(args: &CustomerLogArgs) -> Result {
    let path = cli_support::customer_config(args.config.as_deref());
    let mut config = Config::load(path).map_err(failure::config)?;
    login_server::web::use_proxy_beside(path);
    config.seen_dir = args.seen_dir.clone().unwrap_or(config.seen_dir);

    // Root may do this for a service.
    let _owner = GiveBack::part(&config.seen_dir, &config.seen_dir);
    let client = Client::new(config).map_err(failure::client)?;

    let mut accepted = Vec::new();
    for review in args.decision.reviews(&client)? {
        if args.decision.take(&review)?.is_some() {
            let kept = client.accept_log(&review.acceptance);
            if let Some(kept) = kept.map_err(failure::client)? {
                print_wrapped(
                    "",
                    &format!("What you had seen is now in {}.", kept.display()),
                );
            }
            print_wrapped(
                "Next: ",
                "repeat the revocations that you have made since that backup.",
            );
            accepted.push(review);
        }
    }

    report(&accepted)
}

pub(crate) fn accept_for_login(args: &LoginLogArgs) -> Result {
    let site = args.which.set_up()?;
    cli_support::files::use_usual_umask();
    let config = verifier::Config::read(&site.config("verifier"))?;
    let seen = config.state_dir.join(database::SEEN);
    let reviews = site.as_user(VERIFIER, || {
        args.decision.reviews(&client_of(&config, Some(seen))?)
    })?;

    let mut accepted = Vec::new();
    for review in reviews {
        let detail = args.decision.take(&review)?;
        let log = detail.as_ref().map(|_| review.acceptance.clone());
        if let Some(log) = &log {
            // Set-up, splits and `dta request` keep their own checkpoints, beside customer.toml.
            client_of(&config, None)?
                .accept_log(log)
                .map_err(failure::client)?;
            accepted.push(review.clone());
        }

        let dta = review.dta;
        let detail = detail.unwrap_or_default();
        verifier::ask::<Status>(&config, &Order::AcceptLog { dta, log, detail })?;
    }

    report(&accepted)
}

/// The D-TAs that answer, and whose log is not the one that this login has seen.
pub(crate) fn refused_by(site: &cli_support::Site) -> Result<Vec<String>> {
    client::outbound::follow(&site.directory());
    let config = verifier::Config::read(&site.config("verifier"))?;
    site.as_user(VERIFIER, || {
        let client = client_of(&config, Some(config.state_dir.join(database::SEEN)))?;
        let mut refused = Vec::new();
        for name in client.names() {
            if wait(client.review_log(name))?.is_ok_and(|review| review.is_refused) {
                refused.push(name.to_owned());
            }
        }
        Ok(refused)
    })
}

fn client_of(login: &verifier::Config, seen_dir: Option<PathBuf>) -> Result<Client> {
    let mut customer = Config::load(&login.customer).map_err(failure::config)?;
    customer.seen_dir = seen_dir.unwrap_or(customer.seen_dir);
    Client::new(customer).map_err(failure::client)
}

fn report(accepted: &[LogReview]) -> Result {
    if is_json() {
        return print_json(&serde_json::json!({ "accepted": accepted }));
    }

    for review in accepted {
        console::say(&format!("The new log of {} is accepted.", review.dta));
    }
    if accepted.is_empty() {
        console::say("There is no new log to accept, and nothing is changed.");
    }
    Ok(())
}

impl Decision {
    /// Reviews the log of each D-TA that answers. One that does not is an error, unless another has something to
    /// accept.
    fn reviews(&self, client: &Client) -> Result<Vec<LogReview>> {
        let names = match &self.dta {
            Some(name) => vec![name.as_str()],
            None => client.names().collect(),
        };

        let mut reviews = Vec::new();
        let mut failures = Vec::new();
        for name in names {
            match wait(client.review_log(name))? {
                Ok(review) => reviews.push(review),
                Err(error) => failures.push(failure::client(error)),
            }
        }

        if !failures.is_empty()
            && !reviews
                .iter()
                .any(|it| it.is_refused || it.began.is_some() && it.seen.is_some())
        {
            return Err(failures.swap_remove(0));
        }

        for error in failures {
            console::print_complaint("note: ", &causes(&error));
        }
        Ok(reviews)
    }

    /// Shows what the D-TA says, and asks. Returns what it has shown, or `None` if there is nothing to accept.
    fn take(&self, review: &LogReview) -> Result<Option<String>> {
        let LogReview { dta, size, .. } = review;
        let says = match &review.began {
            _ if review.seen.is_none() && !review.is_refused => return Ok(None),
            Some(began) => {
                let how = match began.cause {
                    LogCause::Restore => "restored",
                    LogCause::Recovery => "recovered on a new HSM",
                };
                let made = began.backup_made.map(|made| moment(made.cast_signed()));
                format!(
                    "{dta} says that it was {how} at {}, from a backup{} with the SHA-256 {}.",
                    moment(began.time.cast_signed()),
                    made.map(|made| format!(" of {made}")).unwrap_or_default(),
                    began.backup
                )
            }
            None if !review.is_refused => return Ok(None),
            None if self.without_reason => format!("{dta} gives NO REASON for its new log."),
            None => {
                let what = format!(
                    "the log of {dta} is not the one that you have seen, and {dta} gives no reason"
                );
                return Err(refused(what).remedy_is(format!(
                    "somebody may have put back an old state: tell its operators and auditors. Only if they confirm a \
                     restore, pass --dta {dta} --without-reason"
                )));
            }
        };

        let gone = match review.seen {
            Some(seen) => format!(
                "Up to {} gone.",
                agreeing(
                    seen,
                    "entry that you had seen is",
                    "entries that you had seen are"
                )
            ),
            None => "All entries that you had seen are gone.".to_owned(),
        };
        let shown = format!("{says} Its new log has {}. {gone}", counted(size, "entry"));

        console::before_a_question(!self.yes);
        print_wrapped("", &shown);
        print_wrapped(
            "",
            "Whoever has taken over the D-TA could say the same, to hide what it has issued. Call its operators, and \
             have them confirm this.",
        );

        let otherwise = "the D-TA stays refused; tell its operators and auditors";
        confirm(self.yes, "Have they confirmed it?", otherwise)?;
        Ok(Some(shown))
    }
}
