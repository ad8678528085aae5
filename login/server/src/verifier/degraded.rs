//! The protections that can fail while a verifier goes on serving.
//!
//! `dta status`, `dta doctor`, the console, the gauge `dta_degraded` and the alert `DtaDegraded` show whatever this enum
//! reports. No message names a user. The console leaves out what follows a message's first colon.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use base::degraded::{DegradedLevel, DegradedReport};
use base::files::{self, FileError};
use base::plural::pluralise;
use base::sync::lock;
use login::{LoginContext, RollbackAlarm};

use super::config::PermitSetting;
use super::state::{VerifierContext, VerifierStatus};
use super::{database, status_text};

/// This condition has an alert of its own, `DtaLoginRolledBack`, and its own place in the console. It is also the
/// health's reason while a rollback stops the sign-ins.
pub const ROLLED_BACK: &str = "rolled-back";

/// The console links this condition to the list of those devices.
pub const DEVICES_UNREVIEWED: &str = "devices-unreviewed";

/// A protection of the login service that has failed.
#[derive(Debug)]
pub enum VerifierCondition {
    RolledBack(RollbackAlarm),
    /// The only verifier has started without an anchor.
    NoAnchor,
    /// No file says that this `state_dir` has had a database.
    SetUpNotMarked {
        marker: PathBuf,
        state_dir: PathBuf,
    },
    CommitsNotDurable {
        risk: &'static str,
    },
    /// `dta login resume` has ended the wait for these D-TAs.
    RevocationListsSkipped {
        dtas: Vec<String>,
    },
    RequestsUnattributed {
        warning: String,
    },
    AccessNotRevoked {
        reason: String,
    },
    /// The other verifiers had other settings for as long as they ran.
    SettingsNotEnforced,
    ApplicationsNotSaved {
        reason: String,
    },
    /// So many users have a device that descends from a revoked one, and that nobody has decided to keep.
    DevicesUnreviewed {
        users: usize,
    },
    LogoutsFailing {
        apps: Vec<String>,
    },
    LogoutsGivenUp {
        count: u32,
    },
    EmailsFailing {
        count: u32,
    },
    EmailsGivenUp {
        count: u32,
    },
    /// Unlike the two above, this covers invitations.
    MailCommandFailing,
    SmsFailing,
    SecretFileShared(FileError),
    ProofNotRequired,
    PermitsOff,
}

