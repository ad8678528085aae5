//! `dta app`: the commands that list and change the login service's applications.

mod apply;
mod change;
mod example_app;

use std::path::PathBuf;

use base::error::{conflict, refused};
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output;
use login::SecretText;
use login::id_tokens::{IdTokenKey, JwtAlgorithm};
use login::settings::{ClaimRule, RegisteredApp, ScopeRule};
use login_server::verifier::cluster_sync::tables_differ_message;
use serde_json::json;

use self::change::{AppChangeResult, EditConsent, change, current_apps};
use self::example_app::ExampleAppArgs;
use crate::commands::login::verifier_client::VerifierArgs;

/// Register the applications that people sign in to.
#[derive(Debug, clap::Args)]
pub(crate) struct AppArgs {
    #[command(flatten)]
    common: VerifierArgs,
    #[command(subcommand)]
    command: AppSubcommand,
}

#[derive(Debug, clap::Subcommand)]
enum AppSubcommand {
    /// Register an application, and print its secret once.
    #[command(
        after_help = "Example: dta app add grafana --redirect https://grafana.example/login/generic_oauth"
    )]
    Add(AppAddArgs),
    /// Change an application. A new list of values replaces the existing list, an empty value clears a setting, and
    /// `=false` turns a switch off.
    #[command(after_help = "Example: dta app set grafana --group admins --refresh-tokens=false")]
    Set {
        /// The application's client id.
        id: String,
        #[command(flatten)]
        terms: AppSettingsArgs,
        #[command(flatten)]
        consent: EditConsent,
    },
    /// List the applications.
    #[command(after_help = "Example: dta app list")]
    List,
    /// Give an application a new secret. The old one stops working at once.
    #[command(after_help = "Example: dta app new-secret grafana")]
    NewSecret {
        /// The application's client id.
        id: String,
        #[command(flatten)]
        consent: EditConsent,
    },
    /// Remove an application.
    #[command(after_help = "Example: dta app remove grafana")]
    Remove {
        /// The application's client id.
        id: String,
        #[command(flatten)]
        consent: EditConsent,
    },
    /// Replace the instance's applications with those in this machine's verifier.toml. All other applications are
    /// removed.
    ///
    /// The command shows each difference. If a difference would undo a change made elsewhere, such as in the console,
    /// the command asks for confirmation.
    #[command(after_help = "Example: dta app apply --dry-run")]
    Apply {
        /// Show the differences, and change nothing.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask, even if a difference undoes a change made elsewhere.
        #[arg(long, conflicts_with = "dry_run")]
        yes: bool,
    },
    /// Create a key for `id_token_keys`.
    #[command(after_help = "Example: dta app new-key --out id-token.pem")]
    NewKey {
        /// The file to create.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Create a P-256 key, for ES256, instead of an RSA key.
        #[arg(long)]
        es256: bool,
    },
    Example(ExampleAppArgs),
}

#[derive(Debug, clap::Args)]
struct AppAddArgs {
    /// The application's client id.
    id: String,
    /// The application runs in a browser or on a phone: it has no secret, and must use PKCE.
    #[arg(long)]
    public: bool,
    #[command(flatten)]
    terms: AppSettingsArgs,
    #[command(flatten)]
    consent: EditConsent,
}

