//! Carries out the operator's requests.

use base::Hash;
use base::sync::lock;
use futures_util::StreamExt;
use futures_util::stream;
use login::app_registry::{AppChange, AppComparison, KnownApps};
use login::imports::ImportList;
use login::settings::RegisteredApp;
use login::users::UserUpdate;
use login::{DeviceEndReason, Error, LoginContext, Result, User};
use sql::block_in_place;

use super::{
    AppListResponse, LoginOperatorRequest, LoginOperatorResponse, UNKNOWN_REQUEST, UserView,
    invitations,
};
use crate::verifier::cluster_sync::{ClusterSyncTrigger, OTHER_KEY, OTHER_KEY_REMEDY};
use crate::verifier::config::Config;
use crate::verifier::state::{VerifierContext, VerifierStatus};

const NO_ADMINISTRATOR: &str = "no administrator can sign in to the console. An administrator must be enabled, have a device, and belong to both \
    `help_desk.admin_group` and a group that may use the console";

pub(in crate::verifier) async fn answer(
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

pub(in crate::verifier) async fn execute(
    context: &VerifierContext,
    request: LoginOperatorRequest,
) -> Result<LoginOperatorResponse> {
    Ok(match request {
        LoginOperatorRequest::Version => LoginOperatorResponse::Version(env!("CARGO_PKG_VERSION")),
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
                UserView::detailed(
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
                login.keep_devices(user, &devices, None)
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
        LoginOperatorRequest::Add(person, delivery) => {
            invitations::add_user(context, person, delivery).await?
        }
        LoginOperatorRequest::Invite(name, delivery) => {
            invitations::invite(context, &name, delivery).await?
        }
        LoginOperatorRequest::InviteBySms { name, life, number } => {
            invitations::invite_by_sms(context, &name, life, &number).await?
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
            enables_nobody,
        } => {
            let list = ImportList {
                people: &people,
                force,
                spared: spared.as_deref(),
                enables_nobody,
            };
            match dry_run {
                true => invitations::preview_import(context, list)?,
                false => invitations::import(context, list, delivery).await?,
            }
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

/// Runs `work` on an existing user, and returns the user as they are then.
fn change_user(
    context: &VerifierContext,
    name: &str,
    work: impl FnOnce(&LoginContext<'_>, &User) -> Result<()>,
) -> Result<LoginOperatorResponse> {
    context.run_blocking(|login| {
        work(login, &login.require_user(name)?)?;
        UserView::detailed(login, login.require_user(name)?).map(LoginOperatorResponse::Owner)
    })
}
