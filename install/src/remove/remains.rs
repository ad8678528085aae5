//! Describes what a removal leaves to the operator, because it is not this machine's or not this instance's alone.

use std::collections::BTreeSet;
use std::path::PathBuf;

use base::{Result, files};
use cli_support::instance_files::entries;
use cli_support::settings::{self, is_same_socket};
use cli_support::{Instance, ServerRole};

use super::{leftovers, references};
use crate::backup::{has_extension, real_path, recovery_key};
use crate::hsms;

/// One sentence for each thing that stays. `removed` has the configuration that `instance` had.
pub(super) fn describe(
    instance: &Instance,
    removed: &Instance,
    moved: &[PathBuf],
    renamed: &[PathBuf],
    mounted: &[PathBuf],
) -> Result<Vec<String>> {
    let mut remains = spare_hsm_instances(removed);
    let mut named = BTreeSet::from_iter(recovery_key::secret_key_on_machine(removed));

    let mut configs = entries(&removed.config_dir())?;
    configs.retain(|file| has_extension(file, &["toml"]));
    for file in &configs {
        // A damaged instance must be removable.
        let (Ok(document), Ok(paths)) = (settings::read(file), references::in_file(file)) else {
            remains.push(format!(
                "Whatever {} names outside the usual directories, because that file is damaged.",
                file.display()
            ));
            continue;
        };

        remains.extend(hsm_token(removed, &document)?);
        let is_kept = |key: &str| {
            ["_dir", "_file", "_key", "_cert"]
                .iter()
                .any(|end| key.ends_with(end))
        };
        named.extend(
            paths
                .iter()
                .filter(|it| is_kept(&it.key))
                .map(|it| real_path(&it.path)),
        );
    }

    if let Some(url) = removed
        .setting(ServerRole::Verifier, "database.url")
        .unwrap_or_default()
        .pop()
    {
        remains.push(format!(
            "The PostgreSQL database {}, with the users and their devices. A new login service needs an empty one.",
            without_credentials(&url)
        ));
    }
    if removed.has_role(ServerRole::Verifier) {
        remains.push(
            "Its registration at each D-TA that keeps running, whose operator can end it with `dta customer suspend`."
                .to_owned(),
        );
    }
    if removed.kind().is_some() {
        remains.push(
            "Any off-site backups, and any credentials for them in /var/lib/dta-copy.".to_owned(),
        );
    }

    // What a link leads to keeps its name. A unit's link leads to the package's template.
    let directories = renamed.iter().filter(|path| path.ends_with(&removed.name));
    named.extend(directories.map(|path| real_path(path)));
    let own = [moved, renamed, mounted].concat();
    named.retain(|path| !own.iter().any(|own| references::is_within(path, own)));
    for path in named {
        remains.push(format!("{}, which others may use too.", path.display()));
    }
    for path in mounted {
        remains.push(format!(
            "{}, because a file system is mounted at or below it.",
            path.display()
        ));
    }

    let working = leftovers::working_files(instance)?;
    if !working.is_empty() {
        remains.push(format!(
            "In this directory, any holders' keys, and: {}. Move these elsewhere before you set up another {}.",
            leftovers::list(&working),
            instance.name
        ));
    }
    Ok(remains)
}

/// The token that this file selects, unless it is among the instance's files.
fn hsm_token(instance: &Instance, document: &toml_edit::DocumentMut) -> Result<Option<String>> {
    let setting = |key| settings::strings_at(document, key).pop();
    let Some((label, module)) = setting("token_label").zip(setting("module")) else {
        return Ok(None);
    };

    let is_own =
        module.ends_with("libsofthsm2.so") && files::exists(&instance.etc("softhsm2.conf"))?;
    Ok((!is_own).then(|| format!(
        "The keys in the HSM token {label} ({module}). To destroy them, initialise the token with the vendor's tool."
    )))
}

fn spare_hsm_instances(instance: &Instance) -> Vec<String> {
    let sockets = hsms::sockets(instance).unwrap_or_default();
    let mut spares = Vec::new();
    for other in Instance::all(&instance.root).unwrap_or_default() {
        let socket = other
            .resolved_path(ServerRole::Hsm, "socket")
            .unwrap_or_default();
        let is_used = socket.is_some_and(|own| sockets.iter().any(|it| is_same_socket(it, &own)));
        if is_used && other.is_named() && other.kind().is_none() {
            spares.push(format!(
                "The instance {0}, which runs another HSM of this D-TA. Remove it with `dta remove {0}{1}`.",
                other.name,
                other.root_flag()
            ));
        }
    }
    spares
}

/// The host and the database's name. The verifier refuses a password in the URL, but this one may never have started.
fn without_credentials(url: &str) -> &str {
    match url.split_once("://") {
        Some((_, rest)) if !url.contains("password") => rest.rsplit('@').next().unwrap_or(rest),
        _ => "of `database.url` in verifier.toml",
    }
}
