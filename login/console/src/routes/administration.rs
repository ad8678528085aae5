//! The addresses and forms that only an administrator can use. The verifier refuses everybody else.

use std::collections::BTreeMap;

use base::Exit;
use login::administration::{AppOrder, Reminded, UserOrder};
use login::applications::Form;
use login::help_desk::Newcomer;
use login::settings::App;
use login_server::verifier::administration::{Application, Changed, Credentials, Order};
use login_server::verifier::help_desk;
use serde::de::DeserializeOwned;
use server_support::http::{Reply, see_other};

use super::{NOTHING_HERE, Page, Visit};
use crate::pages::administration::{MEMBERS_AT_ONCE, address_of_app};
use crate::pages::app_form::{AppForm, Existing};
use crate::pages::powers;
use crate::pages::review::{self, Review};
use crate::pages::{address_of, address_of_group};
use crate::verifier::Declined;

impl Visit<'_> {
    pub(super) async fn show_to_administrator(&self, path: &str, query: &Form) -> Page {
        let frame = &self.frame;
        let field = |name| query.get(name).unwrap_or_default();
        Ok(match path {
            "/groups" => frame.groups(&self.administer(Order::Groups).await?),
            "/group" => {
                let group = field("name").trim();
                let skip = field("skip").parse().unwrap_or(0);
                let members = Order::Members {
                    group: group.to_owned(),
                    skip,
                    most: MEMBERS_AT_ONCE + 1,
                };
                let members: Vec<_> = self.administer(members).await?;
                let opens =
                    powers::of_a_group(group, &self.apps().await?, self.desk, self.admin_group);
                frame.group(group, skip, &members, opens, &self.user_names().await)
            }
            "/apps" => frame.apps(&self.apps().await?),
            "/app" | "/app/secret" | "/app/remove" => {
                let shown = self.application(field("id")).await?;
                match path {
                    "/app" => frame.app(
                        &shown,
                        &self.existing().await?,
                        field("id") == self.desk.application,
                    ),
                    "/app/secret" => frame.renewing_secret(&shown),
                    _ => frame.removing_app(&shown),
                }
            }
            "/app/add" if frame.administers => {
                frame.app_form(&AppForm::typed(query, None), &self.existing().await?, None)
            }
            "/describe" if frame.administers => {
                let owner = self.owner(field("name")).await?;
                frame.describing(
                    &owner.user.name,
                    owner.version(),
                    &Newcomer::of(&owner.user),
                    None,
                )
            }
            "/remove" if frame.administers => frame.removing(&self.owner(field("name")).await?),
            _ => frame.mistake(404, NOTHING_HERE),
        })
    }

    pub(super) async fn review_app(&self, id: &str, order: &AppOrder) -> Result<Review, Declined> {
        Ok(match order {
            AppOrder::Add { public, terms } => review::of_adding_app(id, *public, terms),
            AppOrder::Change { terms, .. } => {
                review::of_changing_app(&self.application(id).await?.app, terms)
            }
            AppOrder::NewSecret => review::of_new_secret(&self.application(id).await?),
            AppOrder::Remove => review::of_removing_app(&self.application(id).await?),
        })
    }

    pub(super) async fn change_user(
        &self,
        name: String,
        order: UserOrder,
        seen: Option<String>,
        form: &Form,
    ) -> Page {
        if let (UserOrder::Join(group), None, true) = (&order, &seen, self.frame.administers) {
            let owner = self.owner(&name).await?;
            let promotion = self
                .desk
                .promotion(&owner.user, std::slice::from_ref(group));
            if promotion.is_some() && !owner.through_help_desk().is_empty() {
                return Err(Declined::NeedsReview);
            }
        }

        let sent = Order::User {
            name: name.clone(),
            order: order.clone(),
            seen: seen.clone(),
        };

        Ok(match (&order, self.administer::<Changed>(sent).await) {
            (UserOrder::Describe(typed), Err(Declined::Other(error)))
                if error.exit() == Exit::Refused =>
            {
                (self.frame).describing(&name, seen.as_deref(), typed, Some(&error.to_string()))
            }
            (_, Err(declined)) => return Err(declined),
            (UserOrder::Remove, Ok(_)) => see_other("/users"),
            (UserOrder::Join(group), Ok(changed)) if !changed.warnings.is_empty() => {
                self.frame.joined(&changed, group)
            }
            (UserOrder::Join(group) | UserOrder::Leave(group), Ok(_))
                if form.get("from") == Some("group") =>
            {
                see_other(&address_of_group(group))
            }
            (_, Ok(changed)) => see_other(&address_of(&changed.user.name)),
        })
    }

    pub(super) async fn change_app(
        &self,
        id: &str,
        order: AppOrder,
        seen: Option<String>,
        form: &Form,
    ) -> Page {
        let typed = match &order {
            AppOrder::Add { .. } => Some(AppForm::typed(form, None)),
            AppOrder::Change { seen, .. } => Some(AppForm::typed(form, Some(seen.clone()))),
            AppOrder::NewSecret | AppOrder::Remove => None,
        };
        let shown: fn(&Self, &str, &Credentials) -> Reply = match order {
            AppOrder::Change { .. } => |_, id, _| see_other(&address_of_app(id)),
            AppOrder::Remove => |_, _, _| see_other("/apps"),
            _ => |visit, id, credentials| visit.frame.credentials(id, credentials),
        };

        let order = Order::App {
            id: id.to_owned(),
            order,
            seen,
        };

        match (self.administer(order).await, typed) {
            (Err(Declined::Other(error)), Some(typed)) if error.exit() == Exit::Refused => Ok(self
                .frame
                .app_form(&typed, &self.existing().await?, Some(&error.to_string()))),
            (done, _) => Ok(shown(self, id, &done?)),
        }
    }

    pub(super) async fn remind(&self) -> Page {
        let reminded: Reminded = self.administer(Order::Remind).await?;
        Ok(self.frame.reminded(&reminded))
    }

    pub(super) async fn acknowledge(&self, last: u64) -> Page {
        self.administer(Order::Acknowledge(last))
            .await
            .map(|()| see_other("/"))
    }

    /// Group names to suggest in a field. Errors are ignored, since the page works without suggestions.
    pub(super) async fn group_names(&self) -> Vec<String> {
        let sizes: BTreeMap<String, u32> = self.administer(Order::Groups).await.unwrap_or_default();
        sizes.into_keys().collect()
    }

    async fn existing(&self) -> Result<Existing, Declined> {
        let mut groups = self.group_names().await;
        let apps = self.apps().await?;
        groups.extend(apps.iter().flat_map(|app| app.service_groups.clone()));
        groups.sort();
        groups.dedup();

        let resources = apps.into_iter().filter_map(|app| app.resource).collect();
        Ok(Existing { groups, resources })
    }

    async fn apps(&self) -> Result<Vec<App>, Declined> {
        self.administer(Order::Apps).await
    }

    async fn application(&self, id: &str) -> Result<Application, Declined> {
        self.administer(Order::ShowApp(id.to_owned())).await
    }

    async fn administer<T: DeserializeOwned>(&self, order: Order) -> Result<T, Declined> {
        self.order(help_desk::Order::Administer(order)).await
    }
}
