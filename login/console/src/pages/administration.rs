//! The pages that only an administrator sees: groups, applications, and more about a user.

use std::collections::BTreeMap;

use base::html::escape;
use login::administration::Terms;
use login::applications::Form;
use login::help_desk::PIN_IS_FRESH;
use login::settings::App;
use login::{MINUTE, User};
use login_server::verifier::administration::{Application, Changed, Credentials};
use login_server::verifier::help_desk::NEEDS_PIN;
use login_server::verifier::operator::Owner;
use serde_json::{Value, json};
use service::http::Reply;

use super::{
    Frame, address_of, alert, badge, each, hidden, in_query, input, link, person_fields, table,
    tick,
};
use crate::terms::{self, FIELDS, Field, Kind};

pub(crate) const MEMBERS_AT_ONCE: u32 = 100;

/// What the form of an application shows.
pub(crate) struct AppForm<'a> {
    id: &'a str,
    public: bool,
    /// The version of the application that it changes. `None` if it adds one.
    seen: Option<String>,
    terms: Terms,
}

impl<'a> AppForm<'a> {
    /// As somebody has sent it to `path`.
    pub(crate) fn typed(path: &str, form: &'a Form) -> Self {
        let field = |name| form.get(name).unwrap_or_default();
        Self {
            id: field("id"),
            public: form.get("public").is_some(),
            seen: (path == "/app").then(|| field("seen").to_owned()),
            terms: terms::of(form),
        }
    }

    fn of(app: &'a App) -> Self {
        Self {
            id: &app.id,
            public: app.public,
            seen: Some(app.version()),
            terms: json!(app).as_object().cloned().unwrap_or_default(),
        }
    }
}

pub(crate) fn address_of_app(id: &str) -> String {
    format!("/app?id={}", in_query(id))
}

pub(crate) fn address_of_group(group: &str) -> String {
    format!("/group?name={}", in_query(group))
}

