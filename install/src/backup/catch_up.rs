//! Backs up an instance automatically after a change of keys, customers or holders.
//!
//! A command does so for its own change. A timer does so for all others: a customer's split, a key that a login's
//! operator has replaced by hand, and the change of a command that was killed or may not write to the folder.

use std::os::unix::fs::MetadataExt;
use std::process::Command;

use base::Result;
use base::error::{causes, failed};
use cli_support::console::{self, print_wrapped};
use cli_support::socket::{Touched, touched};
use cli_support::{Kind, Site, SiteArgs};
use rustix::process::geteuid;
use server_support::backups::Stamp;

use super::freshness::{Freshness, Present};
use super::{add_set, copy, with_folder};
use crate::restore::holds_the_folder;

/// Runs when any command has ended. It writes only to standard error, and cannot change the exit code.
pub(super) fn after_a_command() {
    let Some(Touched { site, is_changed }) = touched() else {
        return;
    };

    let present = Present::of(&site, Kind::Dta);
    let is_due = match present.judge(Stamp::Made, &site.folder(Kind::Dta)) {
        Freshness::Current => false,
        Freshness::Outdated => is_changed || !present.is_sealed,
        Freshness::Unknown => is_changed,
    };
    if !is_due || !is_changed && holds_the_folder(&site, Kind::Dta) {
        return;
    }

    console::stand_aside();
    if let Err(error) = back_up_the_change(&site) {
        print_wrapped(
            "warning: ",
            &format!("the last change is not backed up: {}", causes(&error)),
        );
        print_wrapped(
            "  try: ",
            &format!("dta backup {}{}", site.name, site.root_flag()),
        );
    }
}

fn back_up_the_change(site: &Site) -> Result {
    let is_root = site.is_system && geteuid().is_root();
    let timer = format!("dta-catch-up@{}.timer", site.name);
    if !is_root && site.has_systemd() && unit_state(&timer) == "active" {
        print_wrapped(
            "note: ",
            &format!("{timer} backs this change up within a minute."),
        );
        return Ok(());
    }

    // The folder's owner could not read the files that another user would add.
    let folder = site.folder(Kind::Dta);
    let nearest = folder.ancestors().find_map(|path| path.metadata().ok());
    if !is_root && nearest.is_some_and(|found| found.uid() != geteuid().as_raw()) {
        return Err(failed(format!(
            "{} belongs to another user",
            folder.display()
        )));
    }

    add_set(site, Kind::Dta)?;

    let is_copying = copy::unit(site).is_some_and(|unit| is_root && start(&unit).is_ok());
    if !is_copying && copy::is_set_up(site, Kind::Dta) {
        print_wrapped("Next: ", &format!("{}.", copy::remedy(site, Kind::Dta)));
    }
    Ok(())
}

/// The job of `dta-catch-up@NAME.timer`: starts the unit of the backup or of the copy, if either is outdated.
pub fn catch_up(args: &SiteArgs) -> Result {
    let (site, kind) = with_folder(args)?;
    if !site.has_systemd() || holds_the_folder(&site, kind) {
        return Ok(());
    }

    let present = Present::of(&site, kind);
    let judge = |stamp| present.judge(stamp, &site.folder(kind));
    let due = match (judge(Stamp::Made), kind) {
        (Freshness::Outdated, _) if present.is_sealed => None,
        (Freshness::Outdated, Kind::Dta) => Some(site.unit("backup")),
        (Freshness::Outdated, Kind::Login) => Some(site.unit("login-backup")),
        _ => copy::unit(&site).filter(|_| judge(Stamp::Copied) == Freshness::Outdated),
    };

    // A job that failed every minute could fill a disk. The doctor and the alert call the operator instead.
    match due {
        Some(unit) if unit_state(&unit) != "failed" => start(&unit),
        _ => Ok(()),
    }
}

/// Starts a unit without waiting for it, since an off-site copy may take hours.
fn start(unit: &str) -> Result {
    crate::steps::systemctl(&["start", "--no-block", unit])
}

/// The unit's state in systemd, such as `active`, `activating` or `failed`.
pub(crate) fn unit_state(unit: &str) -> String {
    let said = Command::new("systemctl").args(["is-active", unit]).output();
    let said = said.map(|it| it.stdout).unwrap_or_default();
    String::from_utf8_lossy(&said).trim().to_owned()
}
