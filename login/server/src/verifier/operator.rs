//! What an operator can request through the operator socket, and what each request returns.

use std::fs::File;

use base::Hash;
use base::sync::lock;
use client::AcceptedLog;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use login::addresses::{AddressSource, Provenance};
use login::api::{DeviceView, SessionView};
use login::crew::Member;
pub use login::imports::Delivery;
use login::imports::{Changes, List, shared_address};
use login::invitations::Invitation;
use login::mail::{Mail, PhoneNumber};
use login::registry::{AppChange, AppCommand, Comparison, KnownApps};
use login::settings::App;
use login::users::Person;
use login::{
    Ending, Error, Event, EventFilter, Lease, Login, Result, Seconds, Secret, Tally, User,
    UserFilter,
};
use serde::{Deserialize, Serialize};
use sql::block_in_place;

use super::help_desk::Membership;
use super::standing::{OTHER_KEY, OTHER_KEY_REMEDY, Occasion};
use super::state::{Context, Status};

/// Room for the JSON of any list within the limits of `login::roster`, even if every character needs an escape.
pub(crate) const LONGEST_ORDER: usize = 1 << 30;
/// What every release answers to a request that it does not know.
pub const UNKNOWN_ORDER: &str =
    "the verifier does not recognise this command; restart it after an upgrade";
const NO_ADMINISTRATOR: &str = "no administrator gets into the console; that takes an enabled user with a device, who is in `help_desk.admin_group` and in a group of the console's application";
/// After this many failures in a row, the remaining invitations are printed instead.
const MAIL_PATIENCE: u32 = 3;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Order {
    /// These return a [`Status`].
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
    /// These return [`Owner`]s: all users, or the affected users with their affected devices.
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
    Change(Person),
    /// Changes the user, and then adds and removes single groups.
    Regroup {
        person: Person,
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
    },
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
    /// These return an [`Outcome`].
    Add(Person, Delivery),
    Invite(String, Delivery),
    InviteBySms {
        name: String,
        life: Seconds,
        number: PhoneNumber,
    },
    Import {
        people: Vec<Person>,
        delivery: Delivery,
        force: bool,
        dry_run: bool,
        /// See [`List::spared`]. An earlier release refuses the request, since it would disable these users.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        spared: Option<Vec<Person>>,
    },
    /// Returns nothing.
    ImportEnded {
        failure: Option<String>,
        next_within: Option<Seconds>,
    },
    /// Returns [`Event`]s.
    Events {
        name: Option<String>,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<EventFilter>,
    },
    /// Returns a [`Tally`] for each of the last days.
    Days(u16),
    /// Returns a warning for each of these groups that no user has.
    Doubts(Vec<String>),
    /// Returns a warning for each group, resource and scope that the settings name, and that does not exist. With an id,
    /// only that application's settings count.
    CheckSettings(Option<String>),
    /// Returns a warning if no administrator gets into the console.
    CheckAdministrators,
    /// These return [`Apps`].
    Apps,
    ChangeApp(Box<AppCommand>),
    /// Puts the `[[app]]` tables of the last reload in force, as they are.
    ApplyTables,
    /// Puts the file's tables in force and reloads the rest, unless [`Comparison::seen`] would now be another.
    ApplyAsSeen(Hash),
    /// Returns a [`Comparison`] of the file's tables with the applications in force.
    CompareTables,
    /// Returns a [`Comparison`] with what a reload would change.
    CompareEdits,
}