/// What `add` and `set` have in common.
#[derive(Debug, clap::Args)]
struct AppSettingsArgs {
    /// The exact URL that users return to after signing in; repeat for several.
    #[arg(long, value_name = "URL")]
    redirect: Option<Vec<String>>,
    /// The URL that users return to after signing out; repeat for several.
    #[arg(long, value_name = "URL")]
    logout_redirect: Option<Vec<String>>,
    /// The URL at which the application is notified that a session has ended.
    #[arg(long, value_name = "URL")]
    backchannel_logout: Option<String>,
    /// Allow plain HTTP for the back-channel logout URL on a private network, for example between containers.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    plain_backchannel: Option<bool>,
    /// The name that the PIN page shows.
    #[arg(long)]
    name: Option<String>,
    /// Only members of this group may sign in; repeat for several [default: everybody].
    #[arg(long = "group", value_name = "GROUP")]
    groups: Option<Vec<String>>,
    /// What the application may read: profile, email or groups; repeat for several [default: all].
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Option<Vec<String>>,
    /// Include only this group in the claim `groups`; repeat for several [default: all].
    #[arg(long = "visible-group", value_name = "GROUP")]
    visible_groups: Option<Vec<String>>,
    /// Members of GROUP get VALUE in the claim NAME; repeat for several. The first rule that matches a user applies.
    #[arg(long = "claim", num_args = 3, value_names = ["NAME", "GROUP", "VALUE"])]
    claims: Option<Vec<String>>,
    /// Like --claim, but the claim is a list of all matching values.
    #[arg(long = "list-claim", num_args = 3, value_names = ["NAME", "GROUP", "VALUE"])]
    list_claims: Option<Vec<String>>,
    /// Remove the claims that were set with --claim and --list-claim.
    #[arg(long)]
    no_claims: bool,
    /// Register the application as an API. Other applications request access tokens for it with this resource URI.
    #[arg(long, value_name = "URI")]
    resource: Option<String>,
    /// A scope of this API, such as orders:read; repeat for several. It needs --resource.
    #[arg(long = "api-scope", value_name = "SCOPE")]
    api_scopes: Option<Vec<String>>,
    /// Let the application use /introspect to check the access tokens that are meant for it.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    introspect: Option<bool>,
    /// Let the application get access tokens for the API with this resource; repeat for several.
    #[arg(long, value_name = "URI")]
    may_call: Option<Vec<String>>,
    /// The resource (audience) to use when a sign-in request does not specify one. It must be listed in --may-call.
    #[arg(long, value_name = "URI")]
    default_resource: Option<String>,
    /// Let the application request SCOPE at the API with the resource URI; repeat for several.
    #[arg(long, num_args = 2, value_names = ["URI", "SCOPE"])]
    allow_scope: Vec<String>,
    /// Like --allow-scope, but only for members of GROUP. Passing either flag replaces all existing scope rules.
    #[arg(long, num_args = 3, value_names = ["URI", "SCOPE", "GROUP"])]
    allow_group_scope: Vec<String>,
    /// Remove the scopes that were allowed with --allow-scope and --allow-group-scope.
    #[arg(long)]
    no_allowed_scopes: bool,
    /// Put the service in this group, which determines its claims and scopes at the APIs that it calls; repeat for
    /// several.
    #[arg(long = "service-group", value_name = "GROUP")]
    service_groups: Option<Vec<String>>,
    /// Let the application get access tokens in its own name, without a user. Requires --may-call.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    client_credentials: Option<bool>,
    /// Give the application refresh tokens, so that people stay signed in.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    refresh_tokens: Option<bool>,
    /// Sign the application's ID tokens with ES256 instead of RS256.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    es256: Option<bool>,
    /// Let the application invite a device for any user. It can then impersonate anyone.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    may_enrol: Option<bool>,
    /// The application checks one-time passwords, for RADIUS or LDAP.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    radius: Option<bool>,
    /// Let MIRACL clients sign in to this application.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    stock: Option<bool>,
    /// Let users sign in with their phone on a computer that is not enrolled.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    phone: Option<bool>,
    /// Let a program without a browser sign in by a code that a person approves (RFC 8628).
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    device_grant: Option<bool>,
    /// Let the application ask people to sign a text with their PIN.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    may_sign: Option<bool>,
    /// The application's sign-in page, which includes form.js and receives the one-time passwords. Requires --radius.
    #[arg(long, value_name = "URL")]
    password_form: Option<String>,
}

