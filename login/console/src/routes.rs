//! Which order each address and each form of the console stands for.

mod administration;

use base::Exit;
use base::error::refused;
use login::Secret;
use login::applications::Form;
use login::help_desk::{Change, Newcomer};
use login::settings::HelpDesk;
use login_server::verifier::help_desk::Order;
use login_server::verifier::operator::Owner;
use serde::de::DeserializeOwned;
use service::http::{Reply, see_other};

use crate::pages::{self, Frame};
use crate::verifier::{Declined, Verifier};

const MOST_FOUND: u32 = 50;
const DAYS: u16 = 14;
const NOTHING_HERE: &str = "there is nothing at this address";

type Page = Result<Reply, Declined>;

/// One request of a member.
pub(crate) struct Visit<'a> {
    pub(crate) verifier: &'a Verifier,
    pub(crate) access_token: &'a Secret,
    /// Only to leave out the buttons that the verifier would refuse.
    pub(crate) desk: &'a HelpDesk,
    pub(crate) frame: Frame<'a>,
}

impl Visit<'_> {
    pub(crate) async fn show(&self, path: &str, query: &Form) -> Reply {
        let (frame, field) = (&self.frame, |name| query.get(name).unwrap_or_default());
        let page = async {
            Ok(match path {
                "/" => {
                    let latest = Order::Events {
                        name: None,
                        most: 15,
                    };
                    let (days, events): (Vec<_>, Vec<_>) = (
                        self.order(Order::Days(DAYS)).await?,
                        self.order(latest).await?,
                    );
                    frame.overview(&self.order(Order::Status).await?, &days, &events)
                }
                "/users" => {
                    let search = Order::Search {
                        text: field("q").to_owned(),
                        most: MOST_FOUND + 1,
                    };
                    let found: Vec<_> = self.order(search).await?;
                    frame.users(field("q"), &found, MOST_FOUND as usize)
                }
                "/user" => {
                    let owner = self.owner(field("name")).await?;
                    let events: Vec<_> = self
                        .order(Order::Events {
                            name: Some(owner.user.name.clone()),
                            most: 50,
                        })
                        .await?;
                    let shield = self.desk.shield_of(&owner.user);
                    frame.user(&owner, &events, shield.filter(|_| !frame.administers))
                }
                "/revoke" => {
                    let owner = self.owner(field("name")).await?;
                    let device = owner
                        .devices
                        .iter()
                        .find(|device| device.identity.to_string() == field("device"));
                    frame.revoking(
                        &owner,
                        device.ok_or_else(|| {
                            Declined::Other(refused("this user has no such device"))
                        })?,
                    )
                }
                "/add" => frame.adding(query, None),
                _ => self.show_to_administrator(path, query).await?,
            })
        };
        self.explained(page.await)
    }

    pub(crate) async fn act(&self, path: &str, form: &Form) -> Reply {
        let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
        let by_mail = form.get("mail").is_some();
        let change = match (path, form.get("device")) {
            ("/add", _) => {
                let user = newcomer(form);
                return match self.order(Order::Add { user, by_mail }).await {
                    Err(Declined::Other(error)) if error.exit() == Exit::Refused => {
                        self.frame.adding(form, Some(&error.to_string()))
                    }
                    added => self.explained(added.map(|added| self.frame.invited(&added))),
                };
            }
            ("/invite", _) => Change::Invite { by_mail },
            ("/disable", _) => Change::Disable,
            ("/enable", _) => Change::Enable,
            ("/revoke", Some(device)) => Change::Revoke {
                device: device.to_owned(),
                lost: form.get("lost").is_some(),
            },
            _ => return self.explained(self.act_for_administrator(path, form).await),
        };
        let is_invitation = matches!(change, Change::Invite { .. });
        let order = Order::Change {
            name: field("name"),
            change,
        };
        self.explained(match is_invitation {
            true => (self.order(order).await).map(|made| self.frame.invited(&made)),
            false => (self.order(order).await)
                .map(|changed: Owner| see_other(&pages::address_of(&changed.user.name))),
        })
    }

    fn explained(&self, page: Page) -> Reply {
        match page {
            Ok(page) => page,
            Err(Declined::NeedsPin) => self.frame.asking_for_pin(),
            Err(declined) => {
                let error = base::Error::from(declined);
                let status = match error.exit() {
                    Exit::Refused => 409,
                    _ => 503,
                };
                self.frame.mistake(status, &error.to_string())
            }
        }
    }

    async fn owner(&self, name: &str) -> Result<Owner, Declined> {
        self.order(Order::Show(name.to_owned())).await
    }

    async fn order<T: DeserializeOwned>(&self, order: Order) -> Result<T, Declined> {
        self.verifier.order(self.access_token, order).await
    }
}

fn newcomer(form: &Form) -> Newcomer {
    let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
    Newcomer {
        name: field("name"),
        full_name: field("full_name"),
        email: field("email"),
    }
}
