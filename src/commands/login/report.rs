//! Prints the verifier's answers for people to read.

use std::io::IsTerminal;

use base::degraded::DegradedReport;
use base::degraded::FindingLevel;
use base::error::failed;
use base::plural::pluralise;
use login::api::{DeviceView, SessionView};
use login::dta_logs::DtaLogFindings;
use login::email::format_time;
use login::imports::shared_address_warning;
use login::roster::UserRoster;
use login::{DeviceState, LoginEvent};
use login_server::verifier::cluster_sync::{OTHER_KEY, OTHER_KEY_REMEDY};
use login_server::verifier::health::{HealthCheck, HealthTopic, NotServingReason};
use login_server::verifier::operator::{InvitationOutcome, UserView};
use login_server::verifier::status_text::{
    UNLESS_MOVED, key_theft_alarm, new_key_commands, unknown_request,
};
use login_server::verifier::{DtaCustomerAccount, VerifierStatus, status_text};
use qrcode::QrCode;
use qrcode::render::unicode::Dense1x2;

pub(crate) fn print_users(owners: &[UserView]) {
    for UserView { user, devices, .. } in owners {
        let active = || {
            devices
                .iter()
                .filter(|device| device.state == DeviceState::Active)
        };
        let can_move = active().any(|device| device.old_key && !device.cannot_move);
        let cannot_move = active().any(|device| device.cannot_move);

        let state = match active().count() {
            _ if user.is_disabled() => "disabled".to_owned(),
            _ if devices.iter().any(|device| device.needs_review) => "to review".to_owned(),
            _ if can_move && cannot_move => "old key, cannot move".to_owned(),
            _ if can_move => "old key".to_owned(),
            _ if cannot_move => "cannot move".to_owned(),
            count => pluralise(count, "device"),
        };
        println!(
            "{:<24} {state:<11} {}",
            user.name,
            user.email.as_deref().unwrap_or("-")
        );
    }
}

pub(crate) fn print_changes(before: &UserView, after: &UserView) {
    let old = &before.user;
    let new = &after.user;
    let changes = old.changes_to(new);
    if old.email == new.email
        && before.address_source().is_some()
        && after.address_source().is_none()
    {
        eprintln!("confirmed the email address");
    } else if changes.is_empty() {
        eprintln!("nothing has changed");
    }

    changes
        .iter()
        .for_each(|change| eprintln!("changed {change}"));
    if before.invitation.is_some() && after.invitation.is_none() {
        eprintln!("cancelled the invitation of {}", new.name);
    }
    for group in old.groups.iter().filter(|group| !new.is_in(group)) {
        eprintln!("{} is no longer in the group {group}", new.name);
    }
}

pub(crate) fn print_user(
    owner @ UserView {
        user,
        devices,
        shares_address_with,
        ..
    }: &UserView,
) {
    for other in shares_address_with {
        eprintln!("warning: {}", shared_address_warning(&user.name, other));
    }

    let state = match (user.is_disabled(), user.is_unlisted()) {
        (false, _) => "",
        (true, false) => " (disabled)",
        (true, true) => " (disabled) because an import did not list them",
    };
    println!("{}{state}", user.name);
    println!("  sub     {}", user.id);
    println!("  email   {}", user.email.as_deref().unwrap_or("-"));
    if let Some(source) = owner.address_source() {
        println!("          given by console {}", source.given_by);
        if source.needs_confirming {
            println!(
                "          gets no invitations until `dta user set NAME --email ADDRESS` confirms it"
            );
        }
    }
    println!("  groups  {}", user.groups.join(", "));
    for (what, text) in [("name", &user.display_name()), ("id", &user.stable_id)] {
        text.iter().for_each(|text| println!("  {what:<7} {text}"));
    }

    for device in devices {
        println!("  device  {}", format_device(device));
        println!("          {}", format_origin(device));
        println!(
            "          last used {}",
            format_time(device.last_login.unwrap_or_default())
        );

        if device.old_key && device.state == DeviceState::Active {
            let outlook = if device.cannot_move {
                ", and cannot move: revoke it, and invite its owner"
            } else {
                ""
            };
            println!("          under an earlier master key{outlook}");
        }
        if device.owed {
            println!("          a D-TA has not confirmed the revocation; retrying every minute");
        }
        if device.withheld {
            println!(
                "          revoked only here, by an earlier release; `dta user revoke` tells the D-TAs"
            );
        }
        for dta in &device.listed_by {
            println!("          blocked while D-TA {dta} lists it as revoked");
        }
        if device.needs_review {
            println!(
                "          goes back to a revoked device: revoke it, or `dta user keep` it if its owner knows it"
            );
        }
    }
}

