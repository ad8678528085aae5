//! Applies a change of an application to the login service, and writes it into the `[[app]]` tables of this machine's
//! `verifier.toml`.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::net::UnixStream;
use std::path::Path;

use base::error::{conflict, error_chain, failed, refused};
use base::files::{DraftFile, FileVisibility};
use base::{Hash, Result};
use cli_support::confirmation::{Question, confirm};
use login::app_registry::{AppChange, AppComparison, AppDifference, AppRegistryCommand};
use login::settings::{Origin, RegisteredApp};
use login_server::verifier::operator::{AppListResponse, LoginOperatorRequest};
use login_server::verifier::{Config, LoadedVerifierConfig, database};
use rustix::fs::{StatVfsMountFlags, statvfs};
use toml_edit::{Table, value};

use crate::commands::login::verifier_client::{VerifierArgs, call_verifier};

const KEEP_CURRENT_REMEDY: &str = "to keep the current settings, correct the [[app]] tables of verifier.toml; `dta app list --json` prints the values";

/// How a command reaches the login service's applications.
enum AppChangeRoute {
    Verifier,
    /// The verifier is stopped, and the command opens the database itself.
    Database(Box<LoadedVerifierConfig>),
    /// The verifier is stopped, and reads the file when it starts. The error says why the database could not be used.
    File(Option<base::Error>),
}

/// The flag of each command that also applies the edits of `verifier.toml`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct EditConsent {
    /// Apply the edits of verifier.toml without asking, even if they undo a change made elsewhere.
    #[arg(long)]
    yes: bool,
}

pub(super) struct AppChangeResult {
    pub(super) issuer: Origin,
    pub(super) new: Option<RegisteredApp>,
    /// Whether the file or the applications in force differ from before.
    pub(super) has_effect: bool,
    /// The file has been changed even if this is an error, so a new secret must still be shown.
    pub(super) outcome: Result,
}

pub(super) fn current_apps(verifier_args: &VerifierArgs) -> Result<AppListResponse> {
    let config = verifier_args.config()?;
    let _lock = lock_config(verifier_args);
    let (route, current) = find_route(verifier_args, &config)
        .unwrap_or_else(|error| (AppChangeRoute::File(Some(error)), apps_from_config(&config)));
    if let AppChangeRoute::File(Some(error)) = route {
        eprintln!(
            "warning: showing only the applications in this machine's file: {}",
            error_chain(&error)
        );
    }
    Ok(current)
}

/// Refuses an application whose settings have a mistake, and says how to correct it.
fn check_settings(app: &RegisteredApp) -> Result {
    let Err(mistake) = RegisteredApp::check_all(std::slice::from_ref(app)) else {
        return Ok(());
    };

    let mut addresses = (app.redirect.iter())
        .chain(&app.logout_redirect)
        .chain(&app.backchannel_logout)
        .chain(&app.password_form)
        .chain(&app.resource)
        .chain(&app.may_call);
    let quoted = addresses.find(|address| mistake.contains(&format!("{address:?} must be a full")));
    let remedy = match quoted.map(|address| with_scheme(address)) {
        Some(Some(url)) => format!("give the address as {url}"),
        Some(None) => "give the full address, without a wildcard and with special characters percent-encoded, such as https://wiki.example/callback".to_owned(),
        None => "see `dta app add --help` for what each setting needs".to_owned(),
    };
    Err(refused(mistake).remedy_is(remedy))
}

/// `address` with the scheme that it needs, if that makes it valid.
fn with_scheme(address: &str) -> Option<String> {
    let rest = address.strip_prefix("http://").unwrap_or(address);
    if rest.contains("://") || rest.starts_with('/') {
        return None;
    }

    // Only an address on localhost passes with http, and such an application seldom has a certificate.
    let urls = [format!("http://{rest}"), format!("https://{rest}")];
    urls.into_iter().find(|url| {
        let probe = RegisteredApp {
            id: "probe".to_owned(),
            public: true,
            redirect: vec![url.clone()],
            ..RegisteredApp::default()
        };
        RegisteredApp::check_all(&[probe]).is_ok()
    })
}