impl AppSettingsArgs {
    fn apply_to(self, old: RegisteredApp) -> RegisteredApp {
        let list = |new: Option<Vec<String>>| {
            new.map(|list| Vec::from_iter(list.into_iter().filter(|one| !one.is_empty())))
        };
        let text =
            |new: Option<String>, old: Option<String>| new.or(old).filter(|text| !text.is_empty());
        let rules = |new: Option<Vec<String>>, old: Vec<ClaimRule>| match new {
            Some(values) => {
                let rows = values.as_chunks::<3>().0.iter().cloned();
                Vec::from_iter(rows.map(|[name, group, value]| ClaimRule { name, group, value }))
            }
            None if self.no_claims => Vec::new(),
            None => old,
        };

        let given = self
            .allow_scope
            .chunks(2)
            .chain(self.allow_group_scope.chunks(3));
        let mut allowed_scopes = Vec::from_iter(given.map(|values| ScopeRule {
            resource: values[0].clone(),
            scope: values[1].clone(),
            group: values.get(2).cloned(),
        }));
        if allowed_scopes.is_empty() && !self.no_allowed_scopes {
            allowed_scopes = old.allowed_scopes;
        }
        allowed_scopes.retain(|rule| !rule.scope.is_empty());

        RegisteredApp {
            redirect: list(self.redirect).unwrap_or(old.redirect),
            logout_redirect: list(self.logout_redirect).unwrap_or(old.logout_redirect),
            backchannel_logout: text(self.backchannel_logout, old.backchannel_logout),
            plain_backchannel: self.plain_backchannel.unwrap_or(old.plain_backchannel),
            name: text(self.name, old.name),
            groups: list(self.groups).unwrap_or(old.groups),
            scopes: list(self.scopes)
                .map_or(old.scopes, |scopes| (!scopes.is_empty()).then_some(scopes)),
            visible_groups: list(self.visible_groups).map_or(old.visible_groups, |groups| {
                (!groups.is_empty()).then_some(groups)
            }),
            claims: rules(self.claims, old.claims),
            list_claims: rules(self.list_claims, old.list_claims),
            resource: text(self.resource, old.resource),
            introspect: self.introspect.unwrap_or(old.introspect),
            may_call: list(self.may_call).unwrap_or(old.may_call),
            api_scopes: list(self.api_scopes).unwrap_or(old.api_scopes),
            default_resource: text(self.default_resource, old.default_resource),
            allowed_scopes,
            service_groups: list(self.service_groups).unwrap_or(old.service_groups),
            client_credentials: self.client_credentials.unwrap_or(old.client_credentials),
            refresh_tokens: self.refresh_tokens.unwrap_or(old.refresh_tokens),
            algorithm: self.es256.map_or(old.algorithm, algorithm),
            may_enrol: self.may_enrol.unwrap_or(old.may_enrol),
            radius: self.radius.unwrap_or(old.radius),
            stock: self.stock.unwrap_or(old.stock),
            phone: self.phone.unwrap_or(old.phone),
            device_grant: self.device_grant.unwrap_or(old.device_grant),
            may_sign: self.may_sign.unwrap_or(old.may_sign),
            password_form: text(self.password_form, old.password_form),
            ..old
        }
    }
}

pub(crate) fn run_app(
    AppArgs {
        common: verifier_args,
        command,
    }: AppArgs,
) -> Result {
    match command {
        AppSubcommand::Add(args) => add(&verifier_args, args),
        AppSubcommand::Set { id, terms, consent } => {
            let changed = change(&verifier_args, &id, consent, |old| {
                Ok(Some(terms.apply_to(require_app(old, &id)?)))
            })?;
            output::print_with_changed(&changed.new, changed.has_effect, |new| {
                new.iter().for_each(print_app)
            })?;
            changed.outcome
        }
        AppSubcommand::List => {
            let current = current_apps(&verifier_args)?;
            if !current.differing.is_empty() {
                eprintln!("note: {}", tables_differ_message(&current.differing));
            }
            output::print(&current.apps, |apps| apps.iter().for_each(print_app))
        }
        AppSubcommand::NewSecret { id, consent } => {
            let secret = SecretText::random_long();
            let changed = change(&verifier_args, &id, consent, |old| {
                match require_app(old, &id)? {
                    RegisteredApp { public: true, .. } => {
                        Err(refused(format!("{id} is public, and has no secret")))
                    }
                    old => Ok(Some(RegisteredApp {
                        secret_sha256: Some(base::sha256(secret.0.as_bytes())),
                        ..old
                    })),
                }
            })?;
            print_credentials(changed, &id, Some(&secret))
        }
        AppSubcommand::Remove { id, consent } => {
            // A table that is left here of an application that is gone can be removed too.
            let has_table = verifier_args.config()?.app.iter().any(|app| app.id == id);
            let remove = |old| match has_table {
                true => Ok(None),
                false => require_app(old, &id).map(|_| None),
            };
            change(&verifier_args, &id, consent, remove)?.outcome?;
            output::print(&json!({ "removed": id }), |_| println!("removed {id}"))
        }
        AppSubcommand::Apply { dry_run, yes } => apply::run(&verifier_args, dry_run, yes),
        AppSubcommand::NewKey { out, es256 } => {
            verifier_args.ensure_absent()?;
            files::create(
                &out,
                IdTokenKey::generate(algorithm(es256)).as_bytes(),
                FileVisibility::Secret,
            )?;
            output::print(&json!({ "file": out }), |_| {
                println!("wrote {}", out.display())
            })
        }
        AppSubcommand::Example(args) => {
            verifier_args.ensure_absent()?;
            example_app::run(args)
        }
    }
}