impl Order {
    /// A verifier whose signing key is not the instance's would create invitations that no other accepts.
    fn needs_the_sites_key(&self) -> bool {
        matches!(
            self,
            Self::Add(..) | Self::Invite(..) | Self::InviteBySms { .. } | Self::Import { .. }
        )
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Apps {
    /// The applications in force.
    pub apps: Vec<App>,
    /// The ids for which this machine's tables say something else.
    pub differing: Vec<String>,
    /// The verifiers that read the applications only from their own files.
    pub of_earlier_releases: Vec<String>,
}

impl Apps {
    pub(super) fn of(known: &KnownApps, crew: &[Member]) -> Self {
        let earlier = crew.iter().filter(|one| one.is_of_an_earlier_release());
        Self {
            apps: known.apps(),
            differing: known.differing(),
            of_earlier_releases: earlier.map(|one| one.name.clone()).collect(),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Owner {
    #[serde(flatten)]
    pub user: User,
    pub devices: Vec<DeviceView>,
    /// Only for a single user: others who have the same address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares_address_with: Vec<String>,
    /// Only for a single user, and not from a verifier of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<Provenance>,
    /// Where the user is signed in. Only for a single user, and not from a verifier of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions: Option<Vec<SessionView>>,
    /// Whether the help desk may enable the user. Only for a single user who is disabled, and not from a verifier of 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled_by_help_desk: Option<bool>,
}

impl From<(User, Vec<DeviceView>)> for Owner {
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

impl Owner {
    /// `None` unless somebody gave the user's mail address at the console.
    pub fn address_source(&self) -> Option<&AddressSource> {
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
pub struct Outcome {
    #[serde(flatten)]
    pub changes: Changes,
    pub invitations: Vec<Invited>,
}

#[derive(Serialize, Deserialize)]
pub struct Invited {
    pub name: String,
    pub email: Option<String>,
    pub expires: Seconds,
    /// `None` if the invitation was mailed.
    pub url: Option<Secret>,
    pub mail_failed: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Answer {
    Nothing,
    Status(Status),
    Owner(Owner),
    Owners(Vec<Owner>),
    Outcome(Outcome),
    Events(Vec<Event>),
    Days(Vec<Tally>),
    Apps(Apps),
    Comparison(Comparison),
    Membership(Membership),
    Warnings(Vec<String>),
    Administration(super::administration::Answer),
    /// The backup file and its length.
    #[serde(skip)]
    Backup(File, u64),
    /// JSON that is too long to keep in memory.
    #[serde(skip)]
    Parts(BoxStream<'static, Vec<u8>>),
}

pub(super) async fn answer(context: &Context, body: &[u8]) -> Result<Answer> {
    let order: Order =
        serde_json::from_slice(body).map_err(|_| Error::Broken(UNKNOWN_ORDER.to_owned()))?;
    if order.needs_the_sites_key() && context.verifier.keeps_out() {
        return Err(Error::Broken(format!("{OTHER_KEY}; {OTHER_KEY_REMEDY}")));
    }
    carry_out(context, order).await
}

pub(super) async fn carry_out(context: &Context, order: Order) -> Result<Answer> {
    Ok(match order {
        Order::Status => {
            // Only a write shows that a standby confirms. A failure becomes the state.
            if context.verifier.database.is_shared() {
                let _ = context.attend();
            }
            Answer::Status(context.status().await?)
        }
        Order::Resume => Answer::Status(resume(context).await?),
        Order::AcceptLog { dta, log, detail } => {
            if let Some(log) = log {
                let authority = log.authority.to_string();
                context.on_store(|login| login.accept_log((&dta, &authority), &log, &detail))?;
            }
            context.mend_revocations(&dta).await?;
            Answer::Status(context.status().await?)
        }
        Order::Acknowledge(last) => {
            context.on_store(|login| login.acknowledge(last))?;
            Answer::Status(context.status().await?)
        }
        Order::Note { note, directory } => {
            if !context.loaded.config.has_customer_in(&directory) {
                return Err(Error::Mistake(
                    "these files are a copy of the login's".to_owned(),
                ));
            }
            context.on_store(|login| login.note_request(note))?;
            Answer::Nothing
        }
        Order::ExpectKey { keyid, made } => {
            context.on_store(|login| login.has_noted_since(&keyid, made))?;
            Answer::Nothing
        }
        Order::AwaitSuspension(customers) => {
            context.on_store(|login| login.await_suspension(&customers))?;
            Answer::Nothing
        }
        Order::ConfirmSuspension(customers) => {
            context.on_store(|login| login.confirm_suspension(&customers))?;
            Answer::Nothing
        }
        Order::Reload => {
            reload(context, None).await?;
            Answer::Nothing
        }
        Order::Backup => {
            let (file, length) = context.on_store(|login| login.backup())?;
            Answer::Backup(file, length)
        }
        Order::Apps => change_apps(context, AppChange::None)?,
        Order::ChangeApp(command) => change_apps(context, AppChange::Command(&command))?,
        Order::ApplyTables => change_apps(context, AppChange::Apply)?,
        Order::ApplyAsSeen(seen) => {
            reload(context, Some(seen)).await?;
            change_apps(context, AppChange::None)?
        }
        Order::CompareTables => compare(context, |known, tables, _| known.compare(tables))?,
        Order::CompareEdits => compare(context, KnownApps::compare_edits)?,
        Order::List => list(context.clone())?,
        Order::Show(name) => change(context, &name, |_, _| Ok(()))?,
        Order::Change(person) => change(context, &person.name, |login, _| {
            login.check_language(&person)?;
            login.save(&person).map(drop)
        })?,
        Order::Regroup {
            person,
            join,
            leave,
            seen,
        } => change(context, &person.name, |login, user| {
            login.check_language(&person)?;
            login.as_user(user.id, |_| {
                seen.iter()
                    .try_for_each(|seen| login.expect_as_seen(user.id, seen))?;
                login.regroup(user.id, &person, &join, &leave).map(drop)
            })
        })?,
        Order::Doubts(groups) => {
            Answer::Warnings(context.on_store(|login| login.doubts_about(&groups))?)
        }
        Order::CheckSettings(app) => {
            Answer::Warnings(context.on_store(|login| login.doubts_about_settings(app.as_deref()))?)
        }
        Order::CheckAdministrators => {
            let lacks = context.on_store(|login| login.lacks_an_administrator())?;
            Answer::Warnings(Vec::from_iter(lacks.then(|| NO_ADMINISTRATOR.to_owned())))
        }
        Order::Search { text, most, filter } => {
            let filter = filter.unwrap_or_default();
            let found = context.on_store(|login| login.search(&text, filter, most))?;
            Answer::Owners(found.into_iter().map(Owner::from).collect())
        }
        Order::Rename { name, to } => Answer::Owner(context.on_store(|login| {
            owner(
                login,
                login.update(login.named(&name)?.id, &Person::named(&to))?,
            )
        })?),
        Order::Remove(name) => Answer::Owner(context.on_store(|login| {
            let user = login.named(&name)?;
            let devices = login.devices(user.id)?;
            login.remove(user.id).map(|()| Owner::from((user, devices)))
        })?),
        Order::Days(count) => Answer::Days(context.on_store(|login| login.days(count.into()))?),
        Order::Disable(name) => change(context, &name, |login, user| login.disable(user.id))?,
        Order::Enable(name) => change(context, &name, |login, user| login.enable(user.id))?,
        Order::Revoke {
            name,
            devices,
            lost,
        } => {
            let ending = if lost { Ending::Lost } else { Ending::Replaced };
            change(context, &name, |login, user| {
                login.revoke(user, &devices, ending)
            })?;
            context.pay_revocations().await?;
            change(context, &name, |_, _| Ok(()))?
        }
        Order::EndSession { name, id } => change(context, &name, |login, user| {
            login.end_one_session(user.id, &id)
        })?,
        Order::EndAllSessions(name) => change(context, &name, |login, user| {
            login.end_all_sessions(user.id)
        })?,
        Order::Clean { from, to, dry_run } => {
            let ended = context.on_store(|login| login.clean(from, to, dry_run))?;
            context.verifier.wake_up();
            let with_one = |(user, device)| Owner::from((user, vec![device]));
            Answer::Owners(ended.into_iter().map(with_one).collect())
        }
        Order::Add(person, Delivery { life, by_mail }) => {
            let (made, others) = context.on_store(|login| {
                login.check_language(&person)?;
                let made =
                    login.atomically(|| login.invite(login.add(&person)?.id, life, by_mail))?;
                login.sharing_with(&made.user).map(|others| (made, others))
            })?;

            let changes = Changes {
                warnings: others
                    .iter()
                    .map(|other| shared_address(&person.name, other))
                    .collect(),
                added: vec![person.name],
                ..Changes::default()
            };
            deliver(context, (changes, vec![made]), None).await?
        }
        Order::Invite(name, Delivery { life, by_mail }) => {
            let made =
                context.on_store(|login| login.invite(login.named(&name)?.id, life, by_mail))?;
            deliver(context, (Changes::default(), vec![made]), None).await?
        }
        Order::InviteBySms { name, life, number } => {
            context.expect_sms()?;
            let (made, text) = context.on_store(|login| {
                let made = login.invite(login.named(&name)?.id, life, false)?;
                login.text_message(&made, false).map(|text| (made, text))
            })?;

            let is_sent = context.send_sms(&number, text).await;
            let expires = made.expires;
            let url = (!is_sent).then_some(made.url);
            let invited = Invited {
                name: made.user.name,
                email: None,
                expires,
                url,
                mail_failed: !is_sent,
            };

            let changes = Changes {
                warnings: Vec::from_iter(context.invitation_warning().await),
                ..Changes::default()
            };
            Answer::Outcome(Outcome {
                changes,
                invitations: vec![invited],
            })
        }
        Order::ImportEnded {
            failure,
            next_within,
        } => {
            context.on_store(|login| login.import_ended(failure.as_deref(), next_within))?;
            Answer::Nothing
        }
        Order::Import {
            people,
            delivery,
            force,
            dry_run,
            spared,
        } => {
            let list = List {
                people: &people,
                force,
                spared: spared.as_deref(),
            };

            if dry_run {
                return Ok(Answer::Outcome(Outcome {
                    changes: context.on_store(|login| login.changes_by(list))?,
                    invitations: Vec::new(),
                }));
            }

            let lease = context.on_store(|login| login.begin_import(&context.verifier.name))?;
            let importing = async {
                let made = context.on_store(|login| login.import(&lease, list, delivery))?;
                let answer = deliver(context, made, Some(&lease)).await?;
                context
                    .on_store(|login| login.handed_out(&lease))
                    .map(|()| answer)
            };
            let answer = importing.await;

            // If this fails, the lease runs out by itself.
            let _ = context.on_store(|login| login.release(&lease));
            answer?
        }
        Order::Events { name, most, filter } => Answer::Events(context.on_store(|login| {
            let user = name.map(|name| login.named(&name)).transpose()?;
            login.events_by(user.map(|user| user.id), &filter.unwrap_or_default(), most)
        })?),
    })
}

fn change_apps(context: &Context, change: AppChange<'_>) -> Result<Answer> {
    block_in_place(|| {
        context.noting(
            context
                .verifier
                .step(Occasion::Change(change), Some(&context.address)),
        )?;
        let standing = lock(&context.verifier.standing);
        Ok(Answer::Apps(Apps::of(&standing.apps, &standing.crew)))
    })
}

/// `how` gets the tables that the file has now, and whether this verifier is alone. Nothing of the file is put in force.
fn compare(context: &Context, how: fn(&KnownApps, &[App], bool) -> Comparison) -> Result<Answer> {
    let verifier = &context.verifier;
    change_apps(context, AppChange::None)?;
    block_in_place(|| {
        let (loaded, _) = verifier
            .read_again()
            .map_err(|error| Error::Mistake(base::error::causes(&error)))?;

        let standing = lock(&verifier.standing);
        let is_alone = standing.recent.iter().all(|one| one.name == verifier.name);
        Ok(Answer::Comparison(how(
            &standing.apps,
            &loaded.config.app,
            is_alone,
        )))
    })
}

async fn reload(context: &Context, seen: Option<Hash>) -> Result<()> {
    let reloaded = context.verifier.reload(Some(&context.address), seen).await;
    reloaded.map_err(Error::Mistake)
}

async fn resume(context: &Context) -> Result<Status> {
    let unheard = context.on_store(|login| login.stop_waiting())?;
    if unheard.is_empty() {
        return Err(Error::Mistake(
            "no restore is waiting for a D-TA; see `dta status LOGIN`".to_owned(),
        ));
    }

    tracing::warn!(
        ?unheard,
        by = context.address,
        "logins go on without these D-TAs' revocations"
    );
    context.hearing.let_people_in();
    context.status().await
}

/// All users as one JSON array, read a page at a time. After a failure the array stays open, which the caller notices.
fn list(context: Context) -> Result<Answer> {
    let first = context.on_store(|login| login.owners(None))?;
    let parts = stream::unfold(Some((first, b'[')), move |state| {
        let part = || {
            let (page, mut before) = state?;
            let Some((last, _)) = page.last() else {
                let end: &[u8] = if before == b'[' { b"[]" } else { b"]" };
                return Some((end.to_vec(), None));
            };

            let next = context.on_store(|login| login.owners(Some(last))).ok()?;
            let mut text = Vec::new();
            for owned in page {
                text.push(std::mem::replace(&mut before, b','));
                serde_json::to_writer(&mut text, &Owner::from(owned)).ok()?;
            }
            Some((text, Some((next, before))))
        };
        std::future::ready(part())
    });

    Ok(Answer::Parts(parts.boxed()))
}

fn owner(login: &Login<'_>, user: User) -> Result<Owner> {
    let by_help_desk = login.is_disabled_by_help_desk(&user)?;
    Ok(Owner {
        disabled_by_help_desk: user.is_disabled().then_some(by_help_desk),
        devices: login.devices(user.id)?,
        shares_address_with: login.sharing_with(&user)?,
        provenance: Some(login.provenance(&user)?),
        sessions: Some(login.sessions(user.id)?),
        user,
    })
}

/// Runs `work` on an existing user, and returns the user as they are then.
fn change(
    context: &Context,
    name: &str,
    work: impl FnOnce(&Login<'_>, &User) -> Result<()>,
) -> Result<Answer> {
    context.on_store(|login| {
        work(login, &login.named(name)?)?;
        owner(login, login.named(name)?).map(Answer::Owner)
    })
}

/// Mails the invitations. The operator gets those that were not sent. An import keeps its lease meanwhile.
pub(super) async fn deliver(
    context: &Context,
    (mut changes, made): (Changes, Vec<Invitation>),
    lease: Option<&Lease>,
) -> Result<Answer> {
    let mut invitations = Vec::new();
    let mut unsent = Vec::new();
    let mut failures = 0;
    let mut unreached = Vec::new();
    for Invitation {
        user,
        url,
        expires,
        letter,
        ..
    } in made
    {
        let mut is_sent = false;
        if let Some(letter) = letter {
            let mail = Mail::invitation(&user, &url, expires, &context.loaded.settings);
            if let Some(mail) = mail.filter(|_| failures < MAIL_PATIENCE) {
                is_sent = context.send(&mail).await;
                failures = if is_sent { 0 } else { failures + 1 };
                if let Some(lease) = lease {
                    context.on_store(|login| login.prolong(lease))?;
                }
            }
            if is_sent {
                context.on_store(|login| login.mailed(&[letter]))?;
            } else {
                unsent.push(letter);
                unreached.push(user.id);
            }
        }

        invitations.push(Invited {
            name: user.name,
            email: user.email,
            expires,
            url: (!is_sent).then_some(url),
            mail_failed: letter.is_some() && !is_sent,
        });
    }

    if let Some(lease) = lease {
        context.on_store(|login| login.not_reached(lease, &unreached))?;
    }
    context.on_store(|login| login.mailed(&unsent))?;

    if !invitations.is_empty() {
        let warning = context.invitation_warning().await;
        changes.warnings.extend(warning);
    }
    Ok(Answer::Outcome(Outcome {
        changes,
        invitations,
    }))
}