/// Changes one application. `decide` gets the application as it is in force, and returns what it shall be. A lock
/// serialises the commands on one machine.
pub(super) fn change(
    verifier_args: &VerifierArgs,
    id: &str,
    consent: EditConsent,
    decide: impl FnOnce(Option<RegisteredApp>) -> Result<Option<RegisteredApp>>,
) -> Result<AppChangeResult> {
    let named = verifier_args.path()?;
    let cannot = |error| failed(format!("cannot change {}: {error}", named.display()));
    let path = named.canonicalize().map_err(cannot)?;

    let (lock, applies_edits) = lock_config_for_reload(verifier_args, consent.yes)?;
    let mut config = verifier_args.config()?;
    let warnings = verifier_args.settings_warnings(None);

    // Manual edits of the file take effect first. If they have a mistake, this change may be the fix.
    let reload = |config: &Config| call_verifier::<()>(config, &LoginOperatorRequest::Reload);
    let needs_reload = is_running(&config) && reload(&config).is_err();

    let (route, current) = find_route(verifier_args, &config)?;
    let old = current.apps.iter().find(|app| app.id == id).cloned();
    let new = decide(old.clone())?;
    new.iter().try_for_each(check_settings)?;
    let clash = |apps: &Vec<RegisteredApp>| new.as_ref()?.resource_conflict(apps);
    if let Some(clash) = [&current.apps, &config.app].into_iter().find_map(clash) {
        return Err(conflict(format!("application {id:?}: {clash}")));
    }

    let old_text = base::text::read(&path).map_err(cannot)?;
    let text = edit_app_table(&old_text, &config.app, id, new.as_ref())?;
    if let Some(new) = &new
        && new.algorithm != old.clone().unwrap_or_default().algorithm
    {
        config.app.push(new.clone());
        config.load_id_token_keys()?;
    }

    // access(2) would not do: it reports a missing permission first, and a pod's user lacks that too.
    let is_read_only = statvfs(&path).is_ok_and(|at| at.f_flag.contains(StatVfsMountFlags::RDONLY));
    let in_file = matches!(route, AppChangeRoute::File(_)) || !is_read_only;
    let changes_file = in_file && text != old_text.as_str();
    let has_effect =
        changes_file || applies_edits || serde_json::json!(old) != serde_json::json!(new);
    match in_file {
        true if !changes_file => {}
        true => replace(&path, &text)?,
        false => eprintln!(
            "note: {} is read-only, so only the database has this change",
            named.display()
        ),
    }

    let is_new = old.is_none();
    let command = AppRegistryCommand {
        id: id.to_owned(),
        old,
        new: new.clone(),
        in_file,
    };

    let mut outcome = match route {
        AppChangeRoute::Verifier => {
            let request = LoginOperatorRequest::ChangeApp(Box::new(command));
            call_verifier::<AppListResponse>(&config, &request).map(drop)
        }
        AppChangeRoute::Database(loaded) => {
            change_in_database(&loaded, AppChange::Command(&command)).map(drop)
        }
        AppChangeRoute::File(None) => {
            eprintln!("note: the verifier is not running; it reads this when it starts");
            Ok(())
        }
        // The other machines would go on with what has just been taken away.
        AppChangeRoute::File(Some(error)) if config.database.is_some() && command.old.is_some() => {
            let why = error_chain(&error);
            Err(
                failed(format!("only this machine's file has the change: {why}"))
                    .remedy_is("repeat the command once this verifier is running, or run it on another machine"),
            )
        }
        AppChangeRoute::File(Some(error)) => {
            eprintln!(
                "warning: only this machine's file has the change; repeat the command on a running machine too: {}",
                error_chain(&error)
            );
            Ok(())
        }
    };

    if needs_reload {
        drop(lock);
        let lock = outcome.and_then(|()| lock_config_for_reload(verifier_args, consent.yes));
        outcome = lock.and_then(|_lock| reload(&config));
    }

    // The change may concern other applications too, such as the callers of an API that is gone.
    let own = verifier_args.settings_warnings(Some(id));
    verifier_args
        .settings_warnings(None)
        .except(&warnings)
        .except(&own)
        .warn();
    own.warn();
    if (config.help_desk.iter()).any(|desk| desk.settings().application == id) && !is_new {
        verifier_args.check_administrators();
    }

    Ok(AppChangeResult {
        issuer: config.issuer,
        new,
        has_effect,
        outcome,
    })
}