/// Lists the devices that end with a lost one, if there are any.
pub(crate) fn print_line_of_lost(heading: &str, others: &[&DeviceView]) {
    if !others.is_empty() {
        eprintln!(
            "{heading} {} that a thief may have added:",
            pluralise(others.len(), "device")
        );
    }
    for device in others {
        eprintln!(
            "  {}  {}, {}",
            short_id(device.identity),
            device.label,
            format_origin(device)
        );
    }
}

pub(crate) fn print_sessions(sessions: &[SessionView]) {
    for one in sessions {
        println!(
            "{}  {:<11}  {:<20}  last used {}, PIN at {} on {}",
            one.id,
            one.kind,
            one.application.as_deref().unwrap_or("-"),
            format_time(one.last_used),
            format_time(one.began),
            one.device
        );
    }
    if sessions.is_empty() {
        eprintln!("this user has no active sessions");
    }
}

pub(crate) fn print_removed(UserView { user, .. }: &UserView) {
    println!("removed {}, whose sub was {}", user.name, user.id);
}

pub(crate) fn print_cleanup(owners: &[UserView], dry_run: bool) {
    for owner in owners {
        for device in &owner.devices {
            println!(
                "{:<24} {}  {}",
                owner.user.name,
                short_id(device.identity),
                device.label
            );
        }
    }

    println!(
        "{} {}",
        pluralise(owners.len(), "device"),
        if dry_run {
            "would be revoked"
        } else {
            "are revoked; invite their owners again"
        }
    );
}

/// Prints the invitations. Only the URL goes to standard output.
pub(crate) fn print_invitations(outcome: &InvitationOutcome, qr: bool) {
    for warning in &outcome.changes.warnings {
        eprintln!("warning: {warning}");
    }

    for one in &outcome.invitations {
        let name = &one.name;
        let until = format_time(one.expires);
        let Some(url) = &one.url else {
            eprintln!(
                "The invitation was sent to {}. It is valid until {until}.",
                one.email.as_ref().unwrap_or(name)
            );
            continue;
        };

        eprintln!("Give this only to {name}. It enrols one device, until {until}.");
        println!("{}", url.0);
        if let (true, Ok(code)) = (qr, QrCode::new(&url.0)) {
            // Black on white, whatever the terminal's own colours are.
            let (on, off) = if std::io::stdout().is_terminal() {
                ("\x1b[30;107m", "\x1b[0m")
            } else {
                ("", "")
            };
            code.render::<Dense1x2>()
                .build()
                .lines()
                .for_each(|row| println!("{on}{row}{off}"));
        }
    }
}

/// Prints how a list was read. A column with a mistyped title must not be dropped silently.
pub(crate) fn print_columns(list: &UserRoster, in_full: bool) {
    if in_full {
        let used = list
            .columns
            .iter()
            .map(|(title, purpose)| format!("{title:?} as {purpose}"));
        eprintln!("columns used: {}", Vec::from_iter(used).join(", "));
    }
    if !list.ignored_columns.is_empty() {
        eprintln!("columns ignored: {}", list.ignored_columns.join(", "));
    }
    for note in &list.notes {
        eprintln!("note: {note}");
    }
}

