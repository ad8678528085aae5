//! What an operator can order through the operator socket, and what each order returns.

use std::fs::File;
use std::sync::atomic::Ordering;

use login::api::DeviceView;
use login::invitations::Invitation;
use login::mail::Mail;
use login::users::{Changes, Person};
use login::{Ending, Error, Event, Login, Result, Seconds, Secret, User};
use serde::{Deserialize, Serialize};

use super::state::{Context, Status};

/// Room for the longest list of users.
pub(crate) const LONGEST_ORDER: usize = 64 << 20;
/// After this many failures in a row, the remaining invitations are printed instead.
const MAIL_PATIENCE: u32 = 3;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Order {
    /// These return a [`Status`].
    Status,
    /// Stops waiting for the D-TAs' lists after a restore.
    Resume,
    Reload,
    /// Returns a copy of `login.db`.
    Backup,
    /// These return [`Owner`]s: all users, or the affected users with their affected devices.
    List,
    Show(String),
    Change(Person),
    Disable(String),
    Enable(String),
    Revoke {
        name: String,
        devices: Vec<String>,
        lost: bool,
    },
    Clean {
        from: Seconds,
        to: Seconds,
        dry_run: bool,
    },
    /// These return an [`Outcome`].
    Add(Person, Delivery),
    Invite(String, Delivery),
    Import {
        people: Vec<Person>,
        delivery: Delivery,
        force: bool,
        dry_run: bool,
    },
    /// Returns [`Event`]s.
    Events {
        name: Option<String>,
        most: u32,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Delivery {
    pub life: Seconds,
    pub by_mail: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Owner {
    #[serde(flatten)]
    pub user: User,
    pub devices: Vec<DeviceView>,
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
    /// With its length.
    #[serde(skip)]
    Backup(File, u64),
}

pub(super) async fn answer(context: &Context, body: &[u8]) -> Result<Answer> {
    let order = serde_json::from_slice(body).map_err(|_| {
        Error::Broken(
            "the verifier does not recognise this command; restart it after an upgrade".to_owned(),
        )
    })?;
    Ok(match order {
        Order::Status => Answer::Status(context.status().await?),
        Order::Resume => Answer::Status(resume(context).await?),
        Order::Reload => {
            context.verifier.reload().await.map_err(Error::Mistake)?;
            Answer::Nothing
        }
        Order::Backup => {
            let backup = context.on_store(|login| login.backup()).await?;
            let (file, length) =
                tokio::task::block_in_place(|| backup.finish(&context.loaded.settings))?;
            Answer::Backup(file, length)
        }
        Order::List => Answer::Owners(
            context
                .on_store(|login| {
                    login
                        .users()?
                        .into_iter()
                        .map(|user| owner(login, user))
                        .collect()
                })
                .await?,
        ),
        Order::Show(name) => change(context, &name, |_, _| Ok(())).await?,
        Order::Change(person) => {
            change(context, &person.name, |login, _| {
                login.save(&person).map(drop)
            })
            .await?
        }
        Order::Disable(name) => {
            change(context, &name, |login, user| login.disable(user.id)).await?
        }
        Order::Enable(name) => change(context, &name, |login, user| login.enable(user.id)).await?,
        Order::Revoke {
            name,
            devices,
            lost,
        } => {
            let ending = if lost { Ending::Lost } else { Ending::Replaced };
            change(context, &name, |login, user| {
                login.revoke(user, &devices, ending)
            })
            .await?;
            context.pay_revocations().await?;
            change(context, &name, |_, _| Ok(())).await?
        }
        Order::Clean { from, to, dry_run } => {
            let ended = context
                .on_store(|login| match dry_run {
                    true => login.on_trial(|| login.clean(from, to)),
                    false => login.clean(from, to),
                })
                .await?;
            context.verifier.wake_up();
            let with_one = |(user, device)| Owner {
                user,
                devices: vec![device],
            };
            Answer::Owners(ended.into_iter().map(with_one).collect())
        }
        Order::Add(person, delivery) => {
            invite(context, |login| {
                if let Some(user) = login.find_user(&person.name)? {
                    return Err(Error::Mistake(format!(
                        "{} already exists; use `dta user invite` for a new invitation",
                        user.name
                    )));
                }
                let invitation =
                    login.invite(login.save(&person)?, delivery.life, delivery.by_mail)?;
                let changes = Changes {
                    added: vec![person.name],
                    ..Changes::default()
                };
                Ok((changes, vec![invitation]))
            })
            .await?
        }
        Order::Invite(name, delivery) => {
            invite(context, |login| {
                let invitation =
                    login.invite(login.named(&name)?, delivery.life, delivery.by_mail)?;
                Ok((Changes::default(), vec![invitation]))
            })
            .await?
        }
        Order::Import {
            people,
            dry_run: true,
            ..
        } => Answer::Outcome(Outcome {
            changes: context
                .on_store(|login| login.on_trial(|| login.import(&people, true)))
                .await?,
            invitations: Vec::new(),
        }),
        Order::Import {
            people,
            delivery,
            force,
            ..
        } => {
            invite(context, |login| {
                Ok((
                    login.import(&people, force)?,
                    login.invite_newcomers(delivery.life, delivery.by_mail)?,
                ))
            })
            .await?
        }
        Order::Events { name, most } => Answer::Events(
            context
                .on_store(|login| {
                    let user = name.map(|name| login.named(&name)).transpose()?;
                    login.events(user.map(|user| user.id), most)
                })
                .await?,
        ),
    })
}

async fn resume(context: &Context) -> Result<Status> {
    let unheard = context.on_store(|login| login.stop_waiting()).await?;
    if unheard.is_empty() {
        return Err(Error::Mistake(
            "no restore is waiting for a D-TA; see `dta user status`".to_owned(),
        ));
    }
    tracing::warn!(
        ?unheard,
        by = context.address,
        "logins go on without these D-TAs' revocations"
    );
    context
        .verifier
        .knows_revocations
        .store(true, Ordering::Relaxed);
    context.status().await
}

fn owner(login: &Login<'_>, user: User) -> Result<Owner> {
    Ok(Owner {
        devices: login.devices(user.id)?,
        user,
    })
}

/// Runs `work` on an existing user, and returns the user as they are then.
async fn change(
    context: &Context,
    name: &str,
    work: impl FnOnce(&Login<'_>, &User) -> Result<()>,
) -> Result<Answer> {
    context
        .on_store(|login| {
            work(login, &login.named(name)?)?;
            owner(login, login.named(name)?).map(Answer::Owner)
        })
        .await
}

/// Runs `work` in one transaction, then mails the invitations that it made. The operator gets those that were not sent.
async fn invite(
    context: &Context,
    work: impl FnOnce(&Login<'_>) -> Result<(Changes, Vec<Invitation>)>,
) -> Result<Answer> {
    let (changes, made) = context
        .on_store(|login| login.atomically(|| work(login)))
        .await?;
    let (mut invitations, mut unsent, mut failures) = (Vec::new(), Vec::new(), 0);
    for Invitation {
        user,
        url,
        expires,
        letter,
    } in made
    {
        let mut is_sent = false;
        if let Some(letter) = letter {
            let mail = Mail::invitation(&user, &url, expires, &context.loaded.settings.page);
            if let Some(mail) = mail.filter(|_| failures < MAIL_PATIENCE) {
                is_sent = context.send(&mail).await;
                failures = if is_sent { 0 } else { failures + 1 };
            }
            match is_sent {
                true => context.on_store(|login| login.mailed(&[letter])).await?,
                false => unsent.push(letter),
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
    context.on_store(|login| login.mailed(&unsent)).await?;
    Ok(Answer::Outcome(Outcome {
        changes,
        invitations,
    }))
}