/// How this machine's tables differ from the applications in force.
pub(super) fn compare_tables(verifier_args: &VerifierArgs) -> Result<AppComparison> {
    let _lock = lock_config(verifier_args)?;
    let config = verifier_args.config()?;
    match find_route(verifier_args, &config)? {
        (AppChangeRoute::File(Some(error)), _) => Err(error),
        (AppChangeRoute::Database(loaded), _) => database::compare_tables(&loaded, warn),
        // Without a verifier, the error says that it is stopped.
        (AppChangeRoute::Verifier | AppChangeRoute::File(None), _) => {
            call_verifier(&config, &LoginOperatorRequest::CompareTables)
        }
    }
}

/// Puts this machine's tables in force, unless their comparison is no longer the one that the operator has `seen`.
pub(super) fn apply_tables(verifier_args: &VerifierArgs, seen: Hash) -> Result {
    let _lock = lock_config(verifier_args)?;
    let config = verifier_args.config()?;
    let applied = match find_route(verifier_args, &config)?.0 {
        AppChangeRoute::File(Some(error)) => Err(error),
        AppChangeRoute::Database(loaded) => {
            let tables = &loaded.config.app;
            change_in_database(&loaded, AppChange::ApplyAsSeen { tables, seen })
        }
        AppChangeRoute::Verifier | AppChangeRoute::File(None) => {
            call_verifier(&config, &LoginOperatorRequest::ApplyAsSeen(seen))
        }
    };
    applied.map(drop)
}

/// Shows the differences. If one undoes a change from elsewhere, warns, and asks the `question`.
/// All of it goes to standard error, so that standard output has only the command's result.
pub(super) fn confirm_differences(
    differences: &[AppDifference],
    question: Question,
    yes: bool,
) -> Result {
    differences.iter().for_each(|one| eprintln!("{one}"));

    let undoing = differences.iter().filter(|one| one.undoes);
    let ids = Vec::from_iter(undoing.map(|one| &*one.id));
    if ids.is_empty() {
        return Ok(());
    }

    eprintln!(
        "warning: this undoes what the console, a command or another machine has changed in {}",
        ids.join(", ")
    );
    confirm(yes, question, KEEP_CURRENT_REMEDY)
}

/// [`lock_config`] for a command that reloads the verifier. A reload also applies edits of the file that the operator has
/// not named, so those are shown first. The lock is released while a question is open. Also returns whether
/// there are such edits.
fn lock_config_for_reload(verifier_args: &VerifierArgs, yes: bool) -> Result<(File, bool)> {
    let mut agreed = None;
    loop {
        let lock = lock_config(verifier_args)?;
        // A verifier that is stopped, or finds a mistake in the file, takes no edits.
        match call_verifier::<AppComparison>(
            &verifier_args.config()?,
            &LoginOperatorRequest::CompareEdits,
        ) {
            Ok(edits) if !edits.differences.is_empty() && agreed != Some(edits.seen) => {
                drop(lock);
                eprintln!("note: this command also applies these edits of verifier.toml:");
                confirm_differences(&edits.differences, Question::ApplyEdits, yes)?;
                agreed = Some(edits.seen);
            }
            _ => return Ok((lock, agreed.is_some())),
        }
    }
}

fn find_route(
    verifier_args: &VerifierArgs,
    config: &Config,
) -> Result<(AppChangeRoute, AppListResponse)> {
    if is_running(config) {
        let current = call_verifier(config, &LoginOperatorRequest::Apps)?;
        return Ok((AppChangeRoute::Verifier, current));
    }

    let has_a_set =
        config.database.is_some() || login::LoginDatabase::has_stored_apps(&config.state_dir);
    let asked = has_a_set.then(|| {
        let loaded = LoadedVerifierConfig::read(&verifier_args.path()?)?;
        let current = change_in_database(&loaded, AppChange::None)?;
        Ok((AppChangeRoute::Database(Box::new(loaded)), current))
    });

    Ok(match asked {
        Some(Ok(reached)) => reached,
        other => (
            AppChangeRoute::File(other.and_then(Result::err)),
            apps_from_config(config),
        ),
    })
}

