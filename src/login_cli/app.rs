//! `dta app`: edits the `[[app]]` tables of `verifier.toml`, and makes the verifier reload it.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused};
use base::files::{self, Draft, Privacy};
use login::Secret;
use login::id_tokens::{Algorithm, IdTokenKey};
use login::settings::App;
use login_server::verifier::Config;
use login_server::verifier::operator::Order;
use serde_json::json;
use toml_edit::{Array, ArrayOfTables, DocumentMut, Table, value};

use super::example::{self, ExampleArgs};
use super::link::{Common, ask};

/// Register the applications that people log in to.
#[derive(Debug, clap::Args)]
pub(crate) struct AppCommand {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Register an application, and print its secret once.
    #[command(
        after_help = "Example: dta app add grafana --redirect https://grafana.example/login/generic_oauth"
    )]
    Add(AddArgs),
    /// List the applications.
    #[command(after_help = "Example: dta app list")]
    List,
    /// Give an application a new secret. The old one stops working at once.
    #[command(after_help = "Example: dta app new-secret grafana")]
    NewSecret {
        /// The application's client id.
        id: String,
    },
    /// Remove an application.
    #[command(after_help = "Example: dta app remove grafana")]
    Remove {
        /// The application's client id.
        id: String,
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
    Example(ExampleArgs),
}

#[derive(Debug, clap::Args)]
struct AddArgs {
    /// The application's client id.
    id: String,
    /// The exact URL that users return to after a login; repeat for several.
    #[arg(long, value_name = "URL", required_unless_present_any = ["may_enrol", "radius"])]
    redirect: Vec<String>,
    /// The URL that users return to after a logout; repeat for several.
    #[arg(long, value_name = "URL")]
    logout_redirect: Vec<String>,
    /// What the application may read: profile, email or groups; repeat for several [default: all].
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Option<Vec<String>>,
    /// The application runs in a browser or on a phone: it has no secret, and must use PKCE.
    #[arg(long)]
    public: bool,
    /// Sign its ID tokens with ES256 instead of RS256.
    #[arg(long)]
    es256: bool,
    /// Let the application invite a device for any user. It can then impersonate anyone.
    #[arg(long)]
    may_enrol: bool,
    /// The application is a RADIUS server that checks one-time passwords.
    #[arg(long)]
    radius: bool,
    /// Let MIRACL's client log in to it. Once one application has this, no other gets that client's tokens.
    #[arg(long)]
    stock: bool,
}

pub(crate) fn run_app(AppCommand { common, command }: AppCommand) -> Result {
    match command {
        Command::Add(args) => add(&common, args),
        Command::List => common.print(&common.config()?.app, |apps| {
            for app in apps {
                let marks = flags(app).map(|name| format!(" ({name})"));
                println!(
                    "{:<20} {}{}",
                    app.id,
                    app.redirect.join(" "),
                    String::from_iter(marks)
                );
            }
        }),
        Command::NewSecret { id } => {
            let secret = Secret::long();
            let config = edit(&common, |config, tables| {
                let at = position(config, &id)?;
                let table = tables
                    .get_mut(at)
                    .filter(|_| !config.app[at].public)
                    .ok_or_else(|| refused(format!("{id} is public, and has no secret")))?;
                table["secret_sha256"] = value(base::sha256(secret.0.as_bytes()).to_string());
                Ok(())
            })?;
            announce(&common, &config, &id, Some(&secret))
        }
        Command::Remove { id } => {
            reload(&edit(&common, |config, tables| {
                tables.remove(position(config, &id)?);
                Ok(())
            })?)?;
            common.print(&json!({ "removed": id }), |_| println!("removed {id}"))
        }
        Command::NewKey { out, es256 } => {
            files::create(
                &out,
                IdTokenKey::generate(algorithm(es256)).as_bytes(),
                Privacy::Secret,
            )?;
            common.print(&json!({ "file": out }), |_| {
                println!("wrote {}", out.display())
            })
        }
        Command::Example(args) => example::run(args),
    }
}

fn add(common: &Common, args: AddArgs) -> Result {
    let secret = (!args.public).then(Secret::long);
    let app = App {
        id: args.id,
        secret_sha256: secret
            .as_ref()
            .map(|secret| base::sha256(secret.0.as_bytes())),
        public: args.public,
        redirect: args.redirect,
        logout_redirect: args.logout_redirect,
        scopes: args.scopes,
        algorithm: algorithm(args.es256),
        may_enrol: args.may_enrol,
        radius: args.radius,
        stock: args.stock,
    };
    let config = edit(common, |config, tables| {
        config.app.push(app.clone());
        App::check_all(&config.app).map_err(refused)?;
        if args.es256 {
            config.id_tokens()?;
        }
        tables.push(table_of(&app));
        Ok(())
    })?;
    announce(common, &config, &app.id, secret.as_ref())
}