/// Prints the result of an import. The invitations that were not emailed go to standard output, as CSV.
pub(crate) fn print_import(
    InvitationOutcome {
        changes,
        invitations,
    }: &InvitationOutcome,
) {
    let by_hand: Vec<_> = invitations
        .iter()
        .filter_map(|one| {
            Some([
                &one.name,
                one.email.as_deref().unwrap_or_default(),
                &one.url.as_ref()?.0,
            ])
        })
        .collect();

    if !by_hand.is_empty() {
        println!("name,email,invitation");
    }
    for row in &by_hand {
        println!("{}", row.map(crate::csv::quote).join(","));
    }

    for line in &changes.details {
        eprintln!("{line}");
    }
    for (what, lines) in [
        ("disabled", &changes.disabled),
        ("enabled again", &changes.enabled),
        (
            "listed, but disabled until `dta user enable`",
            &changes.still_disabled,
        ),
        ("warning", &changes.warnings),
        ("skipped", &changes.skipped),
    ] {
        lines.iter().for_each(|line| eprintln!("{what}: {line}"));
    }

    eprintln!(
        "{} added, {} changed, {} disabled; {} invited, {} of them by email",
        changes.added.len(),
        changes.changed.len() + changes.enabled.len(),
        changes.disabled.len(),
        invitations.len(),
        invitations.len() - by_hand.len()
    );
}

pub(crate) fn print_events(events: &[LoginEvent]) {
    for LoginEvent {
        at,
        what,
        user,
        device,
        client,
        address,
        detail,
        ..
    } in events
    {
        let user = if user.is_empty() { "-" } else { user };
        let detail = String::from_iter(detail.iter().map(|detail| format!("  {detail}")));
        println!(
            "{}  {what:<13} {user}  {}  {}  {address}{detail}",
            format_time(*at),
            short_id(device.as_deref().unwrap_or("-")),
            client.as_deref().unwrap_or("-")
        );
    }
}

pub(crate) fn print_status(status: &VerifierStatus) {
    let counts = &status.counts;
    let place = status.cluster.as_ref().map_or("", |_| " (this machine)");
    println!("state     {}{place}", status_text::state(status));
    println!("users     {}", counts.users);
    println!(
        "devices   {} active, {} locked, {} pending",
        counts.devices,
        counts.locked,
        pluralise(counts.owed, "revocation")
    );

    if counts.mails > 0 {
        println!("outbox    {}", pluralise(counts.mails, "email"));
    }
    if counts.logouts > 0 {
        println!(
            "logouts   {} not yet delivered to applications; see `dta user events`",
            counts.logouts
        );
    }

    if counts.devices_to_move > 0 || counts.move_until.is_some() {
        let outlook = counts.move_until.map_or_else(
            || "they need an invitation".to_owned(),
            |until| format!("they can move until {}", format_time(until)),
        );
        println!(
            "old key   {} of {}; {outlook}",
            pluralise(counts.devices_to_move, "device"),
            pluralise(counts.users_to_move, "user")
        );
    }
    if let Some(time) = counts.restored_at {
        println!("restored  {}", format_time(time));
    }
    for one in status.cluster.iter().flat_map(|cluster| &cluster.verifiers) {
        println!(
            "verifier  {}: release {}, settings {}, seen {}",
            one.name,
            one.release,
            one.settings,
            format_time(one.seen_at)
        );
    }

    for check in status.checks() {
        match check.topic {
            // This screen has room for the requests themselves, and for the remedy as commands.
            HealthTopic::KeyTheft => {
                print!("{}", format_unknown_requests(&status.logs.findings));
                print_alarm_steps(&status.logs.accounts);
            }
            _ => print!("{}", format_check(&check)),
        }
    }
}

