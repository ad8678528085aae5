//! Finds the files that an instance's set-up has left in the working directory. Each is identified by its content, so
//! what cannot be read stays where it is.

use std::path::{Path, PathBuf};

use base::text::MAX_FILE_LEN;
use base::{Result, files};
use ceremony::cli::current_set_plan;
use ceremony::cli::plan_file::read_public_files;
use ceremony::keys::{key_path, public_path};
use cli_support::Instance;
use cli_support::instance_files::entries;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Manifest, ManifestHash, SignedManifest};

use super::inventory::log_origin;
use super::{REMOVED_DIR, finished_folders};
use crate::backup::{VKEY_FILE, file_name, origin_in, real_path, recovery_key};
use crate::login_selector::REQUEST_FILE;
use crate::registration::{CustomerRegistrationRequest, RegistrationAnswer};
use crate::steps::{DtaSubprocess, read_armoured};

pub(super) fn belonging_to(instance: &Instance) -> Vec<PathBuf> {
    match working_directory(instance) {
        Some(directory) => find(instance, &instance.root, &directory),
        None => Vec::new(),
    }
}

/// The files of earlier instances of this name, which were removed from another working directory.
pub(super) fn of_removed(instance: &Instance) -> Result<Vec<PathBuf>> {
    let Some(directory) = working_directory(instance) else {
        return Ok(Vec::new());
    };

    let mut found = Vec::new();
    for folder in finished_folders(instance)? {
        let removed = Instance::at(&instance.name, &folder);
        found.extend(find(&removed, &instance.root, &directory));
    }
    Ok(found)
}

/// The logs of `dta init` and `dta login start`. They hinder no set-up, but the next one would append to them.
pub(super) fn step_logs(instance: &Instance) -> Vec<PathBuf> {
    let Some(directory) = working_directory(instance) else {
        return Vec::new();
    };

    let name = &instance.name;
    let mut logs = files_where(&directory, |file| {
        [format!("{name}-init.log"), format!("{name}-start.log")].contains(&file.to_owned())
    });
    logs.retain(|log| {
        files::read_text(log, MAX_FILE_LEN).is_ok_and(|text| {
            let heading = text.lines().next().unwrap_or_default();
            heading.starts_with("# ") && heading.contains(": dta ")
        })
    });
    logs
}

/// The existing files that a guided set-up of this name would come across, whoever they belong to.
pub(super) fn usual_names(instance: &Instance) -> Vec<PathBuf> {
    let Some(directory) = working_directory(instance) else {
        return Vec::new();
    };
    let endings = ["-plan.toml", "-ceremony", ".recovery-key"];
    let paths = endings.map(|ending| directory.join(format!("{}{ending}", instance.name)));
    paths.into_iter().filter(|path| path.exists()).collect()
}

/// `None` among the files that have moved already.
fn working_directory(instance: &Instance) -> Option<PathBuf> {
    let removed = real_path(&instance.root.join(REMOVED_DIR));
    let directory = std::env::current_dir().ok()?;
    (!directory.starts_with(removed)).then_some(directory)
}

/// `root` has the instances that stay, and that may share a file with `owner`.
pub(super) fn find(owner: &Instance, root: &Path, directory: &Path) -> Vec<PathBuf> {
    let origin = log_origin(owner);
    let mut found = registration_files(owner, origin.as_deref(), directory);
    found.extend(recovery_keys(owner, root, directory));
    if let Some(origin) = &origin {
        found.extend(reshare_files(&owner.name, origin, directory));
    }

    let records = directory.join(format!("{}-ceremony", owner.name));
    if origin.is_none() || origin_in(&records.join(VKEY_FILE)) != origin {
        return found;
    }

    found.push(records.clone());

    // The operator may have written the next D-TA's plan already.
    let plan = directory.join(format!("{}-plan.toml", owner.name));
    if plan.is_file() && is_plan_of(&plan, &records) {
        // A real holder's key is that person's, and outlives the D-TA.
        if owner.is_trial() || entries(&owner.softhsm_dir()).is_ok_and(|tokens| !tokens.is_empty())
        {
            found.extend(holder_keys(&plan, directory, &found));
        }
        found.push(plan);
    }
    found
}

/// The plans, requests and records of a handover and of `dta reshare`. Each plan succeeds the first manifest, or that of an earlier reshare.
fn reshare_files(name: &str, origin: &str, directory: &Path) -> Vec<PathBuf> {
    let mut own_hashes = Vec::from_iter(origin.strip_prefix("dta/").map(str::to_owned));
    let mut found = Vec::new();

    for epoch in 2.. {
        let is_own = |hash: Option<ManifestHash>| {
            hash.is_some_and(|it| own_hashes.contains(&it.to_string()))
        };
        let handover = format!("{name}-handover");
        let stem = match epoch == 2 && directory.join(format!("{handover}.toml")).is_file() {
            true => handover,
            false => format!("{name}-reshare-{epoch}"),
        };
        let plan = directory.join(format!("{stem}.toml"));

        // The plans of cancelled reshares have other endings.
        let mut plans = files_where(directory, |file| file.starts_with(&format!("{stem}.")));
        plans.retain(|file| current_set_plan::read(file).is_some_and(|it| is_own(it.succeeds)));
        let has_plan = plans.contains(&plan);
        found.extend(plans);
        if has_plan {
            found.extend(files_where(directory, |file| {
                file == format!("{stem}-request.txt")
            }));
        }

        let records = directory.join(stem);
        match manifest_in(&records) {
            Some(manifest) if is_own(manifest.predecessor) => {
                own_hashes.push(manifest.hash().to_string());
                found.push(records);
            }
            Some(_) => break,
            None => {
                found.extend((has_plan && records.is_dir()).then_some(records));
                break;
            }
        }
    }
    found
}

