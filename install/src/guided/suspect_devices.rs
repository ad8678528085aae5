//! The devices that an attacker may have added with stolen keys, or captured at the portal. New keys alone would not
//! revoke them: they would move like any other device, and the attacker would choose the new PIN.

use std::collections::HashSet;

use base::Result;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use login::api::DeviceView;
use login::email::format_time;
use login::{DeviceState, Seconds};
use login_server::verifier::operator::{LoginOperatorRequest, UserView};
use login_server::verifier::{Config, call_verifier, now, status_text};

use super::change::LoginChangeArgs;

const THEFT_TIME: RequiredInput = RequiredInput {
    what: "the earliest time at which the keys may have been stolen",
    remedy: "pass --stolen --since TIME. If you are not sure, choose an earlier time",
};

pub(super) fn parse_past_time(text: &str) -> Result<Seconds, &'static str> {
    match base::time::parse_since(text)?.unix_seconds().cast_signed() {
        time if time > now() => Err("that time is in the future"),
        time => Ok(time),
    }
}

/// The earliest time at which the theft may have happened.
fn ask_theft_time(args: &LoginChangeArgs) -> Result<Seconds> {
    if let Some(since) = args.since {
        return Ok(since);
    }

    THEFT_TIME.ensure_can_ask()?;
    print_wrapped(
        "",
        "\nWhat is the earliest time at which the keys may have been stolen? If you are not sure, choose an earlier \
         time. You will see which devices that revokes.",
    );
    loop {
        let typed = terminal_io::ask(
            "Day or time (YYYY-MM-DD, or YYYY-MM-DD HH:MM UTC): ",
            THEFT_TIME,
        )?;
        match parse_past_time(&typed) {
            Ok(time) => return Ok(time),
            Err(mistake) => terminal_io::print_error(&mistake, None),
        }
    }
}

/// The devices that were added under the stolen keys since the theft, and those that descend from them.
pub(super) struct SuspectDevices<'a> {
    pub(super) config: &'a Config,
    /// When the theft may have happened.
    pub(super) since: Seconds,
    /// Whether the verifier has taken the new keys.
    pub(super) has_new_keys: bool,
}

impl<'a> SuspectDevices<'a> {
    /// Asks when the theft may have happened, and shows what [`Self::revoke`] and [`Self::clean_up`] would do.
    pub(super) fn preview(
        config: &'a Config,
        args: &LoginChangeArgs,
        has_new_keys: bool,
        until: Option<Seconds>,
    ) -> Result<Self> {
        let since = ask_theft_time(args)?;
        let suspects = Self {
            config,
            since,
            has_new_keys,
        };
        print_devices(&suspects.owners()?, "added", since, "will be revoked");
        if args.no_break_in {
            return Ok(suspects);
        }

        let used = suspects.clean(until, true)?;
        print_devices(&used, "used", since, "will be revoked");
        print_wrapped(
            "note: ",
            "an attacker on a machine of the login service may have captured the PIN of each device that was used. \
             If you are sure that nobody was on one, pass --stolen --no-break-in, and those devices are kept.",
        );

        let status = call_verifier(config, &LoginOperatorRequest::Status)?;
        if let Some(warning) = status_text::lost_events_warning(&status, since) {
            print_wrapped("warning: ", &warning);
        }
        Ok(suspects)
    }

    /// The clean-up of `dta login clean`, unless the operator rules out a break-in. An attacker who took the keys from a
    /// machine also had its portal. `until` is `None` for the present moment.
    pub(super) fn clean_up(&self, args: &LoginChangeArgs, until: Option<Seconds>) -> Result {
        if args.no_break_in {
            return Ok(());
        }
        let used = self.clean(until, false)?;
        print_devices(&used, "used", self.since, "are revoked");
        print_wrapped(
            "Next: ",
            "once the keys are changed, undo what the attacker has granted, give the applications new secrets, and \
             invite those users again (docs/guide/login/break-in.md, from step 5).",
        );
        Ok(())
    }

    fn clean(&self, until: Option<Seconds>, dry_run: bool) -> Result<Vec<UserView>> {
        let request = LoginOperatorRequest::Clean {
            from: self.since,
            to: until.unwrap_or_else(now).max(self.since),
            dry_run,
        };
        call_verifier(self.config, &request)
    }

    pub(super) fn revoke(&self) -> Result {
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

                // Only what the preview has shown is revoked, even if a suspect device has replaced an older one.
                let show = LoginOperatorRequest::Show(user.name.clone());
                let mut older = call_verifier::<UserView>(self.config, &show)?.devices;
                older
                    .retain(|one| one.enrolled_at < self.since && !revoked.contains(&one.identity));

                let request = LoginOperatorRequest::Revoke {
                    keep: older.iter().map(|one| one.identity.to_string()).collect(),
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
        let owners = self.owners()?;
        print_devices(&owners, "added", self.since, "are revoked");
        if !owners.is_empty() {
            print_wrapped(
                "Next: ",
                "run `dta user invite` for each owner who needs such a device.",
            );
        }
        Ok(())
    }

    /// The users who have such devices, each with only those.
    pub(super) fn owners(&self) -> Result<Vec<UserView>> {
        let mut owners: Vec<UserView> = call_verifier(self.config, &LoginOperatorRequest::List)?;
        for UserView { devices, .. } in &mut owners {
            keep_added_since(devices, self.since, self.has_new_keys);
            devices.retain(|one| may_log_in_again(one) || one.state == DeviceState::Revoked);
        }

        owners.retain(|owner| !owner.devices.is_empty());
        Ok(owners)
    }
}

/// Lists the devices that were "added" or "used" since that time, and their `fate`.
fn print_devices(owners: &[UserView], how: &str, since: Seconds, fate: &str) {
    let since = format_time(since);
    if owners.is_empty() {
        return terminal_io::print_line(&format!("No working device was {how} since {since}."));
    }

    terminal_io::print_line(&format!(
        "The devices that were {how} since {since} {fate}:"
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
