//! Applies a change of an application to the login service, and writes it into the `[[app]]` tables of this machine's
//! `verifier.toml`.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::os::unix::net::UnixStream;
use std::path::Path;

use base::error::{causes, failed, refused};
use base::files::{Draft, Privacy};
use base::{Hash, Result};
use cli_support::consent::is_watched;
use cli_support::console;
use login::registry::{AppChange, AppCommand, Comparison, Difference};
use login::settings::{App, Origin};
use login_server::verifier::operator::{Apps, Order, UNKNOWN_ORDER};
use login_server::verifier::{Config, Loaded, database};
use rustix::fs::{StatVfsMountFlags, statvfs};
use serde::de::DeserializeOwned;
use toml_edit::{DocumentMut, Table, value};

use crate::commands::login::verifier_client::{Common, ask};

const KEEP_IT: &str = "to keep what is in force, correct the [[app]] tables of verifier.toml; `dta app list --json` prints the values";

/// How a command reaches the login service's applications.
enum Way {
    Verifier,
    /// The verifier is stopped, and the command opens the database itself.
    Database(Box<Loaded>),
    /// The verifier is of an earlier release, which takes applications only from its file.
    Reload,
    /// The verifier is stopped, and reads the file when it starts. The error says why the database could not be used.
    File(Option<base::Error>),
}

pub(super) struct Changed {
    pub(super) issuer: Origin,
    pub(super) new: Option<App>,
    /// The file has been changed even if this is an error, so a new secret must still be shown.
    pub(super) outcome: Result,
}

pub(super) fn in_force(common: &Common) -> Result<Apps> {
    let config = common.config()?;
    let _turn = take_turn(common);
    let (way, site) =
        reach(common, &config).unwrap_or_else(|error| (Way::File(Some(error)), tables_of(&config)));
    if let Way::File(Some(error)) = way {
        eprintln!(
            "warning: these are only this machine's tables: {}",
            causes(&error)
        );
    }
    Ok(site)
}

/// Changes one application. `decide` gets the application as it is in force, and returns what it shall be. A lock
/// serialises the commands on one machine.
pub(super) fn change(
    common: &Common,
    id: &str,
    decide: impl FnOnce(Option<App>) -> Result<Option<App>>,
) -> Result<Changed> {
    let named = common.path()?;
    let cannot = |error| failed(format!("cannot change {}: {error}", named.display()));
    let path = named.canonicalize().map_err(cannot)?;

    let turn = take_turn_to_reload(common)?;
    let mut config = common.config()?;
    let doubts = common.doubts_about_settings(None);

    // Manual edits of the file take effect first. If they have a mistake, this change may be the fix.
    let reload = |config: &Config| ask::<()>(config, &Order::Reload);
    let is_reload_owed = is_running(&config) && reload(&config).is_err();

    let (way, site) = reach(common, &config)?;
    let old = site.apps.iter().find(|app| app.id == id).cloned();
    let new = decide(old.clone())?;
    App::check_all(new.as_slice()).map_err(refused)?;
    let clash = |apps: &Vec<App>| new.as_ref()?.clash_with(apps);
    if let Some(clash) = [&site.apps, &config.app].into_iter().find_map(clash) {
        return Err(refused(format!("application {id:?}: {clash}")));
    }

    let text = edited(
        &base::text::read(&path).map_err(cannot)?,
        &config.app,
        id,
        new.as_ref(),
    )?;
    if let Some(new) = &new
        && new.algorithm != old.clone().unwrap_or_default().algorithm
    {
        config.app.push(new.clone());
        config.id_tokens()?;
    }

    // access(2) would not do: it reports a missing permission first, and a pod's user lacks that too.
    let is_read_only = statvfs(&path).is_ok_and(|at| at.f_flag.contains(StatVfsMountFlags::RDONLY));
    let in_file = matches!(way, Way::Reload | Way::File(_)) || !is_read_only;
    match in_file {
        true => replace(&path, &text)?,
        false => eprintln!(
            "note: {} is read-only, so only the database has this change",
            named.display()
        ),
    }

    let is_new = old.is_none();
    let command = AppCommand {
        id: id.to_owned(),
        old,
        new: new.clone(),
        in_file,
    };

    let sent = match way {
        Way::Verifier => ask(&config, &Order::ChangeApp(Box::new(command))),
        Way::Database(loaded) => in_database(&loaded, AppChange::Command(&command)),
        Way::Reload => reload(&config).map(|()| Apps::default()),
        Way::File(None) => {
            eprintln!("note: the verifier is not running; it reads this when it starts");
            Ok(Apps::default())
        }
        // The other machines would go on with what has just been taken away.
        Way::File(Some(error)) if config.database.is_some() && command.old.is_some() => {
            let why = causes(&error);
            Err(
                failed(format!("only this machine's file has the change: {why}"))
                    .remedy_is("repeat the command once this verifier runs, or on another machine"),
            )
        }
        Way::File(Some(error)) => {
            eprintln!(
                "warning: only this machine's file has the change; make it on a running machine too: {}",
                causes(&error)
            );
            Ok(Apps::default())
        }
    };

    let mut outcome = sent.map(warn_of_earlier_releases);
    if is_reload_owed {
        drop(turn);
        let turn = outcome.and_then(|()| take_turn_to_reload(common));
        outcome = turn.and_then(|_turn| reload(&config));
    }

    // The change may concern other applications too, such as the callers of an API that is gone.
    let own = common.doubts_about_settings(Some(id));
    common
        .doubts_about_settings(None)
        .since(&doubts)
        .since(&own)
        .warn();
    own.warn();
    if (config.help_desk.iter()).any(|desk| desk.settings().application == id) && !is_new {
        common.check_administrators();
    }

    Ok(Changed {
        issuer: config.issuer,
        new,
        outcome,
    })
}

