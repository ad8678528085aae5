//! All that an application may do, and all that a group opens, in words. That includes the settings which only an
//! operator can change.

use login::id_tokens::JwtAlgorithm;
use login::name_normalisation::contains_group;
use login::settings::{ClaimRule, HelpDesk, RegisteredApp, ScopeRule};
use login_server::verifier::administration::AppDetails;
use maud::{Html, html};

use super::administration::app_link;
use super::{BadgeColour, badge, comma_separated, group_link, table};

pub(super) fn app_privileges(shown: &AppDetails) -> Html {
    // Without `..`, a new setting does not compile until this page shows it.
    let RegisteredApp {
        id: _,
        name: _,
        secret_sha256: _,
        public: _,
        // `takes_stock_clients` says whether this key is in effect.
        stock: _,
        redirect,
        logout_redirect,
        backchannel_logout,
        plain_backchannel,
        groups,
        refresh_tokens,
        scopes,
        visible_groups,
        claims,
        list_claims,
        resource,
        introspect,
        may_call,
        api_scopes,
        default_resource,
        allowed_scopes,
        service_groups,
        client_credentials,
        algorithm,
        may_enrol,
        radius,
        password_form,
        phone,
        device_grant,
        may_sign,
    } = &shown.app;

    let switches = [
        (
            *may_sign,
            "It may ask people to sign a text with their PIN.",
        ),
        (
            *refresh_tokens,
            "It keeps people signed in, with refresh tokens.",
        ),
        (
            *phone,
            "Users may use their phone to sign in to this application on another screen.",
        ),
        (*device_grant, "A terminal may sign in to it with a code."),
        (
            shown.takes_stock_clients,
            "MIRACL's client may sign people in to it.",
        ),
        (
            *radius,
            "It may check one-time passwords, for RADIUS or LDAP.",
        ),
        (
            *client_credentials,
            "It may call its APIs on its own behalf, without a user.",
        ),
        (
            *introspect,
            "It may check whether access tokens issued for it are active.",
        ),
        (
            *plain_backchannel,
            "It may receive logout notifications over plain HTTP, on a private network.",
        ),
    ];

    let addresses = [
        ("People return to it after signing in at", &redirect[..]),
        ("People return to it after signing out at", logout_redirect),
        (
            "It receives logout notifications at",
            backchannel_logout.as_slice(),
        ),
        (
            "Its one-time passwords go to the form at",
            password_form.as_slice(),
        ),
        ("It is the API", resource.as_slice()),
        ("On behalf of a signed-in user, it may call", may_call),
        (
            "If a sign-in requests no API, its access token is valid only for",
            default_resource.as_slice(),
        ),
        ("As an API, it has the scopes", api_scopes),
    ];

    html! {
        ul.powers {
            @if *may_enrol {
                li { (badge(BadgeColour::Notice, "It may enrol a device for anybody, so whoever has its secret can sign in as any user, everywhere.")) }
            }
            li {
                @if groups.is_empty() { "All users may sign in." }
                @else { "Only members of these groups may sign in: " (comma_separated(groups, group_link)) "." }
            }
            li {
                @match scopes.as_deref() {
                    None => "It may read each person's profile, email address and groups.",
                    Some([]) => "It may read nothing about a person but their id.",
                    Some(scopes) => { "It may read only these scopes: " (comma_separated(scopes, code)) "." },
                }
            }
            @match visible_groups.as_deref() {
                None => {},
                Some([]) => li { "It sees none of a person's groups." },
                Some(groups) => li { "Of a person's groups, it sees only " (comma_separated(groups, group_link)) "." },
            }
            @for (_, sentence) in switches.iter().filter(|(is_on, _)| *is_on) { li { (sentence) } }
            @for (words, all) in addresses.iter().filter(|(_, all)| !all.is_empty()) {
                li { (words) " " (comma_separated(all, code)) "." }
            }
            @for ScopeRule { resource, scope, group } in allowed_scopes {
                li {
                    "It may get the scope " (code(scope)) " at " (code(resource))
                    @match group { Some(group) => { ", for members of " (group_link(group)) "." }, None => ", for everybody." }
                }
            }
            @if !service_groups.is_empty() { li { "As a service, it is in the groups " (comma_separated(service_groups, group_link)) "." } }
            li {
                "Its tokens are signed with "
                @match algorithm { JwtAlgorithm::Rs256 => "RS256.", JwtAlgorithm::Es256 => "ES256." }
            }
        }
        (rules("Claims: the first matching rule sets the value", claims))
        (rules("Claims that are lists: each matching rule adds its value", list_claims))
    }
}

pub(crate) fn group_privileges(
    group: &str,
    apps: &[RegisteredApp],
    desk: &HelpDesk,
    admin_group: Option<&str>,
) -> Html {
    let is_it = |other: &String| contains_group(std::slice::from_ref(other), group);
    let rules = |app: &RegisteredApp| {
        Vec::from_iter(
            app.claims
                .iter()
                .chain(&app.list_claims)
                .filter(|rule| is_it(&rule.group))
                .cloned(),
        )
    };

    let all = html! {
        @if admin_group.is_some_and(|admins| is_it(&admins.to_owned())) { li { "Its members are administrators of this console." } }
        @if is_it(&desk.group) { li { "Its members are the help desk." } }
        @if desk.protects(group) { li { "The help desk cannot change its members." } }
        @for app in apps {
            @if app.groups.iter().any(is_it) { li { "Its members may sign in to " (app_link(app)) "." } }
            @if app.visible_groups.iter().flatten().any(is_it) { li { (app_link(app)) " may see this group." } }
            @for ClaimRule { name, value, .. } in rules(app) {
                li { "A rule of " (app_link(app)) " gives its members " (code(&value)) " in the claim " (code(&name)) "." }
            }
            @for rule in app.allowed_scopes.iter().filter(|rule| rule.group.iter().any(is_it)) {
                li { (app_link(app)) " may get the scope " (code(&rule.scope)) " at " (code(&rule.resource)) " for its members." }
            }
            @if app.service_groups.iter().any(is_it) { li { "The service " (app_link(app)) " is in this group." } }
        }
    };

    html! {
        @if !super::is_empty(&all) { ul.powers { (all) } } @else { p { "No setting of the login service refers to this group." } }
        p { "An application that reads a person's groups may give this group further rights of its own." }
    }
}

fn rules(title: &str, rules: &[ClaimRule]) -> Html {
    let row = |ClaimRule { name, group, value }: &ClaimRule| {
        vec![code(name), group_link(group), code(value)]
    };
    html! {
        @if !rules.is_empty() {
            h2 { (title) }
            (table(title, &["Claim", "Members of", "Value"], rules.iter().map(row), ""))
        }
    }
}

fn code(text: &str) -> Html {
    html! { code { (text) } }
}