fn apps_from_config(config: &Config) -> AppListResponse {
    AppListResponse {
        apps: config.app.clone(),
        ..AppListResponse::default()
    }
}

/// Locks the configuration's directory. Waits for other commands on this machine, and for a verifier that is opening
/// its database.
fn lock_config(verifier_args: &VerifierArgs) -> Result<File> {
    let path = verifier_args.path()?;
    let locked = path.canonicalize().and_then(|path| {
        let directory = File::open(path.with_file_name(""))?;
        directory.lock().map(|()| directory)
    });
    locked.map_err(|error| failed(format!("cannot change {}: {error}", path.display())))
}

fn change_in_database(
    loaded: &LoadedVerifierConfig,
    change: AppChange<'_>,
) -> Result<AppListResponse> {
    database::change_apps(loaded, change, warn)
}

fn warn(warning: &str) {
    eprintln!("warning: {warning}");
}

fn is_running(config: &Config) -> bool {
    let connected = UnixStream::connect(&config.operator_socket);
    connected
        .err()
        .is_none_or(|error| error.kind() == ErrorKind::PermissionDenied)
}

/// `text` with the table of `id` made `new`. `apps` are its tables. Keys that stay the same keep their comments.
fn edit_app_table(
    text: &str,
    apps: &[RegisteredApp],
    id: &str,
    new: Option<&RegisteredApp>,
) -> Result<String> {
    let mut document = cli_support::settings::parse_document(text)?;
    // Trailing comments belong to the existing content, and must not move into a new table.
    let end = document.trailing().as_str().unwrap_or_default().to_owned();
    let tables = document
        .entry("app")
        .or_insert(toml_edit::array())
        .as_array_of_tables_mut()
        .ok_or_else(|| failed("write each application as an [[app]] table"))?;

    match (apps.iter().position(|app| app.id == id), new) {
        (None, None) => {}
        (Some(at), None) => drop(tables.remove(at)),
        (Some(at), Some(new)) => {
            let table = tables.get_mut(at).expect("each application has its table");
            write_changed_keys(table, &apps[at], new)?;
        }
        (None, Some(new)) => {
            let mut table = Table::new();
            write_changed_keys(&mut table, &RegisteredApp::default(), new)?;
            table.decor_mut().set_prefix(format!("{end}\n"));
            tables.push(table);
            document.set_trailing("");
        }
    }

    Ok(document.to_string())
}

/// Writes the keys that differ from `old`.
fn write_changed_keys(table: &mut Table, old: &RegisteredApp, new: &RegisteredApp) -> Result {
    let keys = |app: &RegisteredApp| toml::Table::try_from(app).map_err(failed);
    let old = keys(old)?;
    let new = keys(new)?;
    let usual = keys(&RegisteredApp::default())?;

    table.retain(|key, _| old.get(key) == new.get(key) || new.get(key) != usual.get(key));
    for key in base::config::field_names::<RegisteredApp>() {
        if let Some(setting) = new
            .get(*key)
            .filter(|setting| ![old.get(*key), usual.get(*key)].contains(&Some(setting)))
        {
            table[key] = value(
                setting
                    .to_string()
                    .parse::<toml_edit::Value>()
                    .map_err(failed)?,
            );
        }
    }
    Ok(())
}

/// Replaces the file's text atomically, and keeps its owner and mode.
fn replace(path: &Path, text: &str) -> Result {
    let draft = DraftFile::new(path, FileVisibility::Secret)?;
    let fill = |mut new: &File| {
        let old = path.metadata()?;
        new.write_all(text.as_bytes())?;
        fchown(new, Some(old.uid()), Some(old.gid()))?;
        new.set_permissions(old.permissions())
    };

    fill(draft.file()).map_err(|error| draft.write_error(error))?;
    Ok(draft.replace()?)
}