impl Frame<'_> {
    /// A link and no button, because a form may lead to this site only.
    pub(crate) fn asking_for_pin(&self) -> Reply {
        let content = format!(
            "<p>Nothing has changed yet. This change needs your PIN, and is made as soon as you have typed it. \
             You can then make others for {} minutes.</p>\
             <div class=\"actions\"><a href=\"/confirm\">Type my PIN</a><a href=\"/\">Cancel</a></div>",
            PIN_IS_FRESH / MINUTE
        );
        self.page(NEEDS_PIN, "Confirm that it is you", &content)
    }

    // --- Users and groups

    /// A part of the user's page.
    pub(super) fn administration_of(&self, user: &User) -> String {
        let row = |group: &String| vec![group_link(group), self.leaving(user, group, "user")];
        let groups = table(
            "Groups",
            &["Group", "Action"],
            user.groups.iter().map(row),
            "This user is in no group.",
        );
        let join = hidden("name", &user.name)
            + &input("group", "Group", "", "required")
            + "<button>Add to the group</button>";
        format!(
            "<div class=\"actions\"><a href=\"/describe?name={name}\">Change name or address</a>\
             <a href=\"/remove?name={name}\">Remove this user</a></div><h2>Groups</h2>{groups}<div class=\"actions\">{}</div>",
            self.form("/join", &join),
            name = in_query(&user.name)
        )
    }

    pub(crate) fn describing(&self, name: &str, values: [&str; 3], mistake: Option<&str>) -> Reply {
        let fields = hidden("user", name)
            + &person_fields(values)
            + &alert(mistake)
            + "<button class=\"main\">Save</button>";
        let content = format!(
            "<p>The user keeps their devices and their <code>sub</code>. Applications take the mail address as verified. \
             If an import keeps the users, change its list too, or it undoes this. A list without ids takes a renamed user for a leaver.</p>{}",
            self.form("/describe", &fields)
        );
        let status = mistake.map_or(200, |_| 409);
        self.page(status, &format!("Change {name}"), &content)
    }

    pub(crate) fn removing(&self, Owner { user, .. }: &Owner) -> Reply {
        let fields = hidden("name", &user.name) + "<button class=\"main\">Remove for good</button>";
        let content = format!(
            "<p>{} is signed out everywhere, and their devices are forgotten. To applications, whoever gets this name next is \
             somebody else. If the person may come back, disable them instead.</p>{}",
            link(&user.name),
            self.form("/remove", &fields)
        );
        self.page(200, &format!("Remove {}?", user.name), &content)
    }

    /// Only if the verifier has a warning.
    pub(crate) fn joined(&self, Changed { user, warnings }: &Changed, group: &str) -> Reply {
        let content = format!(
            "<p>{} is now a member of {}.</p>{}<div class=\"actions\">{}<a href=\"{}\">Keep it</a></div>",
            link(&user.name),
            group_link(group),
            warning_list(warnings),
            self.leaving(user, group, "user"),
            address_of(&user.name)
        );
        self.page(200, "Check this change", &content)
    }

    pub(crate) fn groups(&self, sizes: &BTreeMap<String, u32>) -> Reply {
        let row = |(group, size): (&String, &u32)| vec![group_link(group), size.to_string()];
        let list = table(
            "Groups",
            &["Group", "Members"],
            sizes.iter().map(row),
            "Nobody is in a group.",
        );
        let how = "<p>A group exists while it has a member. To make a new one, add a user to it on the user's page.</p>";
        self.page(200, "Groups", &(list + how))
    }

    /// `members` has one more than [`MEMBERS_AT_ONCE`] if there are more.
    pub(crate) fn group(&self, group: &str, skip: u32, members: &[User]) -> Reply {
        let row = |user: &User| {
            let state = each(user.is_disabled().then_some("disabled"), |text| {
                badge(false, text)
            });
            let real = escape(&user.display_name().unwrap_or_default());
            let who = format!("{}<small>{real} {state}</small>", link(&user.name));
            vec![who, self.leaving(user, group, "group")]
        };
        let (shown, more) = members.split_at(members.len().min(MEMBERS_AT_ONCE as usize));
        let list = table(
            "Members",
            &["User", "Action"],
            shown.iter().map(row),
            "Nobody is in this group.",
        );
        let next = each(more.first(), |_| {
            let (address, skip) = (
                address_of_group(group),
                skip.saturating_add(MEMBERS_AT_ONCE),
            );
            format!("<p><a href=\"{address}&amp;skip={skip}\">Further members</a></p>")
        });
        let join = hidden("group", group)
            + &hidden("from", "group")
            + &input("name", "User name", "", "required")
            + "<button class=\"main\">Add to the group</button>";
        let join = self.form("/join", &join);
        let content = format!("<div class=\"actions\">{join}</div>{list}{next}");
        self.page(200, &format!("The group {group}"), &content)
    }

    /// `from` is the kind of page to come back to.
    fn leaving(&self, user: &User, group: &str, from: &str) -> String {
        let fields = hidden("name", &user.name) + &hidden("group", group) + &hidden("from", from);
        let said = escape(&format!("Take out: {} from {group}", user.name));
        let button = format!("<button aria-label=\"{said}\">Take out</button>");
        self.form("/leave", &(fields + &button))
    }

    // --- Applications

    pub(crate) fn apps(&self, apps: &[App]) -> Reply {
        let row = |app: &App| {
            let groups = Vec::from_iter(app.groups.iter().map(|group| group_link(group)));
            vec![
                app_link(app),
                escape(&app.id),
                match groups.is_empty() {
                    true => "everybody".to_owned(),
                    false => groups.join(", "),
                },
            ]
        };
        let list = table(
            "Applications",
            &["Application", "Client id", "Who may enter"],
            apps.iter().map(row),
            "There is no application.",
        );
        let add = "<div class=\"actions\"><a href=\"/app/add\">Add an application</a></div>";
        self.page(200, "Applications", &(add.to_owned() + &list))
    }

    pub(crate) fn app(&self, shown: &Application, is_the_console: bool) -> Reply {
        let Application {
            app,
            warnings,
            failed_calls,
        } = shown;
        let id = in_query(&app.id);
        let (kind, new_secret) = match app.public {
            true => ("public, without a secret", String::new()),
            false => (
                "has a secret",
                format!("<a href=\"/app/secret?id={id}\">Make a new secret</a>"),
            ),
        };
        let changes = match is_the_console {
            true => {
                "<p>This application stands for the console, so only an operator can change it.</p>"
                    .to_owned()
            }
            false => format!(
                "<div class=\"actions\">{new_secret}<a href=\"/app/remove?id={id}\">Remove this application</a></div><h2>Settings</h2>{}",
                self.fields_of(&AppForm::of(app), None)
            ),
        };
        let content = format!(
            "<dl class=\"facts\"><dt>Client id</dt><dd>{}</dd><dt>Kind</dt><dd>{kind}</dd></dl>{}{changes}<h2>Failed calls</h2>{}",
            escape(&app.id),
            warning_list(warnings),
            self.event_table(
                failed_calls,
                "No call of this application has failed lately."
            )
        );
        self.page(200, name_of(app), &content)
    }

    pub(crate) fn app_form(&self, form: &AppForm<'_>, mistake: Option<&str>) -> Reply {
        let title = match form.seen {
            Some(_) => format!("Change {}", form.id),
            None => "Add an application".to_owned(),
        };
        let status = mistake.map_or(200, |_| 409);
        self.page(status, &title, &self.fields_of(form, mistake))
    }

    pub(crate) fn credentials(&self, id: &str, made: &Credentials) -> Reply {
        let secret = made.secret.as_ref().map(|secret| &*secret.0);
        let facts = [
            ("Issuer", Some(made.issuer.as_str())),
            ("Client id", Some(id)),
            ("Client secret", secret),
        ];
        let facts = each(facts, |(what, text)| {
            each(text, |text| {
                format!("<dt>{what}</dt><dd class=\"link\">{}</dd>", escape(text))
            })
        });
        let once = secret.map_or(
            "",
            |_| " The secret is shown only now, and the login does not keep it.",
        );
        let content = format!(
            "<p>Enter these in the application.{once}</p><dl class=\"facts\">{facts}</dl>{}<p><a href=\"{}\">Go to its page</a></p>",
            warning_list(&made.warnings),
            address_of_app(id)
        );
        self.page(200, &format!("What {id} needs"), &content)
    }

    pub(crate) fn renewing_secret(&self, app: &App) -> Reply {
        let fields = hidden("id", &app.id) + "<button class=\"main\">Replace the secret</button>";
        let content = format!(
            "<p>The old secret stops working at once. Nobody can sign in to {} until it has the new one.</p>{}",
            app_link(app),
            self.form("/app/secret", &fields)
        );
        self.page(
            200,
            &format!("Give {} a new secret?", name_of(app)),
            &content,
        )
    }

    pub(crate) fn removing_app(&self, app: &App) -> Reply {
        let fields = hidden("id", &app.id) + "<button class=\"main\">Remove for good</button>";
        let content = format!(
            "<p>Nobody can sign in to {} any more, and its tokens end.</p>{}",
            app_link(app),
            self.form("/app/remove", &fields)
        );
        self.page(200, &format!("Remove {}?", name_of(app)), &content)
    }

    fn fields_of(&self, form: &AppForm<'_>, mistake: Option<&str>) -> String {
        let fields = each(FIELDS, |Field { key, kind, label }| {
            let value = form.terms.get(*key).unwrap_or(&Value::Null);
            match kind {
                Kind::Text => input(key, label, value.as_str().unwrap_or_default(), ""),
                Kind::Switch => tick(key, label, value.as_bool().unwrap_or_default()),
                Kind::List => {
                    let lines = value.as_array().into_iter().flatten();
                    let lines = Vec::from_iter(lines.filter_map(Value::as_str)).join("\n");
                    format!(
                        "<label>{label}<textarea name=\"{key}\" rows=\"2\" spellcheck=\"false\">{}</textarea></label>",
                        escape(&lines)
                    )
                }
            }
        });
        let (path, first, last) = match &form.seen {
            Some(seen) => (
                "/app",
                hidden("id", form.id) + &hidden("seen", seen),
                "<button class=\"main\">Save</button>".to_owned(),
            ),
            None => (
                "/app/add",
                input("id", "Client id", form.id, "required"),
                tick(
                    "public",
                    "It runs in a browser or on a phone, and can keep no secret",
                    form.public,
                ) + "<button class=\"main\">Add</button>",
            ),
        };
        self.form(path, &[alert(mistake), first, fields, last].concat())
    }
}

fn name_of(app: &App) -> &str {
    app.name.as_ref().unwrap_or(&app.id)
}

fn app_link(app: &App) -> String {
    let (address, name) = (address_of_app(&app.id), escape(name_of(app)));
    format!("<a href=\"{address}\">{name}</a>")
}

fn group_link(group: &str) -> String {
    let (address, name) = (address_of_group(group), escape(group));
    format!("<a href=\"{address}\">{name}</a>")
}

fn warning_list(warnings: &[String]) -> String {
    each(warnings, |warning| {
        format!("<p>{}</p>", badge(false, warning))
    })
}
