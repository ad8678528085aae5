//! `dta login change --from`: a further machine of a login service takes the keys that the first one has made.

use std::path::Path;

use base::Result;
use base::error::refused;
use base::files;
use cli_support::Instance;
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{Config, PreviousKeyConfig, call_verifier};

use crate::backup::recovery_key;
use crate::guided::key_change_record::KeyChangeRecord;
use crate::login_selector::REQUEST_FILE;
use crate::setup::join::read_key_set;
use crate::setup::key_set;
use crate::writing::write_public;
use crate::{facts, steps};

/// Installs the keys in `first`, a copy of the first machine's directory. This machine's verifier may be stopped.
pub(in crate::guided) fn take_from(instance: &Instance, first: &Path, is_agreed: bool) -> Result {
    let own = facts::verifier_config(instance)?;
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
        write_public(&instance.etc(REQUEST_FILE), &request)?;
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
mod tests {
    use cli_support::ServerRole;

    use super::*;
    use crate::guided::new_keys::testing::config;
    use crate::testing::{ASKS_FOR_CONSENT, TestMachine};

    const UNCHANGED: [&str; 2] = ["", ""];

    #[test]
    fn a_machine_takes_the_same_or_newer_keys_and_never_older_ones() {
        let own = config(3, UNCHANGED);
        let refusal = |number| check_newer_keys(&own, &config(number, UNCHANGED)).err();
        assert_eq!(
            [2, 3, 4, 10].map(refusal),
            [
                Some("has no newer keys than this machine"),
                None,
                None,
                None
            ]
        );
    }

    #[test]
    fn a_machine_takes_keys_only_from_a_finished_change_of_its_own_service() {
        let own = config(1, UNCHANGED);
        for (change, refusal) in [
            (["login.example", "other.example"], "does not belong"),
            (["detached = true", "detached = false"], "has no newer keys"),
            (["previous =", "#"], "has no newer keys"),
            (
                ["'customer.toml'", "'next.toml'"],
                "unfinished key rotation",
            ),
        ] {
            let found = check_newer_keys(&own, &config(2, change)).unwrap_err();
            assert!(found.contains(refusal), "{change:?}: {found}");
        }

        let on_sqlite = config(1, ["database =", "#"]);
        let found = check_newer_keys(&on_sqlite, &config(2, UNCHANGED)).unwrap_err();
        assert!(found.contains("shares its database"), "{found}");
    }

    #[test]
    fn keys_from_another_machine_are_checked_and_then_need_consent() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        let take = || take_from(&login, &login.config_dir(), false);
        machine.assert_refuses("does not belong to a login service that shares", take);

        let settings = format!(
        "database.url = 'postgres://verifier@{}/login'
         previous = {{ customer = 'customer.toml', server_share = 'server-share', last_day = 2999-01-01, detached = true }}
         issuer",
        machine.address
    );
        machine.edit(login.config_file(ServerRole::Verifier), "issuer", &settings);
        machine.assert_refuses(ASKS_FOR_CONSENT, take);
    }
}
