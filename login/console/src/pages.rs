//! The console's pages. Whatever a user, an application or the verifier has said goes through [`escape`].

pub(crate) mod administration;

use std::collections::BTreeMap;

use base::html::escape;
use login::api::DeviceView;
use login::applications::Form;
use login::ids::UserId;
use login::mail::moment;
use login::{Event, Secret, State, Tally};
use login_server::link::HTML;
use login_server::portal::files::FILES;
use login_server::verifier::Status;
use login_server::verifier::operator::{Outcome, Owner};
use login_server::verifier::summary::{FEW_LISTS, VERIFIERS_DIFFER, import_trouble, risk, room};
use qrcode::QrCode;
use qrcode::render::svg;
use service::http::{Reply, reply};

const NO_EVENTS: &str = "Nothing has happened yet.";

/// What every page of a session has.
pub(crate) struct Frame<'a> {
    pub(crate) name: &'a str,
    pub(crate) administers: bool,
    /// The names of the applications, by their ids.
    pub(crate) apps: &'a BTreeMap<String, String>,
    pub(crate) token: &'a Secret,
    pub(crate) logout: &'a str,
}

pub(crate) fn file(path: &str) -> Option<Reply> {
    let (media_type, content) = match path {
        "/console.css" => (
            "text/css",
            [
                &FILES["/page.css"].content[..],
                include_bytes!("console.css"),
            ]
            .concat(),
        ),
        "/icon.svg" => ("image/svg+xml", FILES[path].content.to_vec()),
        _ => return None,
    };
    Some(reply(200, media_type, content, None))
}

pub(crate) fn address_of(name: &str) -> String {
    format!("/user?name={}", in_query(name))
}

/// For somebody who has no session.
pub(crate) fn problem(status: u16, error: &base::Error) -> Reply {
    page(
        status,
        "That did not work",
        "",
        &format!(
            "<p>{}</p><p><a href=\"/\">Go to the start</a></p>",
            sentence(&error.to_string())
        ),
    )
}