fn manifest_in(records: &Path) -> Option<Manifest> {
    let file = files_where(records, |name| name.starts_with("manifest-")).pop()?;
    let signed = SignedManifest::from_json(&files::read(&file, MAX_FILE_LEN).ok()?);
    Some(signed.ok()?.manifest)
}

fn is_plan_of(plan: &Path, records: &Path) -> bool {
    let verified = DtaSubprocess::new("ceremony verify").and_then(|dta| {
        dta.with("--transcript", [records.join("transcript.json")])
            .with("--manifest", [records.join("manifest.json")])
            .with("--vkey", [records.join(VKEY_FILE)])
            .with("--plan", [plan])
            .run_quietly()
    });
    verified.is_ok_and(|(has_succeeded, _)| has_succeeded)
}

/// The key files of the plan's holders with the shares beside them, unless a plan that stays in the directory names the same key.
fn holder_keys(plan_file: &Path, directory: &Path, moving: &[PathBuf]) -> Vec<PathBuf> {
    let Some(plan) = current_set_plan::read(plan_file) else {
        return Vec::new();
    };
    let mut other_plans = files_ending_in(directory, ".toml");
    other_plans.retain(|file| file != plan_file && !moving.contains(file));
    let other_plans = Vec::from_iter(
        other_plans
            .iter()
            .filter_map(|it| current_set_plan::read(it)),
    );

    let mut found = Vec::new();
    for holder in plan
        .unlock
        .holders
        .iter()
        .chain(plan.domain.iter().flat_map(|it| &it.holders))
    {
        let names_holder = |other: &CeremonyPlan| {
            let sets = std::iter::once(&other.unlock).chain(&other.domain);
            sets.flat_map(|set| &set.holders)
                .any(|it| it.sign_key == holder.sign_key)
        };
        let public = read_public_files(&[public_path(directory, &holder.name)]);
        let is_planned =
            public.is_ok_and(|all| all.iter().all(|it| it.sign_key == holder.sign_key));
        let key = key_path(directory, &holder.name);
        if !is_planned || !key.is_file() || other_plans.iter().any(names_holder) {
            continue;
        }

        found.extend(files_where(directory, |name| {
            let ending = name.strip_prefix(&file_name(&key));
            // A share's name has its set's id, so one that these records have too is this D-TA's.
            let is_share = name.ends_with(".share")
                && name.contains(&format!("-{}-", holder.name))
                && moving.iter().any(|records| records.join(name).is_file());
            is_share
                || ending.is_some_and(|it| it.is_empty() || it == ".pub" || it.starts_with(".seen"))
        }));
    }
    found
}

/// A login service's request with its answers, or a D-TA's answers with their requests.
fn registration_files(owner: &Instance, origin: Option<&str>, directory: &Path) -> Vec<PathBuf> {
    let request_hash = |file: &Path| {
        let request = read_armoured(file, CustomerRegistrationRequest::from_armour);
        request.ok().map(|request| request.hash())
    };
    let own_request = request_hash(&owner.etc(REQUEST_FILE));

    let mut found = Vec::new();
    let mut requests = Vec::from_iter(own_request);
    for file in files_ending_in(directory, ".answer") {
        let Ok(answer) = read_armoured(&file, RegistrationAnswer::from_armour) else {
            continue;
        };
        let sender = answer
            .dta_pins()
            .ok()
            .map(|it| format!("dta/{}", it.authority));
        if Some(answer.request) == own_request || origin.is_some() && sender.as_deref() == origin {
            requests.push(answer.request);
            found.push(file);
        }
    }

    let mut files = files_ending_in(directory, ".request");
    files.retain(|file| request_hash(file).is_some_and(|hash| requests.contains(&hash)));
    [found, files].concat()
}

fn recovery_keys(owner: &Instance, root: &Path, directory: &Path) -> Vec<PathBuf> {
    // Another instance may use the same key.
    let Ok(mut others) = Instance::all(root) else {
        return Vec::new();
    };
    others.retain(|other| other.config_dir() != owner.config_dir());

    let mut keys = files_ending_in(directory, ".recovery-key");
    keys.retain(|key| {
        recovery_key::belongs_to(owner, key)
            && !others
                .iter()
                .any(|other| recovery_key::belongs_to(other, key))
    });
    keys
}

fn files_ending_in(directory: &Path, ending: &str) -> Vec<PathBuf> {
    files_where(directory, |name| name.ends_with(ending))
}

fn files_where(directory: &Path, has_name: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let mut files = entries(directory).unwrap_or_default();
    files.retain(|file| has_name(&file_name(file)) && file.is_file());
    files
}
