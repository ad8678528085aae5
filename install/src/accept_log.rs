//! `dta request accept-log` and `dta login accept-log`: a person accepts that a D-TA's audit log has begun anew.

use std::path::PathBuf;

use base::Result;
use base::error::{error_chain, refused};
use base::plural::{pluralise, pluralise_with};
use cli_support::VERIFIER_USER;
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use client::{Client, LogReview, failure};
use login::email::format_time;
use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{self, VerifierStatus, database};
use server_support::file_ownership::ChownOnDrop;
use server_support::process::run_blocking;
use wire::api::{NewLogCause, NewLogInfo};

use crate::facts;
use crate::login_selector::LoginSelector;

/// Accept that a D-TA has begun a new audit log, after its restore or recovery.
///
/// The command shows the D-TA's explanation and asks for confirmation. Your saved state of the old log is kept in
/// `seen_dir`, under a dated name.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta request accept-log --config customer.toml --dta east")]
pub struct CustomerAcceptLogArgs {
    /// The customer's configuration [default: customer.toml, or else $DTA_CUSTOMER_CONFIG].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The directory with the saved log state, if your program uses a different one from `seen_dir`.
    #[arg(long, value_name = "DIR")]
    seen_dir: Option<PathBuf>,
    #[command(flatten)]
    decision: LogAcceptanceArgs,
}

/// Accept that a D-TA has begun a new audit log, after its restore or recovery.
///
/// The command shows the D-TA's explanation and asks for confirmation. All verifiers of the login service switch to the
/// new log within a minute, and the D-TA gets the login service's revocations again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta login accept-log --dta east")]
pub struct LoginAcceptLogArgs {
    #[command(flatten)]
    decision: LogAcceptanceArgs,
    #[command(flatten)]
    which: LoginSelector,
}

#[derive(Debug, clap::Args)]
struct LogAcceptanceArgs {
    /// The D-TA [default: each one that has a new log].
    #[arg(long, value_name = "NAME")]
    dta: Option<String>,
    /// Accept the new log even if the D-TA gives no reason for it. A D-TA gives no reason if its new log is over a
    /// month old.
    #[arg(long, requires = "dta")]
    without_reason: bool,
    /// Accept the new log without asking for confirmation.
    #[arg(long, requires = "dta")]
    yes: bool,
}

