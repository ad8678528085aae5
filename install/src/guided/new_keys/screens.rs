//! What a change of keys tells the operator: its consequences beforehand, and the remaining tasks afterwards.

use std::path::Path;

use base::Result;
use base::plural::pluralise_with;
use cli_support::Instance;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use login::DeviceState;
use login_server::verifier::operator::{LoginOperatorRequest, UserView};
use login_server::verifier::{Config, VerifierStatus, call_verifier};

use super::days_to_move;
use crate::backup::recovery_key;
use crate::facts;
use crate::guided::change::describe_threshold;
use crate::guided::key_change_record::{ConfirmedKeyChange, UnsuspendedCustomer};

pub(super) fn print_consequences(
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

pub(super) fn print_summary(
    instance: &Instance,
    config: &Config,
    agreed: &ConfirmedKeyChange,
) -> Result {
    let pinned = facts::pins(&config.customer)?;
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

    let until = last_day.map_or_default(|day| format!(" Devices can migrate until {day}."));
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

pub(super) fn print_next_steps(config: &Config, agreed: &ConfirmedKeyChange) -> Result {
    let status: VerifierStatus = call_verifier(config, &LoginOperatorRequest::Status)?;
    let open = status.logs.findings.unsuspended;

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