impl VerifierCondition {
    pub fn report(&self) -> DegradedReport {
        let (condition, message, remedy): (_, String, String) = match self {
            Self::RolledBack(alarm) => (
                ROLLED_BACK,
                status_text::rollback_alarm(alarm),
                status_text::CHECK_LOST_CHANGES.into(),
            ),
            Self::NoAnchor => (
                "no-anchor",
                "the only verifier has started with an empty state directory, so it can miss a rollback of the database \
                 that happens while it is replaced"
                    .into(),
                "keep `state_dir` on a persistent volume and restart the verifier, or run a second verifier".into(),
            ),
            Self::SetUpNotMarked { marker, state_dir } => (
                "set-up-not-marked",
                format!(
                    "a lost state directory would be taken for a new one, and replaced with an empty database: the \
                     verifier cannot write {}",
                    marker.display()
                ),
                format!("create that file, with the one line {}", state_dir.display()),
            ),
            Self::CommitsNotDurable { risk } => (
                "commits-not-durable",
                format!("PostgreSQL can lose commits: {risk}"),
                status_text::MAKE_DURABLE.into(),
            ),
            Self::RevocationListsSkipped { dtas } => (
                "revocation-lists-skipped",
                format!(
                    "sign-ins were resumed after a restore without the revocation list of {}, so a revoked device may \
                     sign in",
                    dtas.join(", ")
                ),
                "have the D-TA's operators start and unlock it; the verifier keeps asking for the list".into(),
            ),
            Self::RequestsUnattributed { warning } => (
                "requests-unattributed",
                warning.clone(),
                "compare your enrolments with the numbers of shares and revocations that `dta request log` reports, \
                 and then run `dta login acknowledge`"
                    .into(),
            ),
            Self::AccessNotRevoked { reason } => (
                "access-not-revoked",
                format!("tokens and invitations that the new settings no longer allow are not revoked yet: {reason}"),
                "fix that error; the verifier keeps trying".into(),
            ),
            Self::SettingsNotEnforced => (
                "settings-not-enforced",
                "no other verifier has confirmed this verifier's settings, so removed keys may still open the database"
                    .into(),
                "check verifier.toml on this machine, and reload the verifier".into(),
            ),
            Self::ApplicationsNotSaved { reason } => (
                "applications-not-saved",
                format!(
                    "a rollback of the database could bring back removed applications and old secrets: cannot save \
                     the applications: {reason}"
                ),
                "check that `state_dir` is writable, and that its disk has free space; the verifier keeps trying".into(),
            ),
            Self::DevicesUnreviewed { users } => (
                DEVICES_UNREVIEWED,
                format!(
                    "a device that was added from a revoked one may be an attacker's, and can still sign in for {}",
                    pluralise(*users, "user")
                ),
                "`dta user list` marks them with `to review`; ask each owner, and then run `dta user keep` or \
                 `dta user revoke` for the device"
                    .into(),
            ),
            Self::LogoutsFailing { apps } => (
                "logouts-failing",
                format!(
                    "back-channel logouts to {} are failing, so signed-out and disabled users stay signed in there",
                    apps.join(", ")
                ),
                "`dta user events` shows why; fix the application or its address. The verifier keeps trying for a day"
                    .into(),
            ),
            Self::LogoutsGivenUp { count } => (
                "logouts-given-up",
                format!(
                    "gave up {}, so signed-out and disabled users may still be signed in at an application",
                    pluralise(*count, "back-channel logout")
                ),
                "end the sessions that `dta user events` lists as `logout-dropped` in their applications, and then run \
                 `dta login acknowledge`"
                    .into(),
            ),
            Self::EmailsFailing { count } => (
                "emails-failing",
                format!(
                    "`mail_command` has not accepted {}, so users may not hear of new devices on their accounts",
                    pluralise(*count, "email")
                ),
                "the verifier's log shows why; fix the command or the mail server. The verifier keeps trying for a week"
                    .into(),
            ),
            Self::EmailsGivenUp { count } => (
                "emails-given-up",
                format!(
                    "gave up {}, so users may not have heard of new devices on their accounts",
                    pluralise(*count, "email")
                ),
                "ask the users that `dta user events` lists with `mail-dropped` to check their devices, and then run \
                 `dta login acknowledge`"
                    .into(),
            ),
            Self::MailCommandFailing => (
                "mail-command-failing",
                "no email is going out, so invitations do not arrive: `mail_command` keeps failing".into(),
                "the verifier's log shows why; fix the command or the mail server. This ends with the next email that \
                 is accepted, or with a reload"
                    .into(),
            ),
            Self::SmsFailing => (
                "sms-failing",
                "`sms_command` did not accept the last text message".into(),
                "the verifier's log shows why; fix the command, and then send a message or reload the verifier".into(),
            ),
            Self::SecretFileShared(error) => (
                "secret-file-shared",
                error.to_string(),
                error.remedy().unwrap_or_default().to_string(),
            ),
            Self::ProofNotRequired => (
                "proof-not-required",
                "sign-ins are accepted without the device's identity proof (proof of x). Any account can therefore \
                 test ten PIN guesses a month against a stolen device token"
                    .into(),
                "once your own programs send the proof, remove `require_proof = false`, and reload".into(),
            ),
            Self::PermitsOff => (
                "permits-off",
                "sign-ins need no time permit, so the D-TAs cannot stop a device or the login service".into(),
                "when the D-TAs are back, remove `permits = \"off\"` from verifier.toml, and reload".into(),
            ),
        };

        DegradedReport {
            condition: condition.to_owned(),
            level: match self {
                Self::RolledBack(_) => DegradedLevel::Fail,
                _ => DegradedLevel::Warn,
            },
            message,
            remedy,
        }
    }
}

