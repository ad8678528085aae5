//! The protections that can fail while a verifier goes on serving.
//!
//! The verifier sends these conditions in its status, and in the gauge `dta_degraded`, on which `DtaDegraded` fires.
//! The faults that have a metric and an alert of their own are in [`super::health`]. No report names a user.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use base::degraded::{DegradedReport, FindingLevel};
use base::files::{self, FileError};
use base::plural::pluralise;
use base::sync::lock;
use login::{LoginContext, RollbackAlarm};
use strum::{EnumDiscriminants, EnumString, IntoStaticStr};

use super::config::PermitSetting;
use super::state::{VerifierContext, VerifierStatus};
use super::{database, status_text};

/// A protection of the login service that has failed. A condition's name is that of its variant, in kebab case.
#[derive(Debug, EnumDiscriminants)]
#[strum_discriminants(
    name(VerifierConditionKind),
    derive(EnumString, IntoStaticStr),
    strum(serialize_all = "kebab-case")
)]
pub enum VerifierCondition {
    RolledBack(RollbackAlarm),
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
        use FindingLevel::{Fail, Warn};

        let kind = VerifierConditionKind::from(self);
        match self {
            Self::RolledBack(alarm) => DegradedReport::new(
                kind,
                Fail,
                status_text::rollback_alarm(alarm),
                status_text::CHECK_LOST_CHANGES,
            ),
            Self::SetUpNotMarked { marker, state_dir } => DegradedReport::new(
                kind,
                Warn,
                "a lost state directory would be taken for a new one, and replaced with an empty database",
                format!("create that file, with the one line {}", state_dir.display()),
            )
            .because(format_args!("the verifier cannot write {}", marker.display())),
            Self::CommitsNotDurable { risk } => DegradedReport::new(
                kind,
                Warn,
                "PostgreSQL can lose commits",
                status_text::MAKE_DURABLE,
            )
            .because(risk),
            Self::RevocationListsSkipped { dtas } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "sign-ins were resumed after a restore without the revocation list of {}, so a revoked device may \
                     sign in",
                    dtas.join(", ")
                ),
                "have the D-TA's operators start and unlock it; the verifier keeps asking for the list",
            ),
            Self::RequestsUnattributed { warning } => DegradedReport::new(
                kind,
                Warn,
                warning,
                "compare your enrolments with the numbers of shares and revocations that `dta request log` reports, \
                 and then run `dta login acknowledge`",
            ),
            Self::AccessNotRevoked { reason } => DegradedReport::new(
                kind,
                Warn,
                "tokens and invitations that the new settings no longer allow are not revoked yet",
                "fix that error; the verifier keeps trying",
            )
            .because(reason),
            Self::SettingsNotEnforced => DegradedReport::new(
                kind,
                Warn,
                "no other verifier has confirmed this verifier's settings, so removed keys may still open the database",
                "check verifier.toml on this machine, and reload the verifier",
            ),
            Self::ApplicationsNotSaved { reason } => DegradedReport::new(
                kind,
                Warn,
                "a rollback of the database could bring back removed applications and old secrets",
                "check that `state_dir` is writable, and that its disk has free space; the verifier keeps trying",
            )
            .because(format_args!("cannot save the applications: {reason}")),
            Self::DevicesUnreviewed { users } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "a device that was added from a revoked one may be an attacker's, and can still sign in for {}",
                    pluralise(*users, "user")
                ),
                "`dta user list` marks them with `to review`; ask each owner, and then run `dta user keep` or \
                 `dta user revoke` for the device",
            ),
            Self::LogoutsFailing { apps } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "back-channel logouts to {} are failing, so signed-out and disabled users stay signed in there",
                    apps.join(", ")
                ),
                "`dta user events` shows why; fix the application or its address. The verifier keeps trying for a day",
            ),
            Self::LogoutsGivenUp { count } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "gave up {}, so signed-out and disabled users may still be signed in at an application",
                    pluralise(*count, "back-channel logout")
                ),
                "end the sessions that `dta user events` lists as `logout-dropped` in their applications, and then run \
                 `dta login acknowledge`",
            ),
            Self::EmailsFailing { count } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "`mail_command` has not accepted {}, so users may not hear of new devices on their accounts",
                    pluralise(*count, "email")
                ),
                "the verifier's log shows why; fix the command or the mail server. The verifier keeps trying for a week",
            ),
            Self::EmailsGivenUp { count } => DegradedReport::new(
                kind,
                Warn,
                format!(
                    "gave up {}, so users may not have heard of new devices on their accounts",
                    pluralise(*count, "email")
                ),
                "ask the users that `dta user events` lists with `mail-dropped` to check their devices, and then run \
                 `dta login acknowledge`",
            ),
            Self::MailCommandFailing => DegradedReport::new(
                kind,
                Warn,
                "no email is going out, so invitations do not arrive",
                "the verifier's log shows why; fix the command or the mail server. This ends with the next email that \
                 is accepted, or with a reload",
            )
            .because("`mail_command` keeps failing"),
            Self::SmsFailing => DegradedReport::new(
                kind,
                Warn,
                "`sms_command` did not accept the last text message",
                "the verifier's log shows why; fix the command, and then send a message or reload the verifier",
            ),
            Self::SecretFileShared(error) => DegradedReport::new(
                kind,
                Warn,
                "a secret of the verifier may be open to other users",
                error.remedy().unwrap_or_default(),
            )
            .because(error),
            Self::ProofNotRequired => DegradedReport::new(
                kind,
                Warn,
                "sign-ins are accepted without the device's identity proof (proof of x). Any account can therefore \
                 test ten PIN guesses a month against a stolen device token",
                "once your own programs send the proof, remove `require_proof = false`, and reload",
            ),
            Self::PermitsOff => DegradedReport::new(
                kind,
                Warn,
                "sign-ins need no time permit, so the D-TAs cannot stop a device or the login service",
                "when the D-TAs are back, remove `permits = \"off\"` from verifier.toml, and reload",
            ),
        }
    }
}

impl VerifierStatus {
    /// The conditions that the other members imply.
    fn implied_conditions(&self) -> Vec<VerifierCondition> {
        let mut implied = Vec::from_iter(self.counts.rollback.map(VerifierCondition::RolledBack));
        if let Some(warning) = status_text::unattributed_warning(&self.logs.findings) {
            implied.push(VerifierCondition::RequestsUnattributed { warning });
        }
        if let Some(cluster) = &self.cluster
            && let Some(risk) = status_text::risk_of_lost_commits(&cluster.durability)
        {
            implied.push(VerifierCondition::CommitsNotDurable { risk });
        }
        implied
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
        let mut found = status.implied_conditions();
        found.extend(self.with_login(conditions_in_database)?);
        found.extend(self.verifier.enforcement_conditions());
        found.extend(self.conditions_of_this_machine(status));

        Ok([
            found.iter().map(VerifierCondition::report).collect(),
            status.undelivered_conditions(),
            self.verifier.file.degraded(),
            self.loaded.customer_file.degraded(),
        ]
        .concat())
    }

    fn conditions_of_this_machine(&self, status: &VerifierStatus) -> Vec<VerifierCondition> {
        let (verifier, config) = (&self.verifier, &self.loaded.config);
        let mut found = Vec::new();

        // The rows in PostgreSQL outlive the state directory, so there the marker protects little.
        if status.cluster.is_none() {
            let path = verifier.file.path();
            found.extend(database::missing_marker(&config.state_dir, path));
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