/// How this machine's tables differ from the applications in force.
pub(super) fn compare_tables(common: &Common) -> Result<Comparison> {
    let _turn = take_turn(common)?;
    let config = common.config()?;
    match reach(common, &config)? {
        (Way::File(Some(error)), _) => Err(error),
        (Way::Database(loaded), _) => database::compare_tables(&loaded, warn),
        (Way::Verifier, site) => Ok(ask_if_known(&config, &Order::CompareTables)?
            .unwrap_or_else(|| Comparison::between(&site.apps, &config.app))),
        // The error says that the verifier is stopped, or too old.
        (Way::Reload | Way::File(None), _) => ask(&config, &Order::CompareTables),
    }
}

/// Puts this machine's tables in force, unless their comparison is no longer the one that the operator has `seen`.
pub(super) fn apply_tables(common: &Common, seen: Hash) -> Result {
    let _turn = take_turn(common)?;
    let config = common.config()?;
    let after = match reach(common, &config)? {
        (Way::File(Some(error)), _) => return Err(error),
        (Way::Database(loaded), _) => {
            let tables = &loaded.config.app;
            in_database(&loaded, AppChange::ApplyAsSeen { tables, seen })?
        }
        (_, site) => match ask_if_known(&config, &Order::ApplyAsSeen(seen))? {
            Some(after) => after,
            // A verifier of 0.4.0 cannot check and apply in one step.
            None => {
                let comparison = Comparison::between(&site.apps, &config.app);
                comparison.expect_as(seen).map_err(refused)?;
                ask::<()>(&config, &Order::Reload)?;
                ask(&config, &Order::ApplyTables)?
            }
        },
    };

    warn_of_earlier_releases(after);
    Ok(())
}

/// Shows the differences. If one undoes a change from elsewhere, warns, and puts the `question` to a person who is there.
/// All of it goes to standard error, so that standard output has only the command's result.
pub(super) fn agree_to(differences: &[Difference], question: &str) -> Result {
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
    match !is_watched() || console::ask_yes(question)? {
        true => Ok(()),
        false => Err(refused("nothing was applied").remedy_is(KEEP_IT)),
    }
}

