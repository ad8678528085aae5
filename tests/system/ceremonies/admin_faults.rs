//! Interrupts a use of the admin set by losing the HSM at any call, or filling the disk at any write. Afterwards the SO
//! PIN belongs to the old set or the new one, the tool says which or what to do, and somebody knows the user PIN.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use test_support::full_disk::{FullDisk, NEVER};

use crate::ceremonies::admin::{admin, initialised_dta, share_of};
use crate::common::faulty_hsm::{FaultyHsm, InjectedHsmFault};
use crate::common::process::{self, CommandOutput};
use crate::common::{Dta, copy_directory, write_private};
use crate::reshares::reshare_faults::{SeededRng, failure_points, is_long_run};

const PEOPLE: [&str; 2] = ["ann", "bea"];

/// The directories that a use changes, and that each fresh start restores.
const CHANGING: [&str; 4] = ["state", "anchor", "admin-1", "tokens"];

/// A D-TA with an admin set, which is reset before every interrupted use.
struct AdminFaultFixture {
    dta: Dta,
    hsm: FaultyHsm,
    /// The user PIN that the token has at the beginning.
    pin: String,
    rng: SeededRng,
}

/// The outcome of a use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AdminUseOutcome {
    NotDone,
    Finished,
    Done,
}

impl AdminFaultFixture {
    fn new(name: &str) -> Self {
        let dta = initialised_dta(name);
        let fixture = Self {
            hsm: FaultyHsm::in_front_of(&dta.hsm),
            pin: std::fs::read_to_string(dta.hsm.pin_file()).unwrap(),
            rng: SeededRng::new(),
            dta,
        };
        for part in CHANGING {
            copy_directory(
                &fixture.place(part),
                &fixture.dta.path("as-it-was").join(part),
            );
        }
        fixture
    }

    fn place(&self, part: &str) -> std::path::PathBuf {
        match part {
            "tokens" => self.dta.hsm.token_directory(),
            part => self.dta.path(part),
        }
    }

    /// Restores everything to its state after the founding.
    fn begin_anew(&mut self) {
        self.dta.hsm.stop();
        for part in CHANGING {
            std::fs::remove_dir_all(self.place(part)).unwrap();
            copy_directory(&self.dta.path("as-it-was").join(part), &self.place(part));
        }
        let private = Permissions::from_mode(0o700);
        std::fs::set_permissions(self.dta.path("state"), private).unwrap();
        for made in ["admin-2", "admin-3"] {
            let _ = std::fs::remove_dir_all(self.dta.path(made));
        }
        let _ = std::fs::remove_file(self.dta.path("new-pin"));
        write_private(&self.dta.hsm.pin_file(), &self.pin);
    }

    /// The whole command line, with the shares of ann and bea in these directories.
    fn line(&self, command: &str, shares: &[&str], more: &[&str]) -> Vec<String> {
        let state = self.dta.arg("state");
        let hsm = self.dta.hsm.config_path();
        let hsm = hsm.display().to_string();
        let mut line: Vec<String> = ["ceremony", "admin", command].map(String::from).into();
        let mut flag = |name: &str, value: String| line.extend([name.to_owned(), value]);
        flag("--state-dir", state);
        flag("--hsm-config", hsm);
        flag("--anchor-dir", self.dta.arg("anchor"));
        for name in PEOPLE {
            for dir in shares {
                flag(
                    "--share",
                    share_of(&self.dta, name, dir).display().to_string(),
                );
            }
            flag("--holder-key", self.dta.arg(&format!("{name}.holder")));
            flag("--passphrase-file", self.dta.arg("passphrase"));
        }
        line.extend(more.iter().map(|word| (*word).to_owned()));
        line
    }

    fn renewal(&self) -> Vec<String> {
        let out = self.dta.arg("admin-2");
        self.line("renew", &["admin-1"], &["--out", &out])
    }

    fn reset(&self) -> Vec<String> {
        let out = self.dta.arg("admin-2");
        let pin = self.dta.arg("new-pin");
        self.line(
            "reset-pin",
            &["admin-1"],
            &["--out", &out, "--user-pin-out", &pin],
        )
    }

    /// The number of the newest admin set, and whether the HSM follows it.
    fn status(&self) -> (u64, bool) {
        let status = admin(&self.dta, "status", "--json").ok();
        let status: Value = serde_json::from_str(&status).unwrap();
        let settled = status["hsms"][0]["settled"].as_bool().unwrap();
        (status["number"].as_u64().unwrap(), settled)
    }

    /// Checks the state after an interrupted use: finishes it, then uses the current set once more.
    fn aftermath(&mut self, output: &CommandOutput, what: &str) -> AdminUseOutcome {
        let what = format!("{what}: {output:?}");
        let printed = output
            .stderr
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        if output.code != 0 {
            assert!(
                printed.contains("error: ") && printed.contains("try: "),
                "{what}"
            );
        }
        let became = match self.status() {
            (1, true) => {
                assert_ne!(output.code, 0, "{what}");
                let unsure = printed.contains("its record may not have been stored");
                let left = std::fs::read_dir(self.dta.path("admin-2")).map_or(0, Iterator::count);
                assert!(left == 0 || unsure, "{what}: {left} shares are left");
                AdminUseOutcome::NotDone
            }
            (2, true) => AdminUseOutcome::Done,
            (number, _) => {
                assert_eq!(number, 2, "{what}");
                assert!(
                    printed.contains("dta ceremony admin finish")
                        || printed.contains("dta ceremony admin status"),
                    "{what}"
                );
                self.finish(&what);
                AdminUseOutcome::Finished
            }
        };
        let newest = if became == AdminUseOutcome::NotDone {
            "admin-1"
        } else {
            "admin-2"
        };
        let again = self.line("renew", &[newest], &["--out", &self.dta.arg("admin-3")]);
        let output = self.dta.dta(&again);
        assert_eq!(output.code, 0, "{what}: {output:?}");
        self.dta.audit_verify().ok();
        became
    }