impl Frame<'_> {
    pub(crate) fn overview(&self, status: &Status, days: &[Tally], events: &[Event]) -> Reply {
        let Status {
            health,
            counts,
            dtas,
            ..
        } = status;
        let mut parts = vec![(
            "Login".to_owned(),
            health.issuing,
            health.reason.as_deref().unwrap_or("ready").to_owned(),
        )];
        for (name, trouble) in dtas {
            parts.push((
                format!("D-TA {name}"),
                trouble.is_none(),
                trouble.as_deref().unwrap_or("answers").to_owned(),
            ));
        }
        let mut add = |what: &str, is_well, text: &str| {
            parts.push((what.to_owned(), is_well, text.to_owned()))
        };
        status
            .spare
            .inspect(|spare| add("Group", *spare > 0, &room(*spare)));
        status
            .lacks_lists
            .filter(|lacks| *lacks)
            .inspect(|_| add("Revocations", false, FEW_LISTS));
        if let Some(trouble) = counts.last_import.as_ref().and_then(import_trouble) {
            add("Import of users", false, &trouble);
        }
        if let Some(cluster) = &status.cluster {
            let trouble =
                risk(&cluster.durability).or((!cluster.agrees()).then_some(VERIFIERS_DIFFER));
            add(
                "Database",
                trouble.is_none(),
                trouble.unwrap_or("has a synchronous standby"),
            );
        }
        let parts = each(parts, |(what, is_well, text)| {
            format!(
                "<li><strong>{}</strong>{}</li>",
                escape(&what),
                badge(is_well, &text)
            )
        });
        let figures = [
            ("Users", counts.users),
            ("Devices", counts.devices),
            ("Locked devices", counts.locked),
            ("Mails waiting", counts.mails),
        ];
        let figures = each(figures, |(what, count)| {
            format!("<div><dt>{what}</dt><dd>{count}</dd></div>")
        });
        let content = format!(
            "{}<dl class=\"figures\">{figures}</dl><h2>Health</h2><ul>{parts}</ul><h2>Logins by day</h2>{}<h2>Latest events</h2>{}",
            search(""),
            chart(days),
            self.event_table(events, NO_EVENTS)
        );
        self.page(200, "Overview", &content)
    }

    /// `found` has one more than `most` if there are more.
    pub(crate) fn users(&self, text: &str, found: &[Owner], most: usize) -> Reply {
        let row = |Owner { user, devices, .. }: &Owner| {
            let active = devices
                .iter()
                .filter(|device| device.state == State::Active)
                .count();
            let [real, email] = [user.display_name(), user.email.clone()]
                .map(|text| escape(&text.unwrap_or_default()));
            vec![
                link(&user.name),
                real,
                email,
                if user.is_disabled() {
                    badge(false, "disabled")
                } else {
                    active.to_string()
                },
            ]
        };
        let list = table(
            "Users",
            &["User", "Name", "Mail address", "Devices"],
            found.iter().take(most).map(row),
            "Nobody has this in their name or address.",
        );
        let more = (found.len() > most)
            .then(|| format!("<p>These are the first {most}. Type more to find the others.</p>"));
        self.page(
            200,
            "Users",
            &[search(text), list, more.unwrap_or_default()].concat(),
        )
    }

    /// `shield` is the group that puts the user out of the help desk's reach.
    pub(crate) fn user(&self, owner: &Owner, events: &[Event], shield: Option<&String>) -> Reply {
        let Owner {
            user,
            devices,
            shares_address_with,
        } = owner;
        let state = match (user.is_disabled(), user.is_unlisted()) {
            (false, _) => badge(true, "enabled"),
            (true, false) => badge(false, "disabled"),
            (true, true) => badge(
                false,
                "disabled, because the last import did not list this user",
            ),
        };
        let facts = [
            ("Name", user.display_name().unwrap_or_default()),
            ("Mail address", user.email.clone().unwrap_or_default()),
            ("Same address", shares_address_with.join(", ")),
            (
                "Groups",
                if self.administers {
                    String::new()
                } else {
                    user.groups.join(", ")
                },
            ),
        ];
        let facts = each(
            facts.iter().filter(|(_, text)| !text.is_empty()),
            |(what, text)| format!("<dt>{what}</dt><dd>{}</dd>", escape(text)),
        );
        let form = |path, content: &str| self.form(path, &(hidden("name", &user.name) + content));
        let actions = match (shield, user.is_disabled()) {
            (Some(group), _) => format!(
                "<p>Only an administrator or an operator can change a member of the group {}.</p>",
                escape(group)
            ),
            (_, true) => form("/enable", "<button class=\"main\">Enable</button>"),
            (_, false) => {
                let by_mail = user.email.as_ref().map_or(
                    "",
                    |_| "<button name=\"mail\" value=\"yes\">Invite by mail</button>",
                );
                form(
                    "/invite",
                    &format!("<button class=\"main\">Invite with a QR code</button>{by_mail}"),
                ) + &form("/disable", "<button>Disable</button>")
            }
        };
        let row = |device: &DeviceView| {
            let (label, address) = (
                escape(&device.label),
                format!(
                    "/revoke?name={}&amp;device={}",
                    in_query(&user.name),
                    device.identity
                ),
            );
            let revoke = (device.state.is_kept() && shield.is_none()).then(|| {
                format!("<a href=\"{address}\" aria-label=\"Revoke: {label}\">Revoke</a>")
            });
            let [added, used] =
                [device.enrolled_at, device.last_login.unwrap_or_default()].map(moment);
            vec![
                label,
                badge(device.state == State::Active, device.state.as_str()),
                format!("{added} by {}", escape(&maker_of(device, devices))),
                used,
                revoke.unwrap_or_default(),
            ]
        };
        let content = format!(
            "<dl class=\"facts\"><dt>State</dt><dd>{state}</dd>{facts}</dl><div class=\"actions\">{actions}</div>{}<h2>Devices</h2>{}<h2>Events</h2>{}",
            each(self.administers.then_some(user), |user| self
                .administration_of(user)),
            table(
                "Devices",
                &["Device", "State", "Added", "Last used", "Action"],
                devices.iter().rev().map(row),
                "This user has not set up a device yet."
            ),
            self.event_table(events, NO_EVENTS)
        );
        self.page(200, &user.name, &content)
    }

    pub(crate) fn revoking(&self, owner: &Owner, device: &DeviceView) -> Reply {
        let fields = hidden("name", &owner.user.name)
            + &hidden("device", &device.identity.to_string())
            + &tick("lost", "It is lost or stolen", true)
            + "<button class=\"main\">Revoke for good</button>";
        let content = format!(
            "<p>This device of {} is signed out at once, and can never sign in again.</p>{}",
            link(&owner.user.name),
            self.form("/revoke", &fields)
        );
        self.page(200, &format!("Revoke “{}”?", device.label), &content)
    }

    /// `typed` fills the form again after a `mistake`.
    pub(crate) fn adding(&self, typed: &Form, mistake: Option<&str>) -> Reply {
        let values = ["name", "full_name", "email"].map(|name| typed.get(name).unwrap_or_default());
        let fields = person_fields(values)
            + &alert(mistake)
            + &tick(
                "mail",
                "Send the invitation by mail",
                typed.get("mail").is_some(),
            )
            + "<button class=\"main\">Add and invite</button>";
        let content = format!(
            "<p>Applications take the mail address as verified. If an import keeps the users, add this person to its list too, or it disables them.</p>{}",
            self.form("/add", &fields)
        );
        self.page(mistake.map_or(200, |_| 409), "Add a user", &content)
    }

    pub(crate) fn invited(&self, outcome: &Outcome) -> Reply {
        let content = each(&outcome.invitations, |one| {
            let (whom, until) = (link(&one.name), moment(one.expires));
            let Some(url) = &one.url else {
                return format!(
                    "<p>The invitation for {whom} was sent to {}. It works until {until}.</p>",
                    escape(one.email.as_deref().unwrap_or_default())
                );
            };
            let failure = if one.mail_failed {
                "<p id=\"message\" role=\"alert\">The mail could not be sent.</p>"
            } else {
                ""
            };
            let code = QrCode::new(&url.0)
                .map(|code| code.render::<svg::Color<'_>>().build())
                .unwrap_or_default();
            format!(
                "{failure}<p>Show this only to {whom}, once you are sure who is asking. It sets up one device, until {until}, and replaces earlier invitations.</p>\
                 <div class=\"qr\" role=\"img\" aria-label=\"QR code of the invitation\">{}</div><p class=\"link\">{}</p>",
                &code[code.find("<svg").unwrap_or_default()..],
                escape(&url.0)
            )
        });
        self.page(200, "Invitation", &content)
    }

    pub(crate) fn mistake(&self, status: u16, text: &str) -> Reply {
        self.page(
            status,
            "That did not work",
            &format!("<p>{}</p>", sentence(text)),
        )
    }

    /// Newest first.
    fn event_table(&self, events: &[Event], if_empty: &str) -> String {
        let row = |event: &Event| {
            let detail = each(&event.detail, |text| {
                format!("<small>{}</small>", escape(text))
            });
            vec![
                moment(event.at),
                self.told(event) + &detail,
                escape(&event.address),
            ]
        };
        let rows = events.iter().rev().map(row);
        table("Events", &["Time", "Event", "From"], rows, if_empty)
    }

    fn told(&self, event: &Event) -> String {
        let app = (event.client.as_ref()).map(|id| escape(self.apps.get(id).unwrap_or(id)));
        let user = match event.user.parse::<UserId>() {
            Ok(_) => "<em>(removed user)</em>".to_owned(),
            Err(_) => link(&event.user),
        };
        let Some(sentence) = event.sentence() else {
            return escape(&[&*event.what, &event.user].join(" "));
        };
        // A name may contain a placeholder, so no text is searched twice.
        let app = app.as_deref().unwrap_or("<em>(unknown application)</em>");
        let parts = sentence
            .split("{user}")
            .map(|part| part.replace("{app}", app));
        Vec::from_iter(parts).join(&user) + "."
    }

    fn form(&self, path: &str, content: &str) -> String {
        format!(
            "<form method=\"post\" action=\"{path}\">{}{content}</form>",
            hidden("token", &self.token.0)
        )
    }

    fn page(&self, status: u16, title: &str, content: &str) -> Reply {
        let [name, logout] = [self.name, self.logout].map(escape);
        let more = match self.administers {
            true => "<a href=\"/groups\">Groups</a><a href=\"/apps\">Applications</a>",
            false => "",
        };
        let links = format!(
            "<nav><a href=\"/\">Overview</a><a href=\"/users\">Users</a><a href=\"/add\">Add a user</a>{more}<a href=\"{logout}\">Sign out {name}</a></nav>"
        );
        page(status, title, &links, content)
    }
}

