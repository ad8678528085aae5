//! Generates the new keys, and the configuration that names them.

use base::Result;
use base::error::failed;
use base::files::low_level;
use base::text::ZeroizingText;
use cli_support::Instance;
use client::{PermitDate, failure};
use login::id_tokens::IdTokenKey;
use login_server::verifier::Config;
use toml_edit::{DocumentMut, Item, value};
use wire::keys::SigningKey;

use super::days_to_move;
use crate::guided::answers::{self, ReceivedAnswer};
use crate::guided::change::read_table;
use crate::setup::key_set::{self, LoginKeySet};
use crate::setup::login::{ID_TOKEN_KEYS, fetch_server_share};

/// Generates a set of keys in memory. Its files have this `number` in their names.
pub(super) fn build(
    instance: &Instance,
    config: &Config,
    number: u32,
    key: SigningKey,
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
    is_stolen: bool,
) -> Result<LoginKeySet> {
    let key_file = format!("customer-{number}.key");
    let share_file = format!("server-share-{number}");
    let previous_file = format!("before-{number}.toml");
    let mut secrets = vec![(
        key_file.clone(),
        ZeroizingText::new(key.to_pem().map_err(failed)?.to_string()),
    )];

    let mut customer = new_customer_config(instance, config, pinned, answers)?;
    let mut trial = client::Config::parse(&customer.to_string(), &instance.config_dir())
        .map_err(failure::from_config_error)?;
    trial.key = Some(key);
    secrets.push((
        share_file.clone(),
        fetch_server_share(instance, trial).map_err(answers::with_guided_remedy)?,
    ));
    customer.insert("key_file".into(), key_file.into());

    let mut id_token_keys = toml_edit::Array::new();
    for (first_name, algorithm) in ID_TOKEN_KEYS {
        let name = first_name.replace(".pem", &format!("-{number}.pem"));
        id_token_keys.push(&name);
        secrets.push((name, IdTokenKey::generate(algorithm)));
    }

    let today = PermitDate::from_unix_seconds(base::time::unix_seconds());
    let last_day = today.and_then(|today| today.plus_days(days_to_move(is_stolen)));
    let last_day = last_day.ok_or_else(|| failed("this machine's clock is wrong"))?;
    let mut previous = toml_edit::Table::new();
    previous.set_dotted(true);
    previous["customer"] = value(&previous_file);
    previous["server_share"] = value(key_set::config_path(instance, &config.server_share));
    previous["last_day"] = value(last_day.to_string());
    previous["new_pin"] = value(is_stolen);
    previous["detached"] = value(true);

    let mut settings = DocumentMut::new();
    settings["server_share"] = value(share_file);
    settings["id_token_keys"] = value(id_token_keys);
    settings["previous"] = Item::Table(previous);

    Ok(LoginKeySet {
        customer: customer.to_string(),
        settings,
        texts: vec![(
            instance.etc(&previous_file),
            old_pins(instance, config)?.to_string(),
        )],
        secrets,
    })
}

/// The new `customer.toml`, without its signing key. It keeps the old one's time limits, and the D-TAs' names.
fn new_customer_config(
    instance: &Instance,
    config: &Config,
    pinned: &client::Config,
    answers: &[ReceivedAnswer],
) -> Result<toml::Table> {
    let mut taken = Vec::from_iter(pinned.dtas.iter().map(|dta| dta.name.clone()));
    let mut sections = Vec::new();
    for one in answers {
        let mut section = one.answer.install_section(&instance.config_dir(), &taken)?;
        if let Some(member) = one.find_member(pinned) {
            section.insert("name".into(), member.name.clone().into());
        }
        taken.extend(section["name"].as_str().map(str::to_owned));
        sections.push(section);
    }

    let mut customer = read_table(&config.customer)?;
    customer.retain(|key, _| !["key_file", "group", "together"].contains(&key));
    customer.insert("dta".into(), sections.into());
    Ok(customer)
}

/// The old `customer.toml` for `[previous]`. It names no file but the old signing key.
fn old_pins(instance: &Instance, config: &Config) -> Result<toml::Table> {
    let mut pins = read_table(&config.customer)?;
    if let Some(toml::Value::String(key)) = pins.get_mut("key_file") {
        *key = key_set::config_path(
            instance,
            &low_level::parent_directory(&config.customer).join(&*key),
        );
    }

    let sections = pins.get_mut("dta").and_then(toml::Value::as_array_mut);
    for section in sections
        .into_iter()
        .flatten()
        .filter_map(toml::Value::as_table_mut)
    {
        section.remove("ca_file");
    }
    Ok(pins)
}