fn format_check(check: &HealthCheck) -> String {
    let label = match check.topic {
        HealthTopic::Service => "service",
        HealthTopic::Dta(_) => "D-TA",
        HealthTopic::Group => "group",
        HealthTopic::Revocations => "lists",
        HealthTopic::Permits => "permits",
        HealthTopic::KeyTheft => "ALARM",
        HealthTopic::Logs => "logs",
        HealthTopic::Import => "import",
        HealthTopic::Applications => "apps",
        HealthTopic::Network => "network",
        HealthTopic::Database => "database",
        HealthTopic::Verifiers => "verifiers",
        HealthTopic::Degraded(_) if check.level == FindingLevel::Fail => "ALARM",
        HealthTopic::Degraded(_) => "degraded",
    };

    let mut text = format!("{label:<10}{}\n", check.message());
    if let Some(remedy) = &check.remedy {
        text += &format!("          try: {remedy}\n");
    }
    text
}

fn print_alarm_steps(accounts: &[DtaCustomerAccount]) {
    println!("          try: get new keys now, with these commands (docs/guide/login/new-key.md):");
    let commands = new_key_commands(accounts);
    let width = commands
        .iter()
        .map(|(machine, _)| machine.len() + 1)
        .max()
        .unwrap_or(0);

    for (machine, command) in commands {
        println!("            {:<width$} {command}", format!("{machine}#"));
    }
    println!("          {UNLESS_MOVED}");
}

pub(crate) fn format_unknown_requests(findings: &DtaLogFindings) -> String {
    let alarm = key_theft_alarm(findings).map(|alarm| format!("ALARM     {alarm}\n"));
    let line = |request| format!("          {}\n", unknown_request(request));
    String::from_iter(alarm.into_iter().chain(findings.unknown.iter().map(line)))
}

pub(crate) fn format_conditions(conditions: &[DegradedReport]) -> String {
    conditions
        .iter()
        .map(|report| format_check(&report.into()))
        .collect()
}

/// Fails unless people can log in at this machine.
pub(crate) fn ensure_serving(status: &VerifierStatus) -> base::Result {
    if status.health.reason.is_none() {
        return match status_text::permits(status).filter(|_| status.is_out_of_permits()) {
            Some(permits) => {
                Err(failed(format!("the permits {permits}")).remedy_is(status_text::GET_PERMITS))
            }
            None => Ok(()),
        };
    }

    if let Some(alarm) = status.counts.rollback.filter(|alarm| alarm.halts) {
        return Err(
            failed(status_text::rollback_alarm(&alarm)).remedy_is(status_text::CHECK_LOST_CHANGES)
        );
    }

    let cluster_members = status.cluster.iter().flat_map(|cluster| &cluster.verifiers);
    let serving = Vec::from_iter(
        cluster_members
            .filter(|one| one.reason.is_none())
            .map(|one| &*one.name),
    );

    let what = match (&status.cluster, &serving[..]) {
        (None, _) => "nobody can sign in".to_owned(),
        (Some(_), []) => "nobody can sign in at this machine".to_owned(),
        (Some(_), _) => format!(
            "nobody can sign in at this machine; these verifiers last reported that they are available: {}",
            serving.join(", ")
        ),
    };

    Err(match status.not_serving_reason() {
        Some(NotServingReason::SigningKey) => {
            failed(format!("{what}: {OTHER_KEY}")).remedy_is(OTHER_KEY_REMEDY)
        }
        _ => failed(what).remedy_is("run `dta doctor` to see what to do"),
    })
}

fn format_device(device: &DeviceView) -> String {
    format!(
        "{}  {:<8} {}",
        short_id(device.identity),
        device.state.as_str(),
        device.label
    )
}

fn format_origin(device: &DeviceView) -> String {
    let parent = device.added_by.device();
    let origin = parent.map_or_else(|| device.added_by.display_name(), short_id);
    format!("added {} by {origin}", format_time(device.enrolled_at))
}

fn short_id(identity: impl ToString) -> String {
    identity.to_string().chars().take(12).collect()
}