fn page(status: u16, title: &str, links: &str, content: &str) -> Reply {
    let title = escape(title);
    let text = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <meta name=\"color-scheme\" content=\"light dark\"><title>{title} · Console</title>\
         <link rel=\"icon\" href=\"/icon.svg\"><link rel=\"stylesheet\" href=\"/console.css\">\
         <header><span><img src=\"/icon.svg\" alt=\"\" width=\"28\" height=\"28\">Console</span>{links}</header>\
         <main><h1>{title}</h1>{content}</main></html>"
    );
    reply(status, HTML, text.into(), None)
}

/// Who made the invitation of `device`, which is one of `all`.
fn maker_of(device: &DeviceView, all: &[DeviceView]) -> String {
    let sponsor = all
        .iter()
        .find(|one| Some(one.identity) == device.added_by.device());
    sponsor.map_or_else(|| device.added_by.for_people(), |one| one.label.clone())
}

/// A list, so that a screen reader gets the figures and a narrow screen can wrap it.
fn chart(days: &[Tally]) -> String {
    let most = days
        .iter()
        .map(|day| day.logins + day.wrong_pins)
        .max()
        .unwrap_or(0)
        .max(1);
    let bars = each(days, |day| {
        let [right, wrong] =
            [day.logins, day.wrong_pins].map(|count| 100.0 * f64::from(count) / f64::from(most));
        let (date, (logins, wrong_pins)) = (&moment(day.from)[..10], (day.logins, day.wrong_pins));
        let said = format!("{date}: {logins} logins, {wrong_pins} wrong PINs");
        format!(
            "<li title=\"{said}\"><svg role=\"img\" aria-label=\"{said}\" viewBox=\"0 0 1 100\" preserveAspectRatio=\"none\">\
             <rect y=\"{:.1}\" width=\"1\" height=\"{right:.1}\"/><rect class=\"bad\" y=\"{:.1}\" width=\"1\" height=\"{wrong:.1}\"/></svg>\
             <strong aria-hidden=\"true\">{logins}</strong><small aria-hidden=\"true\">{}</small></li>",
            100.0 - right,
            100.0 - right - wrong,
            &date[5..]
        )
    });
    format!(
        "<ol class=\"chart\">{bars}</ol><p class=\"legend\">{}{}Days end at midnight UTC.</p>",
        badge(true, "logins"),
        badge(false, "wrong PINs")
    )
}

