//! The devices that an attacker may have added with stolen keys. New keys alone would not revoke them: they would move
//! like any other device.

use std::collections::HashSet;

use base::Result;
use cli_support::confirmation::{CONSENT, is_interactive};
use cli_support::terminal_io::{self, print_wrapped};
use login::api::DeviceView;
use login::email::format_time;
use login::{DAY, DeviceState, Seconds};
use login_server::verifier::operator::{LoginOperatorRequest, UserView};
use login_server::verifier::{Config, call_verifier, now};

use super::change::LoginChangeArgs;

/// How far back the list goes if nobody knows when the theft was.
const RECENT_DAYS: Seconds = 30;

pub(super) fn parse_past_time(text: &str) -> Result<Seconds, &'static str> {
    match base::time::parse_since(text)?.unix_seconds().cast_signed() {
        time if time > now() => Err("that time is in the future"),
        time => Ok(time),
    }
}

/// The earliest time at which the theft may have happened, if the operator knows it.
pub(super) fn ask_theft_time(args: &LoginChangeArgs) -> Result<Option<Seconds>> {
    if args.since.is_some() || args.yes || !is_interactive() {
        return Ok(args.since);
    }

    print_wrapped(
        "",
        "\nWhat is the earliest time at which the keys may have been stolen? Devices that were added since then \
         will be revoked. If you do not know, press Enter, and the recent ones will only be listed.",
    );
    loop {
        let typed = terminal_io::ask(
            "Day or time (YYYY-MM-DD, or YYYY-MM-DD HH:MM UTC): ",
            CONSENT,
        )?;
        if typed.is_empty() {
            return Ok(None);
        }
        match parse_past_time(&typed) {
            Ok(time) => return Ok(Some(time)),
            Err(mistake) => terminal_io::print_error(&mistake, None),
        }
    }
}

/// The devices that were added under the stolen keys since the theft, and those that descend from them.
pub(super) struct SuspectDevices<'a> {
    pub(super) config: &'a Config,
    /// When the theft may have happened. Without a time, nothing is revoked.
    pub(super) since: Option<Seconds>,
    /// Whether the verifier has taken the new keys.
    pub(super) has_new_keys: bool,
}

impl SuspectDevices<'_> {
    /// Shows what [`Self::revoke`] would do.
    pub(super) fn preview(&self) -> Result {
        if self.since.is_some() {
            self.print(&self.owners()?, "will be revoked");
        }
        Ok(())
    }

    pub(super) fn revoke(&self) -> Result {
        if self.since.is_none() {
            return Ok(());
        }

        // A device can add another until it is revoked, so look again until there is no new one.
        let mut revoked = HashSet::new();
        loop {
            let before = revoked.len();
            for UserView {
                user, mut devices, ..
            } in self.owners()?
            {
                devices.retain(|one| may_log_in_again(one) && revoked.insert(one.identity));
                // An empty list would mean all of the user's devices.
                if devices.is_empty() {
                    continue;
                }

                let request = LoginOperatorRequest::Revoke {
                    name: user.name,
                    devices: devices.iter().map(|one| one.identity.to_string()).collect(),
                    lost: true,
                };
                call_verifier::<serde::de::IgnoredAny>(self.config, &request)?;
            }

            if revoked.len() == before {
                return Ok(());
            }
        }
    }

    /// Lists the devices after [`Self::revoke`], and says what is left to do.
    pub(super) fn report(&self) -> Result {
        let (fate, next) = match self.since {
            Some(_) => (
                "are revoked",
                "run `dta user invite` for each owner who needs such a device.",
            ),
            None => (
                "are NOT revoked",
                "ask each owner, and revoke any unknown device with `dta user revoke`. To revoke all devices added \
                 since a given day, run `dta login change --stolen --since DAY`.",
            ),
        };

        let owners = self.owners()?;
        self.print(&owners, fate);
        if !owners.is_empty() {
            print_wrapped("Next: ", next);
        }
        Ok(())
    }

    /// The users who have such devices, each with only those.
    pub(super) fn owners(&self) -> Result<Vec<UserView>> {
        let mut owners: Vec<UserView> = call_verifier(self.config, &LoginOperatorRequest::List)?;
        for UserView { devices, .. } in &mut owners {
            keep_added_since(devices, self.earliest(), self.has_new_keys);
            devices.retain(|one| {
                may_log_in_again(one) || self.since.is_some() && one.state == DeviceState::Revoked
            });
        }

        owners.retain(|owner| !owner.devices.is_empty());
        Ok(owners)
    }

    fn earliest(&self) -> Seconds {
        self.since.unwrap_or_else(|| now() - RECENT_DAYS * DAY)
    }

    fn print(&self, owners: &[UserView], fate: &str) {
        let since = format_time(self.earliest());
        if owners.is_empty() {
            return terminal_io::print_line(&format!("No device in use was added since {since}."));
        }

        terminal_io::print_line(&format!(
            "The devices that were added since {since} {fate}:"
        ));
        for UserView { user, devices, .. } in owners {
            for device in devices {
                let id = device.identity.to_string();
                let added = format_time(device.enrolled_at);
                terminal_io::print_line(&format!(
                    "  {:<24} {id:.12}  {added}  {}",
                    user.name, device.label
                ));
            }
        }
    }
}

