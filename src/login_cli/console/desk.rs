//! What a help desk can see and do. It changes no groups, and no member of its own.

use base::error::refused;
use base::{Exit, Result};
use login::oidc::Form;
use login::users::Person;
use login::{HOUR, Secret};
use login_server::verifier::operator::{Delivery, Order, Owner};
use serde::de::DeserializeOwned;
use service::http::{Reply, see_other};

use super::Config;
use super::pages::{self, Frame};
use crate::login_cli::link::ask_for;
use crate::login_cli::party::Claims;

const MOST_FOUND: u32 = 50;
const DAYS: u16 = 14;
const INVITATION_LIFE: i64 = 72 * HOUR;

pub(super) struct Desk<'a> {
    config: &'a Config,
    frame: Frame<'a>,
}

impl<'a> Desk<'a> {
    /// The verifier, not the portal, has the last word on who is in the group.
    pub(super) async fn of(
        config: &'a Config,
        who: &'a Claims,
        token: &'a Secret,
        logout: &'a str,
    ) -> Result<Self> {
        let desk = Self {
            config,
            frame: Frame {
                name: &who.preferred_username,
                token,
                logout,
            },
        };
        let own = desk.owner(&who.preferred_username).await?;
        match own.user.id == who.sub && !own.user.is_disabled() && desk.is_colleague(&own) {
            true => Ok(desk),
            false => Err(refused(format!(
                "the console is only for members of the group {}",
                config.group
            ))),
        }
    }

    pub(super) async fn show(&self, path: &str, query: &Form) -> Reply {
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
                "/users" => frame.users(
                    field("q"),
                    &self.search(field("q"), MOST_FOUND + 1).await?,
                    MOST_FOUND as usize,
                ),
                "/user" => {
                    let owner = self.owner(field("name")).await?;
                    let events: Vec<_> = self
                        .order(Order::Events {
                            name: Some(owner.user.name.clone()),
                            most: 50,
                        })
                        .await?;
                    frame.user(&owner, &events, self.is_colleague(&owner))
                }
                "/revoke" => {
                    let owner = self.changeable(field("name")).await?;
                    let device = owner
                        .devices
                        .iter()
                        .find(|device| device.identity.to_string() == field("device"));
                    frame.revoking(
                        &owner,
                        device.ok_or_else(|| refused("this user has no such device"))?,
                    )
                }
                "/add" => frame.adding(query, None),
                _ => frame.mistake(404, "there is nothing at this address"),
            })
        };
        self.explained(page.await)
    }

    pub(super) async fn act(&self, path: &str, form: &Form) -> Reply {
        let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
        let delivery = Delivery {
            life: INVITATION_LIFE,
            by_mail: form.get("mail").is_some(),
        };
        if path == "/add" {
            let person = Person {
                email: Some(field("email")),
                full_name: Some(field("full_name")),
                ..Person::named(&field("name"))
            };
            return match self.add(person, delivery).await {
                Err(error) if error.exit() == Exit::Refused => {
                    self.frame.adding(form, Some(&error.to_string()))
                }
                added => self.explained(added),
            };
        }
        let page = async {
            let name = self.changeable(&field("name")).await?.user.name;
            let back = see_other(&pages::address_of(&name));
            let order = match (path, form.get("device")) {
                ("/invite", _) => {
                    return Ok(self
                        .frame
                        .invited(&self.order(Order::Invite(name, delivery)).await?));
                }
                ("/disable", _) => Order::Disable(name),
                ("/enable", _) => Order::Enable(name),
                ("/revoke", Some(device)) => Order::Revoke {
                    name,
                    devices: vec![device.to_owned()],
                    lost: form.get("lost").is_some(),
                },
                _ => return Ok(self.frame.mistake(404, "there is nothing at this address")),
            };
            self.order::<Owner>(order).await.map(|_| back)
        };
        self.explained(page.await)
    }

    /// With another's address, the new user would be that person wherever an application goes by addresses.
    async fn add(&self, person: Person, delivery: Delivery) -> Result<Reply> {
        let mailbox = |text: &String| login::names::for_mail(&text.to_lowercase());
        for wanted in person
            .email
            .iter()
            .chain([&person.name])
            .filter_map(mailbox)
        {
            let alike = self
                .search(
                    wanted.split_inclusive('@').next().unwrap_or_default(),
                    10_000,
                )
                .await?;
            let has_it = |user: &&login::User| {
                user.email
                    .iter()
                    .chain([&user.name])
                    .filter_map(mailbox)
                    .any(|own| own == wanted)
            };
            if let Some(other) = alike.iter().map(|other| &other.user).find(has_it) {
                return Err(refused(format!(
                    "{} has this mail address already",
                    other.name
                )));
            }
        }
        Ok(self
            .frame
            .invited(&self.order(Order::Add(person, delivery)).await?))
    }

    fn explained(&self, page: Result<Reply>) -> Reply {
        page.unwrap_or_else(|error| {
            self.frame.mistake(
                if error.exit() == Exit::Refused {
                    409
                } else {
                    503
                },
                &error.to_string(),
            )
        })
    }

    async fn changeable(&self, name: &str) -> Result<Owner> {
        let owner = self.owner(name).await?;
        match self.is_colleague(&owner) {
            true => Err(refused(format!(
                "{} belongs to the help desk, so only an operator can change this user",
                owner.user.name
            ))),
            false => Ok(owner),
        }
    }

    fn is_colleague(&self, owner: &Owner) -> bool {
        owner.user.groups.contains(&self.config.group)
    }

    async fn owner(&self, name: &str) -> Result<Owner> {
        self.order(Order::Show(name.to_owned())).await
    }

    async fn search(&self, text: &str, most: u32) -> Result<Vec<Owner>> {
        self.order(Order::Search {
            text: text.to_owned(),
            most,
        })
        .await
    }

    async fn order<T: DeserializeOwned>(&self, order: Order) -> Result<T> {
        ask_for(&self.config.operator_socket, Some(self.frame.name), &order).await
    }
}