pub fn accept_log(args: &CustomerAcceptLogArgs) -> Result {
    let path = cli_support::customer_config(args.config.as_deref());
    let mut config = facts::pins(path)?;
    login_server::http_client::use_proxy_beside(path);
    config.seen_dir = args.seen_dir.clone().unwrap_or(config.seen_dir);

    // Root may do this for a service.
    let _owner = ChownOnDrop::for_path(&config.seen_dir, &config.seen_dir);
    let client = Client::new(config).map_err(failure::from_client_error)?;

    let mut accepted = Vec::new();
    for review in args.decision.review_logs(&client)? {
        if args.decision.confirm_new_log(&review)?.is_some() {
            let archived = client.accept_log(&review.acceptance);
            if let Some(archived) = archived.map_err(failure::from_client_error)? {
                print_wrapped(
                    "",
                    &format!(
                        "Your saved state of the old log was moved to {}.",
                        archived.display()
                    ),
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

pub(crate) fn accept_for_login(args: &LoginAcceptLogArgs) -> Result {
    let instance = args.which.find_configured()?;
    cli_support::instance_files::set_default_umask();
    let config = facts::verifier_config(&instance)?;
    let seen = config.state_dir.join(database::SEEN_DIR);
    let reviews = instance.run_as_user(VERIFIER_USER, || {
        args.decision
            .review_logs(&build_client(&config, Some(seen))?)
    })?;

    let mut accepted = Vec::new();
    for review in reviews {
        let detail = args.decision.confirm_new_log(&review)?;
        let log = detail.as_ref().map(|_| review.acceptance.clone());
        if let Some(log) = &log {
            // Set-up, splits and `dta request` keep their own checkpoints, beside customer.toml.
            build_client(&config, None)?
                .accept_log(log)
                .map_err(failure::from_client_error)?;
            accepted.push(review.clone());
        }

        let dta = review.dta;
        let detail = detail.unwrap_or_default();
        verifier::call_verifier::<VerifierStatus>(
            &config,
            &LoginOperatorRequest::AcceptLog { dta, log, detail },
        )?;
    }

    report(&accepted)
}

/// The D-TAs that answer, and whose log is not the one that this login has seen.
pub(crate) fn dtas_with_refused_log(instance: &cli_support::Instance) -> Result<Vec<String>> {
    client::outbound::use_settings_in(&instance.config_dir());
    let config = facts::verifier_config(instance)?;
    instance.run_as_user(VERIFIER_USER, || {
        let client = build_client(&config, Some(config.state_dir.join(database::SEEN_DIR)))?;
        let mut refused = Vec::new();
        for name in client.names() {
            if run_blocking(client.review_log(name))?.is_ok_and(|review| review.is_refused) {
                refused.push(name.to_owned());
            }
        }
        Ok(refused)
    })
}

fn build_client(login: &verifier::Config, seen_dir: Option<PathBuf>) -> Result<Client> {
    let mut customer = facts::pins(&login.customer)?;
    customer.seen_dir = seen_dir.unwrap_or(customer.seen_dir);
    Client::new(customer).map_err(failure::from_client_error)
}

fn report(accepted: &[LogReview]) -> Result {
    if is_json() {
        return print_json(&serde_json::json!({ "accepted": accepted }));
    }

    for review in accepted {
        terminal_io::print_line(&format!("The new log of {} is accepted.", review.dta));
    }
    if accepted.is_empty() {
        terminal_io::print_line("There is no new log to accept, and nothing was changed.");
    }
    Ok(())
}

impl LogAcceptanceArgs {
    /// Reviews the log of each D-TA that answers. One that does not is an error, unless another has something to
    /// accept.
    fn review_logs(&self, client: &Client) -> Result<Vec<LogReview>> {
        let names = match &self.dta {
            Some(name) => vec![name.as_str()],
            None => client.names().collect(),
        };

        let mut reviews = Vec::new();
        let mut failures = Vec::new();
        for name in names {
            match run_blocking(client.review_log(name))? {
                Ok(review) => reviews.push(review),
                Err(error) => failures.push(failure::from_client_error(error)),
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
            terminal_io::print_diagnostic("note: ", &error_chain(&error));
        }
        Ok(reviews)
    }

    /// Shows what the D-TA says, and asks. Returns what it has shown, or `None` if there is nothing to accept.
    fn confirm_new_log(&self, review: &LogReview) -> Result<Option<String>> {
        let LogReview { dta, size, .. } = review;
        if !review.is_refused && (review.seen.is_none() || review.began.is_none()) {
            return Ok(None);
        }

        let claim = self.describe_claim(dta, review.began.as_ref())?;
        let gone = match review.seen {
            Some(seen) => format!(
                "Up to {} missing.",
                pluralise_with(
                    seen,
                    "previously verified entry is",
                    "previously verified entries are"
                )
            ),
            None => "All previously verified entries are missing.".to_owned(),
        };
        let shown = format!(
            "{claim} Its new log has {}. {gone}",
            pluralise(size, "entry")
        );

        terminal_io::mirror_until_prompt(!self.yes);
        print_wrapped("", &shown);
        print_wrapped(
            "",
            "An attacker who has compromised the D-TA could make the same claim to hide what the D-TA has issued. \
             Call its operators, and have them confirm this.",
        );

        let otherwise = "the D-TA's replies will still be refused; tell its operators and auditors";
        confirm(self.yes, Question::AcceptNewLog, otherwise)?;
        Ok(Some(shown))
    }

    /// What a D-TA says about its new log. Without a reason, the new log may hide a rollback, so that needs a flag.
    fn describe_claim(&self, dta: &str, began: Option<&NewLogInfo>) -> Result<String> {
        let claim = match began {
            Some(began) => {
                let how = match began.cause {
                    NewLogCause::Restore => "restored",
                    NewLogCause::Recovery => "recovered on a new HSM",
                };
                let made = began
                    .backup_made
                    .map(|made| format_time(made.cast_signed()));
                format!(
                    "{dta} says that it was {how} at {}, from a backup{} with the SHA-256 {}.",
                    format_time(began.time.cast_signed()),
                    made.map_or_default(|made| format!(" of {made}")),
                    began.backup
                )
            }
            None if self.without_reason => format!("{dta} gives NO REASON for its new log."),
            None => {
                let what = format!(
                    "the audit log of {dta} does not match the log that you verified earlier, and {dta} gives no reason"
                );
                return Err(refused(what).remedy_is(format!(
                    "somebody may have rolled back the D-TA: tell its operators and auditors. Pass --dta {dta} \
                     --without-reason only if they confirm a restore"
                )));
            }
        };
        Ok(claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_refused;

    #[test]
    fn a_log_that_begins_anew_without_a_reason_needs_its_own_flag() {
        let mut decision = LogAcceptanceArgs {
            dta: None,
            without_reason: false,
            yes: true,
        };
        assert_refused(
            decision.describe_claim("east", None),
            "east gives no reason",
        );

        decision.without_reason = true;
        assert!(
            decision
                .describe_claim("east", None)
                .unwrap()
                .contains("NO REASON")
        );
    }
}
