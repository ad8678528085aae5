//! What an operator can request through the operator socket, and what each request returns.

use std::fs::File;

use base::Hash;
use base::sync::lock;
use client::AcceptedLog;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use login::api::{DeviceView, SessionView};
use login::app_registry::{AppChange, AppComparison, AppRegistryCommand, KnownApps};
use login::cluster_members::ClusterMember;
use login::email::{EmailMessage, PhoneNumber};
pub use login::imports::InvitationDelivery;
use login::imports::{ImportChanges, ImportList, shared_address_warning};
use login::invitations::Invitation;
use login::provenance::{EmailAddressSource, UserProvenance};
use login::settings::RegisteredApp;
use login::users::UserUpdate;
use login::{
    DailyLoginCounts, DeviceEndReason, Error, EventFilter, JobLease, LoginContext, LoginEvent,
    Result, Seconds, SecretText, User, UserFilter,
};
use serde::{Deserialize, Serialize};
use sql::block_in_place;

use super::cluster_sync::{ClusterSyncTrigger, OTHER_KEY, OTHER_KEY_REMEDY};
use super::config::Config;
use super::help_desk::ConsoleMembership;
use super::state::{VerifierContext, VerifierStatus};

/// Room for the JSON of any list within the limits of `login::roster`, even if every character needs an escape.
pub(crate) const MAX_REQUEST_LEN: usize = 1 << 30;
/// What every release answers to a request that it does not know.
pub const UNKNOWN_REQUEST: &str =
    "the verifier does not recognise this command; restart it after an upgrade";
const NO_ADMINISTRATOR: &str = "no administrator can sign in to the console. An administrator must be enabled, have a device, and belong to both \
    `help_desk.admin_group` and a group that may use the console";
