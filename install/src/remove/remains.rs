//! Describes what a removal leaves to the operator, because it is not this machine's or not this instance's alone.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cli_support::instance_files::entries;
use cli_support::settings::{self, is_same_socket};
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, ServerRole};

use super::references::{self, is_within};
use super::working_files;
use crate::backup::{real_path, recovery_key};
use crate::hsms;

/// One sentence for each thing that stays when `moved` is gone.
pub(super) fn describe(instance: &Instance, moved: &[PathBuf]) -> Vec<String> {
    let mut remains = hsm_tokens(instance);
    remains.extend(spare_hsm_instances(instance));

    // A damaged instance must be removable. So the rest of this module skips the files that are reported here.
    for role in InstanceKind::ALL.into_iter().flat_map(InstanceKind::roles) {
        let file = instance.config_file(role);
        if file.exists() && settings::read(&file).is_err() {
            remains.push(format!(
                "Whatever {} names outside the usual directories, because that file is damaged.",
                file.display()
            ));
        }
    }
    if let Some(url) = instance
        .setting(ServerRole::Verifier, "database.url")
        .unwrap_or_default()
        .pop()
    {
        remains.push(format!(
            "The PostgreSQL database {}, with the users and their devices. A new login service needs an empty one.",
            without_credentials(&url)
        ));
    }
    if instance.has_role(ServerRole::Verifier) {
        remains.push(
            "Its registration at each D-TA that keeps running, whose operator can end it with `dta customer suspend`."
                .to_owned(),
        );
    }
    if instance.etc(OFFSITE_BACKUP_COMMAND).exists() {
        remains.push(
            "The off-site backups, and any credentials for them in /var/lib/dta-copy.".to_owned(),
        );
    }

    let stays = |file: &PathBuf| !moved.iter().any(|path| is_within(file, path));
    for file in named_files(instance).into_iter().filter(stays) {
        remains.push(format!(
            "The file {}, which others may use too.",
            file.display()
        ));
    }
    for file in working_files::usual_names(instance)
        .into_iter()
        .filter(stays)
    {
        remains.push(format!(
            "{}, which is not known to be this instance's. Move it elsewhere unless the next {} is to use it.",
            file.display(),
            instance.name
        ));
    }
    remains
}

/// The tokens that are not files of the instance.
fn hsm_tokens(instance: &Instance) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut files = entries(&instance.config_dir()).unwrap_or_default();
    files.retain(|file| file.extension().is_some_and(|it| it == "toml"));
    for document in files.iter().filter_map(|file| settings::read(file).ok()) {
        let setting = |key| settings::strings_at(&document, key).pop();
        let Some((label, module)) = setting("token_label").zip(setting("module")) else {
            continue;
        };

        let has_own_token =
            instance.etc("softhsm2.conf").exists() && instance.softhsm_dir().exists();
        if !(has_own_token && module.ends_with("libsofthsm2.so")) {
            tokens.push(format!(
                "The keys in the HSM token {label} ({module}). To destroy them, initialise the token with the vendor's tool."
            ));
        }
    }
    tokens
}

fn spare_hsm_instances(instance: &Instance) -> Vec<String> {
    let sockets = hsms::sockets(instance).unwrap_or_default();
    let mut spares = Vec::new();
    for other in Instance::all(&instance.root).unwrap_or_default() {
        let socket = other
            .resolved_path(ServerRole::Hsm, "socket")
            .unwrap_or_default();
        let is_used = socket.is_some_and(|own| sockets.iter().any(|it| is_same_socket(it, &own)));
        if is_used && other.name != instance.name && other.is_named() && other.kind().is_none() {
            spares.push(format!(
                "The instance {0}, which runs another HSM of this D-TA. Remove it with `dta remove {0}{1}`.",
                other.name,
                other.root_flag()
            ));
        }
    }
    spares
}

/// The keys, certificates and passwords that the configuration names, wherever they are.
fn named_files(instance: &Instance) -> BTreeSet<PathBuf> {
    let mut named = references::of_instance(instance);
    named.retain(|it| {
        ["_file", "_key", "_cert"]
            .iter()
            .any(|end| it.key.ends_with(end))
    });

    let files = named.into_iter().map(|reference| reference.path);
    let files = files.chain(recovery_key::secret_key_on_machine(instance));
    files
        .filter(|it| it.is_file())
        .map(|it| real_path(&it))
        .collect()
}

/// The host and the database's name. The verifier refuses a password in the URL, but this one may never have started.
fn without_credentials(url: &str) -> &str {
    match url.split_once("://") {
        Some((_, rest)) if !url.contains("password") => rest.rsplit('@').next().unwrap_or(rest),
        _ => "of `database.url` in verifier.toml",
    }
}