impl VerifierStatus {
    /// The conditions that the verifier has sent, and those that the other members imply. A verifier of release 0.8.0
    /// or earlier sends only those members, and the commands of a later release run beside it during an upgrade.
    pub fn conditions(&self) -> Vec<DegradedReport> {
        let mut implied = Vec::from_iter(self.counts.rollback.map(VerifierCondition::RolledBack));
        if let Some(logs) = &self.logs
            && let Some(warning) = status_text::unattributed_warning(&logs.findings)
        {
            implied.push(VerifierCondition::RequestsUnattributed { warning });
        }
        if let Some(cluster) = &self.cluster
            && let Some(risk) = status_text::risk_of_lost_commits(&cluster.durability)
        {
            implied.push(VerifierCondition::CommitsNotDurable { risk });
        }

        let mut all = Vec::from_iter(implied.iter().map(VerifierCondition::report));
        all.retain(|one| {
            !self
                .degraded
                .iter()
                .any(|sent| sent.condition == one.condition)
        });
        all.extend_from_slice(&self.degraded);
        all
    }

    /// The conditions about notifications that were given up, which `dta login acknowledge` ends.
    pub fn undelivered_conditions(&self) -> Vec<DegradedReport> {
        let login::UndeliveredCounts { logouts, emails } = self.counts.undelivered;
        let conditions = [
            (logouts > 0).then_some(VerifierCondition::LogoutsGivenUp { count: logouts }),
            (emails > 0).then_some(VerifierCondition::EmailsGivenUp { count: emails }),
        ];
        conditions
            .iter()
            .flatten()
            .map(VerifierCondition::report)
            .collect()
    }
}

impl VerifierContext {
    /// Every condition that holds right now. This blocks.
    pub(super) fn degraded(&self, status: &VerifierStatus) -> login::Result<Vec<DegradedReport>> {
        let mut found = self.with_login(conditions_in_database)?;
        found.extend(self.verifier.enforcement_conditions());
        found.extend(self.conditions_of_this_machine(status));

        Ok([
            status.conditions(),
            status.undelivered_conditions(),
            found.iter().map(VerifierCondition::report).collect(),
            self.verifier.file.degraded(),
            self.loaded.customer_file.degraded(),
        ]
        .concat())
    }

    fn conditions_of_this_machine(&self, status: &VerifierStatus) -> Vec<VerifierCondition> {
        let (verifier, config) = (&self.verifier, &self.loaded.config);
        let mut found = Vec::new();

        match &status.cluster {
            // Another verifier that keeps running is a witness of the database's history.
            Some(cluster) if verifier.started_without_anchor && cluster.verifiers.len() < 2 => {
                found.push(VerifierCondition::NoAnchor);
            }
            // The rows in PostgreSQL outlive the state directory, so there the marker protects little.
            Some(_) => {}
            None => found.extend(database::missing_marker(
                &config.state_dir,
                verifier.file.path(),
            )),
        }

        if let Some(reason) = lock(&verifier.cluster_state).save_failure.clone() {
            found.push(VerifierCondition::ApplicationsNotSaved { reason });
        }
        if lock(&verifier.mail_health).is_down() {
            found.push(VerifierCondition::MailCommandFailing);
        }
        if verifier.sms_failed.load(Ordering::Relaxed) {
            found.push(VerifierCondition::SmsFailing);
        }
        // Whoever reads the message has another working directory.
        for path in config.secret_files().flat_map(std::path::absolute) {
            if let Err(error) = files::check_secret_permissions(&path) {
                found.push(VerifierCondition::SecretFileShared(error));
            }
        }
        if !config.require_proof {
            found.push(VerifierCondition::ProofNotRequired);
        }
        if matches!(config.permits, PermitSetting::Off) {
            found.push(VerifierCondition::PermitsOff);
        }
        found
    }
}

fn conditions_in_database(login: &LoginContext<'_>) -> login::Result<Vec<VerifierCondition>> {
    let mut found = Vec::new();

    let dtas = login.skipped_dtas()?;
    if !dtas.is_empty() {
        found.push(VerifierCondition::RevocationListsSkipped { dtas });
    }
    let users = login.users_to_review()?.len();
    if users > 0 {
        found.push(VerifierCondition::DevicesUnreviewed { users });
    }
    let apps = login.apps_with_failing_logouts()?;
    if !apps.is_empty() {
        found.push(VerifierCondition::LogoutsFailing { apps });
    }
    let count = login.count_failing_emails()?;
    if count > 0 {
        found.push(VerifierCondition::EmailsFailing { count });
    }
    Ok(found)
}