/// [`take_turn`] for a command that reloads the verifier. A reload also applies edits of the file that the operator has
/// not named, so those are shown first. The lock is released while a question is open.
fn take_turn_to_reload(common: &Common) -> Result<File> {
    let mut agreed = None;
    loop {
        let turn = take_turn(common)?;
        // A verifier that is stopped, or finds a mistake in the file, takes no edits. One of 0.4.0 cannot name them.
        match ask::<Comparison>(&common.config()?, &Order::CompareEdits) {
            Ok(edits) if !edits.differences.is_empty() && agreed != Some(edits.seen) => {
                drop(turn);
                eprintln!("note: this command also puts these edits of verifier.toml in force:");
                agree_to(&edits.differences, "Put these edits in force?")?;
                agreed = Some(edits.seen);
            }
            _ => return Ok(turn),
        }
    }
}

/// Sends a request. `None` if the verifier's release does not know it.
fn ask_if_known<T: DeserializeOwned>(config: &Config, order: &Order) -> Result<Option<T>> {
    match ask(config, order) {
        Err(error) if error.to_string() == UNKNOWN_ORDER => Ok(None),
        answer => answer.map(Some),
    }
}

fn reach(common: &Common, config: &Config) -> Result<(Way, Apps)> {
    if is_running(config) {
        return Ok(match ask_if_known(config, &Order::Apps)? {
            Some(site) => (Way::Verifier, site),
            None => (Way::Reload, tables_of(config)),
        });
    }

    let has_a_set = config.database.is_some() || login::Database::knows_apps(&config.state_dir);
    let asked = has_a_set.then(|| {
        let loaded = Loaded::read(&common.path()?)?;
        let site = in_database(&loaded, AppChange::None)?;
        Ok((Way::Database(Box::new(loaded)), site))
    });

    Ok(match asked {
        Some(Ok(reached)) => reached,
        other => (Way::File(other.and_then(Result::err)), tables_of(config)),
    })
}

fn tables_of(config: &Config) -> Apps {
    Apps {
        apps: config.app.clone(),
        ..Apps::default()
    }
}

/// Locks the configuration's directory. Waits for other commands on this machine, and for a verifier that is opening
/// its database.
fn take_turn(common: &Common) -> Result<File> {
    let path = common.path()?;
    let locked = path.canonicalize().and_then(|path| {
        let directory = File::open(path.with_file_name(""))?;
        directory.lock().map(|()| directory)
    });
    locked.map_err(|error| failed(format!("cannot change {}: {error}", path.display())))
}

fn in_database(loaded: &Loaded, change: AppChange<'_>) -> Result<Apps> {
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

fn warn_of_earlier_releases(site: Apps) {
    for name in site.of_earlier_releases {
        eprintln!(
            "warning: the verifier {name} is of an earlier release: copy the [[app]] tables to it, and reload there"
        );
    }
}

/// `text` with the table of `id` made `new`. `apps` are its tables. Keys that stay the same keep their comments.
fn edited(text: &str, apps: &[App], id: &str, new: Option<&App>) -> Result<String> {
    let mut document = base::text::parse(text, str::parse::<DocumentMut>).map_err(failed)?;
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
            write(table, &apps[at], new)?;
        }
        (None, Some(new)) => {
            let mut table = Table::new();
            write(&mut table, &App::default(), new)?;
            table.decor_mut().set_prefix(format!("{end}\n"));
            tables.push(table);
            document.set_trailing("");
        }
    }

    Ok(document.to_string())
}

/// Writes the keys that differ from `old`.
fn write(table: &mut Table, old: &App, new: &App) -> Result {
    let keys = |app: &App| toml::Table::try_from(app).map_err(failed);
    let old = keys(old)?;
    let new = keys(new)?;
    let usual = keys(&App::default())?;

    table.retain(|key, _| old.get(key) == new.get(key) || new.get(key) != usual.get(key));
    for key in base::config::field_names::<App>() {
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