    /// Finishes the interrupted use, interrupting it once more on the way.
    fn finish(&mut self, what: &str) {
        let finish = self.line("finish", &["admin-1", "admin-2"], &[]);
        let at = usize::try_from(1 + self.rng.below(80)).unwrap();
        let interrupted = self.hsm.run(InjectedHsmFault::LostAt(at), &finish, &[]);
        let output = self.dta.dta(&finish);
        assert_eq!(output.code, 0, "{what}: {interrupted:?}, {output:?}");
        assert_eq!(self.status(), (2, true), "{what}: {interrupted:?}");
    }

    /// The token has either the old user PIN, or the new one that is saved in its file.
    fn assert_somebody_has_the_user_pin(&mut self, became: AdminUseOutcome, what: &str) {
        let new = std::fs::read_to_string(self.dta.path("new-pin")).ok();
        if became == AdminUseOutcome::Done {
            assert!(new.is_some() && self.opens(new.as_ref().unwrap()), "{what}");
            return;
        }
        let one = new.is_some_and(|new| self.opens(&new)) || self.opens(&self.pin.clone());
        assert!(one, "{what}: neither user PIN opens the token");
    }

    fn opens(&mut self, pin: &str) -> bool {
        write_private(&self.dta.hsm.pin_file(), pin);
        self.dta.hsm.start_with(process::dta()).unwrap();
        let opens = self.dta.hsm.client().token_info().is_ok();
        self.dta.hsm.stop();
        opens
    }

    fn unlocks(&mut self) {
        self.dta.start();
        self.dta.unlock(&[1]);
        self.dta.audit_verify().ok();
    }
}

/// Interrupts a use at each of these points. With `is_reset`, the use also sets the user PIN.
fn break_at(
    fixture: &mut AdminFaultFixture,
    (moments, of): (&[usize], &str),
    is_reset: bool,
    run: impl Fn(&AdminFaultFixture, usize) -> CommandOutput,
) {
    let mut became = Vec::new();
    for at in moments {
        fixture.begin_anew();
        let output = run(fixture, *at);
        let what = format!("{of} {at}");
        let this = fixture.aftermath(&output, &what);
        if is_reset {
            fixture.assert_somebody_has_the_user_pin(this, &format!("{what}: {output:?}"));
        }
        became.push(this);
    }
    let count = |of: AdminUseOutcome| became.iter().filter(|this| **this == of).count();
    let [not_done, finished, done] = [
        AdminUseOutcome::NotDone,
        AdminUseOutcome::Finished,
        AdminUseOutcome::Done,
    ]
    .map(count);
    println!("{not_done} times not done, {finished} times finished, {done} times done");
    assert!(not_done > 0, "{became:?}");
    // Only a few of the writes leave the use unfinished when the disk fills up.
    assert!(finished > 0 || !is_long_run(), "{became:?}");
    fixture.unlocks();
}

fn lose_the_hsm_at_any_call(
    fixture: &mut AdminFaultFixture,
    line: fn(&AdminFaultFixture) -> Vec<String>,
    is_reset: bool,
) {
    fixture
        .hsm
        .run(InjectedHsmFault::None, &line(fixture), &[])
        .ok();
    let calls = fixture.hsm.calls();
    assert!(calls > 20, "{calls} calls were seen");
    let of = format!("of {calls}, call");
    break_at(
        fixture,
        (&failure_points(calls), &of),
        is_reset,
        |fixture, at| {
            fixture
                .hsm
                .run(InjectedHsmFault::LostAt(at), &line(fixture), &[])
        },
    );
}

#[test]
fn the_hsm_lost_at_any_call_of_a_renewal_has_the_so_pin_of_the_old_set_or_of_the_new_one() {
    lose_the_hsm_at_any_call(
        &mut AdminFaultFixture::new("renewing"),
        AdminFaultFixture::renewal,
        false,
    );
}

#[test]
fn the_hsm_lost_at_any_call_of_a_reset_has_a_user_pin_and_a_so_pin_that_somebody_has() {
    lose_the_hsm_at_any_call(
        &mut AdminFaultFixture::new("resetting"),
        AdminFaultFixture::reset,
        true,
    );
}

fn fill_the_disk_at_any_write(
    fixture: &mut AdminFaultFixture,
    line: fn(&AdminFaultFixture) -> Vec<String>,
    is_reset: bool,
) {
    // The disk has the state directory, the new shares and the new PIN, but not the token.
    let disk = FullDisk::new();
    let full = |fixture: &AdminFaultFixture, at: usize| {
        disk.fill_at(at);
        let place = fixture.dta.arg("");
        fixture.hsm.run(
            InjectedHsmFault::None,
            &line(fixture),
            &disk.environment(&place),
        )
    };

    full(fixture, NEVER).ok();
    let writes = disk.writes();
    assert!(writes > 10, "{writes} writes were seen");
    let of = format!("of {writes}, write");
    break_at(fixture, (&failure_points(writes), &of), is_reset, full);
}

#[test]
fn a_disk_full_at_any_write_of_a_renewal_leaves_the_old_set_or_the_new_one_in_force() {
    fill_the_disk_at_any_write(
        &mut AdminFaultFixture::new("renewfull"),
        AdminFaultFixture::renewal,
        false,
    );
}

#[test]
fn a_disk_full_at_any_write_of_a_reset_leaves_a_user_pin_and_a_so_pin_that_somebody_has() {
    fill_the_disk_at_any_write(
        &mut AdminFaultFixture::new("resetfull"),
        AdminFaultFixture::reset,
        true,
    );
}
