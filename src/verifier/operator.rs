//! The operator socket: accepts an [`Order`] as JSON by POST. Status 200 carries the result. Status 409 carries a
//! mistake and 500 a failure, both as text.

use login::devices::Device;
use login::invitations::Invitation;
use login::mail::Mail;
use login::users::{Changes, Person, User};
use login::{Error, Login, Result, Seconds, Secret};
use serde::{Deserialize, Serialize};

use super::state::Turn;
use crate::service::http::{Reply, json_reply, reply};

/// Room for the longest list of users.
pub(crate) const LONGEST_ORDER: usize = 64 << 20;
/// After this many failures in a row, the remaining invitations are printed instead.
const MAIL_PATIENCE: u32 = 3;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Order {
    /// Returns a [`super::Status`].
    Status,
    Reload,
    /// Returns the bytes of `login.db`.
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
    /// Returns [`login::Event`]s.
    Events {
        name: Option<String>,
        most: u32,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) life: Seconds,
    pub(crate) by_mail: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    #[serde(flatten)]
    pub(crate) user: User,
    pub(crate) devices: Vec<Device>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Outcome {
    #[serde(flatten)]
    pub(crate) changes: Changes,
    pub(crate) invitations: Vec<Invited>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Invited {
    pub(crate) name: String,
    pub(crate) email: Option<String>,
    pub(crate) expires: Seconds,
    /// `None` if the invitation was mailed.
    pub(crate) url: Option<Secret>,
    pub(crate) mail_failed: bool,
}

pub(super) async fn answer(turn: &Turn, body: &[u8]) -> Reply {
    let done = match serde_json::from_slice(body) {
        Ok(order) => carry_out(turn, order).await,
        Err(_) => Err(Error::Broken(
            "the verifier does not recognise this command; restart it after an upgrade".to_owned(),
        )),
    };
    done.unwrap_or_else(|error| {
        reply(
            if matches!(error, Error::Mistake(_)) {
                409
            } else {
                500
            },
            "text/plain",
            error.to_string().into(),
            None,
        )
    })
}

async fn carry_out(turn: &Turn, order: Order) -> Result<Reply> {
    match order {
        Order::Status => ok(turn.status().await),
        Order::Reload => ok(turn.verifier.reload().map_err(Error::Mistake)),
        Order::Backup => Ok(reply(
            200,
            "application/vnd.sqlite3",
            turn.on_store(|login| login.backup()).await?,
            None,
        )),
        Order::List => ok(turn
            .on_store(|login| {
                login
                    .users()?
                    .into_iter()
                    .map(|user| owner(login, user))
                    .collect::<Result<Vec<_>>>()
            })
            .await),
        Order::Show(name) => change(turn, &name, |_, _| Ok(())).await,
        Order::Change(person) => {
            change(turn, &person.name, |login, _| login.save(&person).map(drop)).await
        }
        Order::Disable(name) => change(turn, &name, |login, user| login.disable(user)).await,
        Order::Enable(name) => change(turn, &name, |login, user| login.enable(user)).await,
        Order::Revoke {
            name,
            devices,
            lost,
        } => {
            turn.on_store(|login| revoke(login, &name, &devices, lost))
                .await?;
            turn.pay_revocations().await?;
            change(turn, &name, |_, _| Ok(())).await
        }
        Order::Clean { from, to, dry_run } => {
            let ended = turn
                .on_store(|login| {
                    if dry_run {
                        login.on_trial(|| login.clean(from, to))
                    } else {
                        login.clean(from, to)
                    }
                })
                .await?;
            turn.verifier.wake.send_replace(());
            ok(Ok(Vec::from_iter(ended.into_iter().map(
                |(user, device)| Owner {
                    user,
                    devices: vec![device],
                },
            ))))
        }
        Order::Add(person, delivery) => {
            let invitation = turn
                .on_store(|login| {
                    login.atomically(|| match login.find_user(&person.name)? {
                        Some(user) => Err(Error::Mistake(format!(
                            "{} already exists; use `dta user invite` for a new invitation",
                            user.name
                        ))),
                        None => login.invite(login.save(&person)?, delivery.life),
                    })
                })
                .await?;
            deliver(
                turn,
                Changes {
                    added: vec![person.name],
                    ..Changes::default()
                },
                vec![invitation],
                delivery,
            )
            .await
        }
        Order::Invite(name, delivery) => {
            let invitation = turn
                .on_store(|login| login.invite(login.named(&name)?, delivery.life))
                .await?;
            deliver(turn, Changes::default(), vec![invitation], delivery).await
        }
        Order::Import {
            people,
            delivery,
            force,
            dry_run,
        } => {
            let (changes, invitations) = turn
                .on_store(|login| match dry_run {
                    true => login.on_trial(|| Ok((login.import(&people, true)?, Vec::new()))),
                    false => login.atomically(|| {
                        Ok((
                            login.import(&people, force)?,
                            login.invite_newcomers(delivery.life)?,
                        ))
                    }),
                })
                .await?;
            deliver(turn, changes, invitations, delivery).await
        }
        Order::Events { name, most } => ok(turn
            .on_store(|login| {
                let id = name
                    .map(|name| login.named(&name))
                    .transpose()?
                    .map(|user| user.id);
                login.events(id.as_deref(), most)
            })
            .await),
    }
}

fn ok(result: Result<impl Serialize>) -> Result<Reply> {
    Ok(json_reply(200, &result?))
}

fn owner(login: &Login<'_>, user: User) -> Result<Owner> {
    Ok(Owner {
        devices: login.devices(&user.id)?,
        user,
    })
}

/// Runs `work` on an existing user, and returns the result.
async fn change(
    turn: &Turn,
    name: &str,
    work: impl FnOnce(&Login<'_>, &User) -> Result<()>,
) -> Result<Reply> {
    ok(turn
        .on_store(|login| {
            work(login, &login.named(name)?)?;
            owner(login, login.named(name)?)
        })
        .await)
}

/// Each entry of `wanted` is a label or an identity prefix. An empty list means all devices.
fn revoke(login: &Login<'_>, name: &str, wanted: &[String], lost: bool) -> Result<()> {
    let all = login.devices(&login.named(name)?.id)?;
    let find = |text: &String| match Vec::from_iter(all.iter().filter(|one| {
        (one.is_listed() && one.label == *text)
            || (text.len() >= 4 && one.identity.starts_with(text))
    }))[..]
    {
        [one] => Ok(one),
        ref found => Err(Error::Mistake(format!(
            "{} devices of {name} match {text:?}; `dta user show` lists their ids",
            found.len()
        ))),
    };
    let chosen: Vec<_> = match wanted {
        [] => all.iter().filter(|one| one.is_listed()).collect(),
        _ => wanted.iter().map(find).collect::<Result<_>>()?,
    };
    login.atomically(|| {
        chosen
            .into_iter()
            .try_for_each(|device| login.end(device, lost))
    })
}

async fn deliver(
    turn: &Turn,
    changes: Changes,
    made: Vec<Invitation>,
    delivery: Delivery,
) -> Result<Reply> {
    let by_mail = delivery.by_mail && !turn.loaded.config.mail_command.is_empty();
    let (mut invitations, mut failures) = (Vec::new(), 0);
    for invitation in made {
        let mail = by_mail
            .then(|| Mail::invitation(&invitation, &turn.loaded.settings.page))
            .flatten();
        let mut is_sent = false;
        if let Some(mail) = &mail
            && failures < MAIL_PATIENCE
        {
            is_sent = turn.send(mail).await;
            failures = if is_sent { 0 } else { failures + 1 };
        }
        let Invitation { user, url, expires } = invitation;
        invitations.push(Invited {
            name: user.name,
            email: user.email,
            expires,
            url: (!is_sent).then_some(url),
            mail_failed: mail.is_some() && !is_sent,
        });
    }
    ok(Ok(Outcome {
        changes,
        invitations,
    }))
}
