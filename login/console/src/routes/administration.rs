//! The addresses and forms that only an administrator can use. The verifier refuses everybody else.

use base::Exit;
use login::administration::{AppOrder, UserOrder};
use login::applications::Form;
use login_server::verifier::administration::{Changed, Credentials, Order};
use login_server::verifier::help_desk;
use serde::de::DeserializeOwned;
use service::http::{Reply, see_other};

use super::{NOTHING_HERE, Page, Visit, newcomer};
use crate::pages::address_of;
use crate::pages::administration::{AppForm, MEMBERS_AT_ONCE, address_of_app, address_of_group};
use crate::terms;
use crate::verifier::Declined;

impl Visit<'_> {
    pub(super) async fn show_to_administrator(&self, path: &str, query: &Form) -> Page {
        let (frame, field) = (&self.frame, |name| query.get(name).unwrap_or_default());
        Ok(match path {
            "/groups" => frame.groups(&self.administer(Order::Groups).await?),
            "/group" => {
                let (group, skip) = (field("name").trim(), field("skip").parse().unwrap_or(0));
                let members = Order::Members {
                    group: group.to_owned(),
                    skip,
                    most: MEMBERS_AT_ONCE + 1,
                };
                let members: Vec<_> = self.administer(members).await?;
                frame.group(group, skip, &members)
            }
            "/apps" => frame.apps(&self.administer::<Vec<_>>(Order::Apps).await?),
            "/app" | "/app/secret" | "/app/remove" => {
                let shown = self
                    .administer(Order::ShowApp(field("id").to_owned()))
                    .await?;
                match path {
                    "/app" => frame.app(&shown, field("id") == self.desk.application),
                    "/app/secret" => frame.renewing_secret(&shown.app),
                    _ => frame.removing_app(&shown.app),
                }
            }
            "/app/add" if frame.administers => frame.app_form(&AppForm::typed(path, query), None),
            "/describe" if frame.administers => {
                let user = self.owner(field("name")).await?.user;
                let [real, email] =
                    [user.display_name(), user.email].map(Option::unwrap_or_default);
                frame.describing(&user.name, [&user.name, &real, &email], None)
            }
            "/remove" if frame.administers => frame.removing(&self.owner(field("name")).await?),
            _ => frame.mistake(404, NOTHING_HERE),
        })
    }

    pub(super) async fn act_for_administrator(&self, path: &str, form: &Form) -> Page {
        let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
        let terms = terms::of(form);
        match path {
            "/describe" => self.describe(form).await,
            "/join" => self.regroup(form, UserOrder::Join(field("group"))).await,
            "/leave" => self.regroup(form, UserOrder::Leave(field("group"))).await,
            "/remove" => (self.change_user(field("name"), UserOrder::Remove).await)
                .map(|_| see_other("/users")),
            "/app/add" => {
                let public = form.get("public").is_some();
                self.change_app(path, form, AppOrder::Add { public, terms })
                    .await
            }
            "/app" => {
                let seen = field("seen");
                self.change_app(path, form, AppOrder::Change { seen, terms })
                    .await
            }
            "/app/secret" => self.change_app(path, form, AppOrder::NewSecret).await,
            "/app/remove" => self.change_app(path, form, AppOrder::Remove).await,
            _ => Ok(self.frame.mistake(404, NOTHING_HERE)),
        }
    }

    async fn describe(&self, form: &Form) -> Page {
        let (name, new) = (form.get("user").unwrap_or_default(), newcomer(form));
        let order = UserOrder::Describe(new.clone());
        match self.change_user(name.to_owned(), order).await {
            Err(Declined::Other(error)) if error.exit() == Exit::Refused => {
                let typed = [&*new.name, &new.full_name, &new.email];
                Ok(self.frame.describing(name, typed, Some(&error.to_string())))
            }
            changed => Ok(see_other(&address_of(&changed?.user.name))),
        }
    }

    async fn regroup(&self, form: &Form, order: UserOrder) -> Page {
        let field = |name| form.get(name).unwrap_or_default().trim();
        let changed = self.change_user(field("name").to_owned(), order).await?;
        Ok(match (changed.warnings.is_empty(), field("from")) {
            (false, _) => self.frame.joined(&changed, field("group")),
            (true, "group") => see_other(&address_of_group(field("group"))),
            (true, _) => see_other(&address_of(&changed.user.name)),
        })
    }

    async fn change_app(&self, path: &str, form: &Form, order: AppOrder) -> Page {
        let id = form.get("id").unwrap_or_default().trim();
        let has_fields = matches!(order, AppOrder::Add { .. } | AppOrder::Change { .. });
        let shown: fn(&Self, &str, &Credentials) -> Reply = match order {
            AppOrder::Change { .. } => |_, id, _| see_other(&address_of_app(id)),
            AppOrder::Remove => |_, _, _| see_other("/apps"),
            _ => |visit, id, credentials| visit.frame.credentials(id, credentials),
        };
        let order = Order::App {
            id: id.to_owned(),
            order,
        };
        match self.administer(order).await {
            Err(Declined::Other(error)) if has_fields && error.exit() == Exit::Refused => {
                let typed = AppForm::typed(path, form);
                Ok(self.frame.app_form(&typed, Some(&error.to_string())))
            }
            done => Ok(shown(self, id, &done?)),
        }
    }

    async fn change_user(&self, name: String, order: UserOrder) -> Result<Changed, Declined> {
        self.administer(Order::User { name, order }).await
    }

    async fn administer<T: DeserializeOwned>(&self, order: Order) -> Result<T, Declined> {
        self.order(help_desk::Order::Administer(order)).await
    }
}