fn table_of(app: &App) -> Table {
    let mut table = Table::new();
    table["id"] = value(&app.id);
    if let Some(hash) = app.secret_sha256 {
        table["secret_sha256"] = value(hash.to_string());
    }
    for (key, list) in [
        ("redirect", &app.redirect[..]),
        ("logout_redirect", &app.logout_redirect),
        ("scopes", app.scopes.as_deref().unwrap_or_default()),
    ] {
        if !list.is_empty() {
            table[key] = value(Array::from_iter(list));
        }
    }
    if app.algorithm == Algorithm::Es256 {
        table["algorithm"] = value("ES256");
    }
    flags(app).for_each(|key| table[key] = value(true));
    table
}

fn flags(app: &App) -> impl Iterator<Item = &'static str> {
    [
        ("public", app.public),
        ("may_enrol", app.may_enrol),
        ("radius", app.radius),
        ("stock", app.stock),
    ]
    .into_iter()
    .filter_map(|(key, is_set)| is_set.then_some(key))
}

/// Changes the file atomically, keeping its comments, owner and mode. Two concurrent commands do not undo each other.
fn edit(
    common: &Common,
    change: impl FnOnce(&mut Config, &mut ArrayOfTables) -> Result,
) -> Result<Config> {
    let named = common.path()?;
    let cannot = |error| failed(format!("cannot change {}: {error}", named.display()));
    let path = named.canonicalize().map_err(cannot)?;
    let directory = File::open(path.with_file_name("")).map_err(cannot)?;
    directory.lock().map_err(cannot)?;
    let mut config = common.config()?;
    let mut document = base::text::parse(
        &base::text::read(&path).map_err(cannot)?,
        str::parse::<DocumentMut>,
    )
    .map_err(failed)?;
    // Trailing comments belong to the existing content, and must not move into a new table.
    let end = document.trailing().as_str().unwrap_or_default().to_owned();
    let tables = document
        .entry("app")
        .or_insert(toml_edit::array())
        .as_array_of_tables_mut()
        .ok_or_else(|| failed("write each application as an [[app]] table"))?;
    let before = tables.len();
    change(&mut config, tables)?;
    if let Some(new) = tables.get_mut(before) {
        new.decor_mut().set_prefix(format!("{end}\n"));
        document.set_trailing("");
    }
    replace(&path, &document.to_string())?;
    Ok(config)
}

/// Replaces the file's text, and keeps its owner and mode.
fn replace(path: &Path, text: &str) -> Result {
    let draft = Draft::of(path, Privacy::Secret)?;
    let fill = |mut new: &File| {
        let old = path.metadata()?;
        new.write_all(text.as_bytes())?;
        fchown(new, Some(old.uid()), Some(old.gid()))?;
        new.set_permissions(old.permissions())
    };
    fill(draft.file()).map_err(|error| draft.not_written(error))?;
    Ok(draft.replace()?)
}

fn announce(common: &Common, config: &Config, id: &str, secret: Option<&Secret>) -> Result {
    let reloaded = reload(config);
    common.print(
        &json!({ "issuer": config.issuer, "client_id": id, "client_secret": secret }),
        |_| {
            println!("issuer         {}\nclient id      {id}", config.issuer);
            if let Some(secret) = secret {
                println!("client secret  {}", secret.0);
                eprintln!("The secret is shown only once.");
            }
        },
    )?;
    reloaded
}

fn reload(config: &Config) -> Result {
    match UnixStream::connect(&config.operator_socket) {
        Err(error) if error.kind() != std::io::ErrorKind::PermissionDenied => {
            eprintln!("note: the verifier is not running; it reads this when it starts");
            Ok(())
        }
        _ => ask(config, &Order::Reload),
    }
}

fn position(config: &Config, id: &str) -> Result<usize> {
    config
        .app
        .iter()
        .position(|app| app.id == id)
        .ok_or_else(|| {
            refused(format!(
                "there is no application {id:?}; see `dta app list`"
            ))
        })
}

fn algorithm(es256: bool) -> Algorithm {
    if es256 {
        Algorithm::Es256
    } else {
        Algorithm::Rs256
    }
}