/// After this many failures in a row, the remaining invitations are printed instead.
const MAX_EMAIL_FAILURES: u32 = 3;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum LoginOperatorRequest {
    /// These return a [`VerifierStatus`].
    Status,
    /// Stops waiting for the D-TAs' lists after a restore.
    Resume,
    /// Has all verifiers accept a D-TA's new log, and gives that D-TA the revocations that it has lost.
    AcceptLog {
        dta: String,
        /// `None` if only the revocations are left to do.
        log: Option<AcceptedLog>,
        /// What the operator was shown, for the event.
        detail: String,
    },
    /// Ends the alarm for the unknown requests up to this number.
    Acknowledge(u64),
    /// Ends the alarm about this rollback. Returns nothing.
    AcknowledgeRollback(login::RollbackAlarm),
    /// Ends the warning about this many notifications that were given up. Returns nothing.
    AcknowledgeUndelivered(login::UndeliveredCounts),
    /// Notes a request that a command is about to make with a `customer.toml` in this directory. Returns nothing.
    Note {
        note: Hash,
        directory: std::path::PathBuf,
    },
    /// Says that the login will get this signing key, under which it has sent nothing without a note. Returns nothing.
    ExpectKey {
        keyid: String,
        made: Seconds,
    },
    /// Has the login warn that these old customers may still be served. Returns nothing.
    AwaitSuspension(std::collections::BTreeSet<String>),
    /// Ends the warning about these old customers. Returns nothing.
    ConfirmSuspension(std::collections::BTreeSet<String>),
    Reload,
    /// Returns a copy of the database, as an SQLite file.
    Backup,
    /// These return [`UserView`]s: all users, or the affected users with their affected devices.
    List,
    Search {
        text: String,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<UserFilter>,
    },
    Show(String),
    Rename {
        name: String,
        to: String,
    },
    /// Returns the user as they were.
    Remove(String),
    Change(UserUpdate),
    /// Changes the user, and then adds and removes single groups.
    Regroup {
        person: UserUpdate,
        join: Vec<String>,
        leave: Vec<String>,
        /// The version of the user that the operator was shown before a promotion.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
    Disable(String),
    Enable(String),
    Revoke {
        name: String,
        devices: Vec<String>,
        lost: bool,
        /// The devices that stay although they are in the line of a lost one.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keep: Vec<String>,
    },
    /// Ends the review of devices that descend from a revoked one.
    Keep {
        name: String,
        devices: Vec<String>,
    },
    /// The users who have a device that needs review.
    ToReview,
    EndSession {
        name: String,
        id: String,
    },
    EndAllSessions(String),
    Clean {
        from: Seconds,
        to: Seconds,
        dry_run: bool,
    },
    /// These return an [`InvitationOutcome`].
    Add(UserUpdate, InvitationDelivery),
    Invite(String, InvitationDelivery),
    InviteBySms {
        name: String,
        life: Seconds,
        number: PhoneNumber,
    },
    Import {
        people: Vec<UserUpdate>,
        delivery: InvitationDelivery,
        force: bool,
        dry_run: bool,
        /// See [`ImportList::spared`]. An earlier release refuses the request, since it would disable these users.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        spared: Option<Vec<UserUpdate>>,
    },
    /// Returns nothing.
    ImportEnded {
        failure: Option<String>,
        next_within: Option<Seconds>,
    },
    /// Returns [`LoginEvent`]s.
    Events {
        name: Option<String>,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<EventFilter>,
    },
    /// Returns a [`DailyLoginCounts`] for each of the last days.
    Days(u16),
    /// Returns a warning for each of these groups that no user has.
    Doubts(Vec<String>),
    /// Returns a warning for each group, resource and scope that the settings name, and that does not exist. With an id,
    /// only that application's settings count.
    CheckSettings(Option<String>),
    /// Returns a warning if no administrator gets into the console.
    CheckAdministrators,
    /// These return [`AppListResponse`].
    Apps,
    ChangeApp(Box<AppRegistryCommand>),
    /// Puts the `[[app]]` tables of the last reload in force, as they are.
    ApplyTables,
    /// Puts the file's tables in force and reloads the rest, unless [`AppComparison::seen`] would now be another.
    ApplyAsSeen(Hash),
    /// Returns a [`AppComparison`] of the file's tables with the applications in force.
    CompareTables,
    /// Returns a [`AppComparison`] with what a reload would change.
    CompareEdits,
}

impl LoginOperatorRequest {
    /// A verifier whose signing key is not the instance's would create invitations that no other accepts.
    fn needs_instance_key(&self) -> bool {
        matches!(
            self,
            Self::Add(..) | Self::Invite(..) | Self::InviteBySms { .. } | Self::Import { .. }
        )
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct AppListResponse {
    /// The applications in force.
    pub apps: Vec<RegisteredApp>,
    /// The ids for which this machine's tables say something else.
    pub differing: Vec<String>,
    /// The verifiers that read the applications only from their own files.
    pub of_earlier_releases: Vec<String>,
}

impl AppListResponse {
    pub(super) fn new(known: &KnownApps, members: &[ClusterMember]) -> Self {
        let earlier = members.iter().filter(|one| one.is_older_release());
        Self {
            apps: known.apps(),
            differing: known.differing_ids(),
            of_earlier_releases: earlier.map(|one| one.name.clone()).collect(),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct UserView {
    #[serde(flatten)]
    pub user: User,
    pub devices: Vec<DeviceView>,
    /// Only for a single user: others who have the same address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares_address_with: Vec<String>,
    /// Only for a single user, and not from a verifier of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<UserProvenance>,
    /// Where the user is signed in. Only for a single user, and not from a verifier of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions: Option<Vec<SessionView>>,
    /// Whether the help desk may enable the user. Only for a single user who is disabled, and not from a verifier of 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled_by_help_desk: Option<bool>,
}

impl From<(User, Vec<DeviceView>)> for UserView {
    fn from((user, devices): (User, Vec<DeviceView>)) -> Self {
        Self {
            user,
            devices,
            shares_address_with: Vec::new(),
            provenance: None,
            sessions: None,
            disabled_by_help_desk: None,
        }
    }
}

impl UserView {
    /// `None` unless somebody gave the user's mail address at the console.
    pub fn address_source(&self) -> Option<&EmailAddressSource> {
        self.provenance.as_ref()?.address.as_ref()
    }

    /// What somebody must see before they put the user into a protected group.
    pub fn through_help_desk(&self) -> &[String] {
        self.provenance
            .as_ref()
            .map_or(&[], |known| &known.through_help_desk)
    }

    /// The version to name in a request that should apply only while the user is as shown.
    pub fn version(&self) -> Option<&str> {
        Some(&self.provenance.as_ref()?.version)
    }
}

#[derive(Serialize, Deserialize)]
pub struct InvitationOutcome {
    #[serde(flatten)]
    pub changes: ImportChanges,
    pub invitations: Vec<InvitationView>,
}

#[derive(Serialize, Deserialize)]
pub struct InvitationView {
    pub name: String,
    pub email: Option<String>,
    pub expires: Seconds,
    /// `None` if the invitation was mailed.
    pub url: Option<SecretText>,
    pub mail_failed: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum LoginOperatorResponse {
    Nothing,
    Status(VerifierStatus),
    Owner(UserView),
    Owners(Vec<UserView>),
    Outcome(InvitationOutcome),
    Events(Vec<LoginEvent>),
    Days(Vec<DailyLoginCounts>),
    Apps(AppListResponse),
    Comparison(AppComparison),
    Membership(ConsoleMembership),
    Warnings(Vec<String>),
    Administration(super::administration::ConsoleAdminResponse),
    /// The backup file and its length.
    #[serde(skip)]
    Backup(File, u64),
    /// JSON that is too long to keep in memory.
    #[serde(skip)]
    Parts(BoxStream<'static, Vec<u8>>),
}

pub(super) async fn answer(
    context: &VerifierContext,
    body: &[u8],
) -> Result<LoginOperatorResponse> {
    let request: LoginOperatorRequest =
        serde_json::from_slice(body).map_err(|_| Error::Broken(UNKNOWN_REQUEST.to_owned()))?;
    if request.needs_instance_key() && context.verifier.has_wrong_key() {
        return Err(Error::Broken(format!("{OTHER_KEY}; {OTHER_KEY_REMEDY}")));
    }
    execute(context, request).await
}

pub(super) async fn execute(
    context: &VerifierContext,
    request: LoginOperatorRequest,
) -> Result<LoginOperatorResponse> {
    Ok(match request {
        LoginOperatorRequest::Status => {
            context.refresh_dta_records().await;
            // Only a write shows that a standby confirms.
            if context.verifier.database.is_shared() {
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "a failure becomes the state"
                )]
                let _ = context.check_and_report();
            }
            LoginOperatorResponse::Status(context.status().await?)
        }
        LoginOperatorRequest::Resume => LoginOperatorResponse::Status(resume(context).await?),
        LoginOperatorRequest::AcceptLog { dta, log, detail } => {
            if let Some(log) = log {
                let authority = log.authority.to_string();
                context
                    .run_blocking(|login| login.accept_log((&dta, &authority), &log, &detail))?;
            }
            context.requeue_lost_revocations(&dta).await?;
            LoginOperatorResponse::Status(context.status().await?)
        }
        LoginOperatorRequest::Acknowledge(last) => {
            context.run_blocking(|login| login.acknowledge(last))?;
            LoginOperatorResponse::Status(context.status().await?)
        }
        LoginOperatorRequest::AcknowledgeRollback(shown) => {
            context.run_blocking(|login| login.acknowledge_rollback(shown))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::AcknowledgeUndelivered(shown) => {
            context.run_blocking(|login| login.acknowledge_undelivered(shown))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::Note { note, directory } => {
            if !context.loaded.config.has_customer_in(&directory) {
                return Err(Error::Mistake(
                    "the command used a copy of the login service's files, not the originals"
                        .to_owned(),
                ));
            }
            context.run_blocking(|login| login.record_own_request(note))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::ExpectKey { keyid, made } => {
            context.run_blocking(|login| login.mark_recorded_since(&keyid, made))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::AwaitSuspension(customers) => {
            context.run_blocking(|login| login.await_suspension(&customers))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::ConfirmSuspension(customers) => {
            context.run_blocking(|login| login.confirm_suspension(&customers))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::Reload => {
            reload(context, None).await?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::Backup => {
            let (file, length) = context.run_blocking(|login| login.backup())?;
            LoginOperatorResponse::Backup(file, length)
        }
        LoginOperatorRequest::Apps => change_apps(context, AppChange::None)?,
        LoginOperatorRequest::ChangeApp(command) => {
            let apps = change_apps(context, AppChange::Command(&command))?;
            block_in_place(|| mark_tables_in_effect(context));
            apps
        }
        LoginOperatorRequest::ApplyTables => change_apps(context, AppChange::Apply)?,
        LoginOperatorRequest::ApplyAsSeen(seen) => {
            reload(context, Some(seen)).await?;
            change_apps(context, AppChange::None)?
        }
        LoginOperatorRequest::CompareTables => {
            compare_apps(context, |known, tables, _| known.compare(tables))?
        }
        LoginOperatorRequest::CompareEdits => compare_apps(context, KnownApps::compare_edits)?,
        LoginOperatorRequest::List => list_users(context.clone())?,
        LoginOperatorRequest::Show(name) => change_user(context, &name, |_, _| Ok(()))?,
        LoginOperatorRequest::Change(person) => change_user(context, &person.name, |login, _| {
            login.check_language(&person)?;
            login.save_user(&person).map(drop)
        })?,
        LoginOperatorRequest::Regroup {
            person,
            join,
            leave,
            seen,
        } => change_user(context, &person.name, |login, user| {
            login.check_language(&person)?;
            login.with_user_lock(user.id, |_| {
                seen.iter()
                    .try_for_each(|seen| login.ensure_user_unchanged(user.id, seen))?;
                login
                    .update_user_and_groups(user.id, &person, &join, &leave)
                    .map(drop)
            })
        })?,
        LoginOperatorRequest::Doubts(groups) => LoginOperatorResponse::Warnings(
            context.run_blocking(|login| login.group_warnings(&groups))?,
        ),
        LoginOperatorRequest::CheckSettings(app) => LoginOperatorResponse::Warnings(
            context.run_blocking(|login| login.settings_warnings(app.as_deref()))?,
        ),
        LoginOperatorRequest::CheckAdministrators => {
            let lacks = context.run_blocking(|login| login.lacks_an_administrator())?;
            LoginOperatorResponse::Warnings(Vec::from_iter(
                lacks.then(|| NO_ADMINISTRATOR.to_owned()),
            ))
        }
        LoginOperatorRequest::Search {
            text,
            most: limit,
            filter,
        } => {
            let filter = filter.unwrap_or_default();
            let found = context.run_blocking(|login| login.search_users(&text, filter, limit))?;
            LoginOperatorResponse::Owners(found.into_iter().map(UserView::from).collect())
        }
        LoginOperatorRequest::Rename { name, to } => {
            LoginOperatorResponse::Owner(context.run_blocking(|login| {
                user_view(
                    login,
                    login.update_user(login.require_user(&name)?.id, &UserUpdate::named(&to))?,
                )
            })?)
        }
        LoginOperatorRequest::Remove(name) => {
            LoginOperatorResponse::Owner(context.run_blocking(|login| {
                let user = login.require_user(&name)?;
                let devices = login.devices(user.id)?;
                login
                    .remove_user(user.id)
                    .map(|()| UserView::from((user, devices)))
            })?)
        }
        LoginOperatorRequest::Days(count) => LoginOperatorResponse::Days(
            context.run_blocking(|login| login.daily_counts(count.into()))?,
        ),
        LoginOperatorRequest::Disable(name) => {
            change_user(context, &name, |login, user| login.disable_user(user.id))?
        }
        LoginOperatorRequest::Enable(name) => {
            change_user(context, &name, |login, user| login.enable_user(user.id))?
        }
        LoginOperatorRequest::Revoke {
            name,
            devices,
            lost,
            keep,
        } => {
            let reason = if lost {
                DeviceEndReason::Lost
            } else {
                DeviceEndReason::Replaced
            };
            change_user(context, &name, |login, user| {
                login.revoke_except(user, &devices, reason, &keep, None)
            })?;
            context.send_pending_revocations().await?;
            change_user(context, &name, |_, _| Ok(()))?
        }
        LoginOperatorRequest::Keep { name, devices } => {
            change_user(context, &name, |login, user| {
                login.keep_devices(user, &devices)
            })?
        }
        LoginOperatorRequest::ToReview => {
            let found = context.run_blocking(|login| login.users_to_review())?;
            LoginOperatorResponse::Owners(found.into_iter().map(UserView::from).collect())
        }
        LoginOperatorRequest::EndSession { name, id } => {
            change_user(context, &name, |login, user| {
                login.end_one_session(user.id, &id)
            })?
        }
        LoginOperatorRequest::EndAllSessions(name) => {
            change_user(context, &name, |login, user| {
                login.end_all_sessions(user.id)
            })?
        }
        LoginOperatorRequest::Clean { from, to, dry_run } => {
            let ended =
                context.run_blocking(|login| login.clean_up_compromise(from, to, dry_run))?;
            context.verifier.wake_up();
            let with_one = |(user, device)| UserView::from((user, vec![device]));
            LoginOperatorResponse::Owners(ended.into_iter().map(with_one).collect())
        }
        LoginOperatorRequest::Add(
            person,
            InvitationDelivery {
                life: lifetime,
                by_mail,
            },
        ) => {
            let (made, others) = context.run_blocking(|login| {
                login.check_language(&person)?;
                let made = login
                    .atomically(|| login.invite(login.add_user(&person)?.id, lifetime, by_mail))?;
                login
                    .users_sharing_address(&made.user)
                    .map(|others| (made, others))
            })?;

            let changes = ImportChanges {
                warnings: others
                    .iter()
                    .map(|other| shared_address_warning(&person.name, other))
                    .collect(),
                added: vec![person.name],
                ..ImportChanges::default()
            };
            deliver_invitations(context, (changes, vec![made]), None).await?
        }
        LoginOperatorRequest::Invite(
            name,
            InvitationDelivery {
                life: lifetime,
                by_mail,
            },
        ) => {
            let made = context.run_blocking(|login| {
                login.invite(login.require_user(&name)?.id, lifetime, by_mail)
            })?;
            deliver_invitations(context, (ImportChanges::default(), vec![made]), None).await?
        }
        LoginOperatorRequest::InviteBySms {
            name,
            life: lifetime,
            number,
        } => {
            context.ensure_sms_configured()?;
            let (made, text) = context.run_blocking(|login| {
                let made = login.invite(login.require_user(&name)?.id, lifetime, false)?;
                login.text_message(&made, false).map(|text| (made, text))
            })?;

            let is_sent = context.send_sms(&number, text).await;
            let expires = made.expires;
            let url = (!is_sent).then_some(made.url);
            let invited = InvitationView {
                name: made.user.name,
                email: None,
                expires,
                url,
                mail_failed: !is_sent,
            };

            let changes = ImportChanges {
                warnings: Vec::from_iter(context.invitation_warning().await),
                ..ImportChanges::default()
            };
            LoginOperatorResponse::Outcome(InvitationOutcome {
                changes,
                invitations: vec![invited],
            })
        }
        LoginOperatorRequest::ImportEnded {
            failure,
            next_within,
        } => {
            context
                .run_blocking(|login| login.record_import_end(failure.as_deref(), next_within))?;
            LoginOperatorResponse::Nothing
        }
        LoginOperatorRequest::Import {
            people,
            delivery,
            force,
            dry_run,
            spared,
        } => {
            let list = ImportList {
                people: &people,
                force,
                spared: spared.as_deref(),
            };

            if dry_run {
                return Ok(LoginOperatorResponse::Outcome(InvitationOutcome {
                    changes: context.run_blocking(|login| login.preview_import(list))?,
                    invitations: Vec::new(),
                }));
            }

            let lease = context.run_blocking(|login| login.begin_import(&context.verifier.name))?;
            let importing = async {
                let made = context.run_blocking(|login| login.import(&lease, list, delivery))?;
                let answer = deliver_invitations(context, made, Some(&lease)).await?;
                context
                    .run_blocking(|login| login.confirm_handout(&lease))
                    .map(|()| answer)
            };
            let answer = importing.await;

            #[expect(
                clippy::let_underscore_must_use,
                reason = "the lease runs out by itself"
            )]
            let _ = context.run_blocking(|login| login.release_lease(&lease));
            answer?
        }
        LoginOperatorRequest::Events {
            name,
            most: limit,
            filter,
        } => LoginOperatorResponse::Events(context.run_blocking(|login| {
            let user = name
                .map(|name| login.subject_of_events(&name))
                .transpose()?;
            login.filtered_events(user, &filter.unwrap_or_default(), limit)
        })?),
    })
}

fn change_apps(context: &VerifierContext, change: AppChange<'_>) -> Result<LoginOperatorResponse> {
    block_in_place(|| {
        context.record_if_failed(
            context
                .verifier
                .synchronise(ClusterSyncTrigger::Change(change), Some(&context.address)),
        )?;
        let cluster_state = lock(&context.verifier.cluster_state);
        Ok(LoginOperatorResponse::Apps(AppListResponse::new(
            &cluster_state.apps,
            &cluster_state.members,
        )))
    })
}

/// `dta app` edits `verifier.toml`, and its change needs no reload. Somebody else's edit of the tables still does.
fn mark_tables_in_effect(context: &VerifierContext) {
    let verifier = &context.verifier;
    if Config::read(verifier.file.path())
        .is_ok_and(|on_disk| lock(&verifier.cluster_state).apps.has_read(&on_disk.app))
    {
        verifier.file.mark_in_effect("app");
    }
}

/// `how` gets the tables that the file has now, and whether this verifier is alone. Nothing of the file is put in force.
fn compare_apps(
    context: &VerifierContext,
    how: fn(&KnownApps, &[RegisteredApp], bool) -> AppComparison,
) -> Result<LoginOperatorResponse> {
    let verifier = &context.verifier;
    change_apps(context, AppChange::None)?;
    block_in_place(|| {
        let (loaded, _) = verifier
            .read_again()
            .map_err(|error| Error::Mistake(base::error::error_chain(&error)))?;

        let cluster_state = lock(&verifier.cluster_state);
        let is_alone = cluster_state
            .recent_members
            .iter()
            .all(|one| one.name == verifier.name);
        Ok(LoginOperatorResponse::Comparison(how(
            &cluster_state.apps,
            &loaded.config.app,
            is_alone,
        )))
    })
}

async fn reload(context: &VerifierContext, seen: Option<Hash>) -> Result<()> {
    let reloaded = context.verifier.reload(Some(&context.address), seen).await;
    reloaded.map_err(Error::Mistake)
}

async fn resume(context: &VerifierContext) -> Result<VerifierStatus> {
    let unheard = context.run_blocking(|login| login.stop_awaiting_all())?;
    if unheard.is_empty() {
        return Err(Error::Mistake(
            "no restore is waiting for a D-TA; see `dta status LOGIN`".to_owned(),
        ));
    }

    tracing::warn!(
        ?unheard,
        by = context.address,
        "allowing sign-ins without these D-TAs' revocation lists"
    );
    context.revocation_sync.allow_logins();
    context.status().await
}

/// All users as one JSON array, read a page at a time. After a failure the array stays open, which the caller notices.
fn list_users(context: VerifierContext) -> Result<LoginOperatorResponse> {
    let first = context.run_blocking(|login| login.users_with_devices(None))?;
    let parts = stream::unfold(Some((first, b'[')), move |state| {
        let part = || {
            let (page, mut before) = state?;
            let Some((last, _)) = page.last() else {
                let end: &[u8] = if before == b'[' { b"[]" } else { b"]" };
                return Some((end.to_vec(), None));
            };

            let next = context
                .run_blocking(|login| login.users_with_devices(Some(last)))
                .ok()?;
            let mut text = Vec::new();
            for owned in page {
                text.push(std::mem::replace(&mut before, b','));
                serde_json::to_writer(&mut text, &UserView::from(owned)).ok()?;
            }
            Some((text, Some((next, before))))
        };
        std::future::ready(part())
    });

    Ok(LoginOperatorResponse::Parts(parts.boxed()))
}

fn user_view(login: &LoginContext<'_>, user: User) -> Result<UserView> {
    let by_help_desk = login.is_disabled_by_help_desk(&user)?;
    Ok(UserView {
        disabled_by_help_desk: user.is_disabled().then_some(by_help_desk),
        devices: login.devices(user.id)?,
        shares_address_with: login.users_sharing_address(&user)?,
        provenance: Some(login.provenance(&user)?),
        sessions: Some(login.sessions(user.id)?),
        user,
    })
}

/// Runs `work` on an existing user, and returns the user as they are then.
fn change_user(
    context: &VerifierContext,
    name: &str,
    work: impl FnOnce(&LoginContext<'_>, &User) -> Result<()>,
) -> Result<LoginOperatorResponse> {
    context.run_blocking(|login| {
        work(login, &login.require_user(name)?)?;
        user_view(login, login.require_user(name)?).map(LoginOperatorResponse::Owner)
    })
}

/// Mails the invitations. The operator gets those that were not sent. An import keeps its lease meanwhile.
pub(super) async fn deliver_invitations(
    context: &VerifierContext,
    (mut changes, made): (ImportChanges, Vec<Invitation>),
    lease: Option<&JobLease>,
) -> Result<LoginOperatorResponse> {
    let mut invitations = Vec::new();
    let mut unsent = Vec::new();
    let mut failures = 0;
    let mut unreached = Vec::new();
    for Invitation {
        user,
        url,
        expires,
        email_id,
        ..
    } in made
    {
        let mut is_sent = false;
        if let Some(email_id) = email_id {
            let mail = EmailMessage::invitation(&user, &url, expires, &context.loaded.settings);
            if let Some(mail) = mail.filter(|_| failures < MAX_EMAIL_FAILURES) {
                is_sent = context.send_email(&mail).await;
                failures = if is_sent { 0 } else { failures + 1 };
                if let Some(lease) = lease {
                    context.run_blocking(|login| login.renew_lease(lease))?;
                }
            }
            if is_sent {
                context.run_blocking(|login| login.mark_sent(&[email_id]))?;
            } else {
                unsent.push(email_id);
                unreached.push(user.id);
            }
        }

        invitations.push(InvitationView {
            name: user.name,
            email: user.email,
            expires,
            url: (!is_sent).then_some(url),
            mail_failed: email_id.is_some() && !is_sent,
        });
    }

    if let Some(lease) = lease {
        context.run_blocking(|login| login.record_undelivered(lease, &unreached))?;
    }
    context.run_blocking(|login| login.mark_abandoned(&unsent))?;

    if !invitations.is_empty() {
        let warning = context.invitation_warning().await;
        changes.warnings.extend(warning);
    }
    Ok(LoginOperatorResponse::Outcome(InvitationOutcome {
        changes,
        invitations,
    }))
}