/// Whether the device could still sign in. A refunded attempt can unlock a device, and a D-TA's list can free one.
fn may_log_in_again(device: &DeviceView) -> bool {
    device.state.is_shown_to_owner() || !device.listed_by.is_empty()
}

/// Keeps the devices that were added since that time, and their descendants. `devices` are one user's, oldest first. A
/// move to another master key adds no device.
fn keep_added_since(devices: &mut Vec<DeviceView>, since: Seconds, has_new_keys: bool) {
    let mut found = HashSet::new();
    devices.retain(|device| {
        let is_under_stolen_keys = device.old_key || !has_new_keys;
        let was_added = is_under_stolen_keys && !device.moved && device.enrolled_at >= since;
        let descends = device
            .added_by
            .device()
            .is_some_and(|adder| found.contains(&adder));
        (was_added || descends) && found.insert(device.identity)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_the_past_and_leaves_no_doubt_about_its_zone() {
        for text in [
            "2020-01-31",
            " 2020-01-31\r",
            "2020-01-31 00:00 UTC",
            "2020-01-31T01:00:00+01:00",
        ] {
            assert_eq!(parse_past_time(text), Ok(1_580_428_800), "{text}");
        }
        for text in ["", "y", "01/02/2020", "2020-02-30", "2020-01-31 06:00"] {
            assert!(
                parse_past_time(text).is_err_and(|why| why.starts_with("expected a day")),
                "{text}"
            );
        }
        assert_eq!(
            parse_past_time("2999-01-01"),
            Err("that time is in the future")
        );
    }

    #[test]
    fn a_device_is_suspect_by_when_it_was_added_and_by_the_device_that_added_it() {
        let id = |number: u8| format!("{number:064}");
        let devices = [
            (1, "before the theft", None, 99, true, false),
            (2, "moved by a rotation", Some(1), 100, true, true),
            (3, "planted", Some(2), 100, true, false),
            (4, "planted and moved", Some(3), 200, false, true),
            (5, "added by that", Some(4), 200, false, false),
            (6, "invited under the new keys", None, 200, false, false),
        ];
        let mut devices = Vec::from(devices.map(|(number, label, adder, at, old_key, moved)| {
            let device = serde_json::json!({
                "identity": id(number), "user": "0".repeat(32), "label": label, "state": "active",
                "added_by": adder.map_or("operator".to_owned(), id), "enrolled_at": at,
                "wrong_in_a_row": 0, "owed": false, "old_key": old_key, "moved": moved,
            });
            serde_json::from_str(&device.to_string()).unwrap()
        }));

        keep_added_since(&mut devices, 100, true);
        let labels = Vec::from_iter(devices.iter().map(|one| one.label.as_str()));
        assert_eq!(labels, ["planted", "planted and moved", "added by that"]);
    }
}