/// The cells are HTML. On a narrow screen it scrolls, also by keyboard.
fn table(
    name: &str,
    titles: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
    if_empty: &str,
) -> String {
    let rows = each(rows, |cells| {
        format!(
            "<tr>{}</tr>",
            each(cells, |cell| format!("<td>{cell}</td>"))
        )
    });
    let titles = each(titles, |title| format!("<th scope=\"col\">{title}</th>"));
    match rows.is_empty() {
        true => format!("<p>{if_empty}</p>"),
        false => format!(
            "<section class=\"table\" tabindex=\"0\" aria-label=\"{name}\"><table><thead><tr>{titles}</tr></thead>{rows}</table></section>"
        ),
    }
}

fn search(text: &str) -> String {
    format!(
        "<form role=\"search\" action=\"/users\"><label>Name or mail address<input type=\"search\" name=\"q\" value=\"{}\"></label>\
         <button class=\"main\">Search</button></form>",
        escape(text)
    )
}

fn badge(is_well: bool, text: &str) -> String {
    format!(
        "<span class=\"badge{}\">{}</span>",
        if is_well { "" } else { " bad" },
        escape(text)
    )
}

fn link(name: &str) -> String {
    format!("<a href=\"{}\">{}</a>", address_of(name), escape(name))
}

/// With the values of the name, the full name and the address.
fn person_fields([name, full_name, email]: [&str; 3]) -> String {
    input("name", "User name", name, "required")
        + &input("full_name", "Full name", full_name, "")
        + &input("email", "Mail address", email, "")
}

fn input(name: &str, label: &str, value: &str, rule: &str) -> String {
    let value = escape(value);
    format!(
        "<label>{label}<input name=\"{name}\" value=\"{value}\" autocomplete=\"off\" {rule}></label>"
    )
}

fn tick(name: &str, label: &str, is_set: bool) -> String {
    let checked = if is_set { " checked" } else { "" };
    format!(
        "<label class=\"tick\"><input type=\"checkbox\" name=\"{name}\"{checked}>{label}</label>"
    )
}

fn alert(mistake: Option<&str>) -> String {
    each(mistake, |mistake| {
        format!("<p id=\"message\" role=\"alert\">{}</p>", sentence(mistake))
    })
}

fn hidden(name: &str, value: &str) -> String {
    format!(
        "<input type=\"hidden\" name=\"{name}\" value=\"{}\">",
        escape(value)
    )
}

/// A message without its advice for the command line.
fn sentence(message: &str) -> String {
    let plain = message
        .split_once("; ")
        .filter(|(_, advice)| advice.contains("`dta "))
        .map_or(message, |(what, _)| what);
    let stop = if plain.ends_with('?') { "" } else { "." };
    format!("Reason: {}{stop}", escape(plain))
}

fn in_query(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn each<T>(items: impl IntoIterator<Item = T>, render: impl FnMut(T) -> String) -> String {
    items.into_iter().map(render).collect()
}