fn add(verifier_args: &VerifierArgs, args: AppAddArgs) -> Result {
    let secret = (!args.public).then(SecretText::random_long);
    let app = args.terms.apply_to(RegisteredApp {
        id: args.id,
        secret_sha256: secret
            .as_ref()
            .map(|secret| base::sha256(secret.0.as_bytes())),
        public: args.public,
        ..RegisteredApp::default()
    });

    let is_of_apis = app.resource.is_some() || app.client_credentials;
    if app.redirect.is_empty() && !is_of_apis && !app.may_enrol && !app.radius && !app.device_grant
    {
        return Err(Error::new(
            ExitKind::Usage,
            "an application needs --redirect, unless it has --device-grant, --resource, --client-credentials, --may-enrol or --radius",
        ));
    }

    let changed = change(verifier_args, &app.id, args.consent, |old| match old {
        Some(RegisteredApp { id, .. }) => Err(conflict(format!(
            "application {id:?}: this id is already in use"
        ))
        .remedy_is("choose another id, or change this application with `dta app set`")),
        None => Ok(Some(app.clone())),
    })?;
    print_credentials(changed, &app.id, secret.as_ref())
}

fn print_app(app: &RegisteredApp) {
    let groups = (!app.groups.is_empty()).then(|| format!("only {}", app.groups.join(", ")));
    let api = app.resource.as_ref().map(|uri| format!("API {uri}"));
    let calls = (!app.may_call.is_empty()).then(|| format!("calls {}", app.may_call.join(", ")));
    let marks = flags(app)
        .chain(api.as_deref())
        .chain(calls.as_deref())
        .chain(groups.as_deref())
        .map(|mark| format!(" ({mark})"));

    println!(
        "{:<20} {}{}",
        app.id,
        app.redirect.join(" "),
        String::from_iter(marks)
    );
}

fn flags(app: &RegisteredApp) -> impl Iterator<Item = &str> {
    [
        ("public", app.public),
        ("may_enrol", app.may_enrol),
        ("radius", app.radius),
        ("stock", app.stock),
        ("phone", app.phone),
        ("device_grant", app.device_grant),
        ("may_sign", app.may_sign),
        ("introspect", app.introspect),
        ("client_credentials", app.client_credentials),
        ("api_scopes", !app.api_scopes.is_empty()),
        ("default_resource", app.default_resource.is_some()),
        ("allowed_scopes", !app.allowed_scopes.is_empty()),
        ("service_groups", !app.service_groups.is_empty()),
        ("visible_groups", app.visible_groups.is_some()),
        ("claims", !app.claims.is_empty()),
        ("list_claims", !app.list_claims.is_empty()),
        ("refresh_tokens", app.refresh_tokens),
        ("backchannel_logout", app.backchannel_logout.is_some()),
        ("plain_backchannel", app.plain_backchannel),
    ]
    .into_iter()
    .filter_map(|(key, is_set)| is_set.then_some(key))
}

fn print_credentials(changed: AppChangeResult, id: &str, secret: Option<&SecretText>) -> Result {
    let issuer = changed.issuer;
    output::print(
        &json!({ "issuer": issuer, "client_id": id, "client_secret": secret }),
        |_| {
            println!("issuer         {issuer}\nclient id      {id}");
            if let Some(secret) = secret {
                println!("client secret  {}", secret.0);
                eprintln!("The secret is shown only once.");
            }
        },
    )?;
    changed.outcome
}

fn require_app(app: Option<RegisteredApp>, id: &str) -> Result<RegisteredApp> {
    app.ok_or_else(|| {
        refused(format!(
            "there is no application {id:?}; see `dta app list`"
        ))
    })
}

fn algorithm(es256: bool) -> JwtAlgorithm {
    if es256 {
        JwtAlgorithm::Es256
    } else {
        JwtAlgorithm::Rs256
    }
}
