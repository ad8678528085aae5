//! `dta setup NAME --join DIR`: gives this machine the keys and settings of a login service that runs on another.

use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused};
use base::text::{MAX_FILE_LEN, ZeroizingText};
use base::{Error, Result, files};
use cli_support::settings::{self, parse_document, strings_at, values};
use cli_support::{Instance, ServerRole, VERIFIER_USER};
use login_server::verifier::{Config, database};
use toml_edit::{Item, Value};

use super::key_set::LoginKeySet;
use super::login::{PortalSetup, TrustedProxies, create_directories, machine_settings};
use super::monitoring::MonitorArgs;
use super::outbound_proxy;
use crate::facts;
use crate::setup_args::SetupArgs;
use crate::writing::write_public;

pub(super) fn join(instance: &Instance, args: &SetupArgs, first: &Path) -> Result {
    let config = Config::read(&first.join("verifier.toml"))?;
    if config.database.is_none() {
        return Err(refused("this login service keeps its data in login.db, which only one machine can use",
        )
        .remedy_is(
            "migrate the data to PostgreSQL first (docs/reference/login/several-machines.md), and copy the directory again",
        ));
    }

    let behind = trusted_proxies(instance, args, first)?;
    let portal = PortalSetup::new(instance, &args.login, &args.listener, config.page(), behind)?;
    let proxy_of_first = outbound_proxy::from_directory(first)?;
    let mut copies = PeerConfigFiles::new(instance, first, portal.texts.to_vec());
    copies.add_verifier_config(&args.listener.monitor)?;

    instance
        .ensure_same_or_absent((copies.texts.iter()).map(|(path, text)| (path, text.as_bytes())))?;
    for (name, text) in &copies.secrets {
        instance.ensure_same_or_absent([(&instance.etc(name), text.as_bytes())].into_iter())?;
    }

    create_directories(instance)?;
    instance.write_missing(&copies.texts)?;
    for (name, text) in &copies.secrets {
        instance.write_secret(name, text.as_bytes(), VERIFIER_USER)?;
    }
    if let Some((path, bytes)) = &copies.logo {
        write_public(path, bytes)?;
    }

    // This machine may be in another network than the first, so its shell's proxy takes precedence.
    let customer = facts::verifier_config(instance)?.customer;
    let customer = facts::pins(&customer)?;
    let proxy = outbound_proxy::from_shell(&customer).or(proxy_of_first);
    outbound_proxy::write_settings(instance, proxy, &config.issuer)?;

    portal.install_certificate(instance, &args.listener)?;
    database::set_up(&instance.config_file(ServerRole::Verifier), true)
}

/// The first machine's `behind`, unless `--balancer` names others. Without it, every caller would have the load
/// balancer's address here.
fn trusted_proxies(instance: &Instance, args: &SetupArgs, first: &Path) -> Result<TrustedProxies> {
    let named = TrustedProxies::named_by(&args.login);
    let file = first.join("portal.toml");
    if !named.proxies.is_empty() || !facts::exists(&file)? {
        return Ok(named);
    }

    let portal = settings::read(&file)?;
    let proxies = strings_at(&portal, "behind.proxies");
    let Some(header) = strings_at(&portal, "behind.header").pop() else {
        return Ok(named);
    };

    // Running setup again must not fail over the lines that an earlier release did not copy.
    let own = instance.setting(ServerRole::Portal, "behind.proxies")?;
    if instance.has_role(ServerRole::Portal) && !proxies.iter().all(|proxy| own.contains(proxy)) {
        let text = format!(
            "{} lacks proxies that {} lists; copy `behind` from there, and reload the portal",
            instance.config_file(ServerRole::Portal).display(),
            file.display()
        );
        cli_support::terminal_io::print_diagnostic("warning: ", &text);
        return Ok(named);
    }
    Ok(TrustedProxies { proxies, header })
}

/// The new keys in `first`, which is a copy of the directory of the machine that has changed them.
pub(crate) fn read_key_set(instance: &Instance, first: &Path) -> Result<LoginKeySet> {
    let mut copies = PeerConfigFiles::new(instance, first, Vec::new());
    let mut settings = parse_document(&copies.read(&mut "verifier.toml".into())?.1)?;

    let (_, customer) = copies.read(&mut "customer.toml".into())?;
    let mut customer = parse_document(&customer)?;
    copies.add_files_in_item(customer.as_item_mut())?;
    copies.add_secret_file(&mut settings["server_share"])?;
    copies.add_secret_file(&mut settings["id_token_keys"])?;
    copies.add_secret_file(&mut settings["previous"]["server_share"])?;

    // The first machine keeps the old signing key until the database opens without it. No other machine needs it.
    for path in values(&mut settings["previous"]["customer"]) {
        let (name, pins) = copies.read(path)?;
        let mut pins = parse_document(&pins)?;
        pins.remove("key_file");
        copies.add_text(&name, pins.to_string())?;
    }

    Ok(LoginKeySet {
        customer: customer.to_string(),
        settings,
        texts: copies.texts,
        secrets: copies.secrets,
    })
}

/// The files that `verifier.toml` names, and those that they name. All end up beside it.
struct PeerConfigFiles<'a> {
    instance: &'a Instance,
    first: &'a Path,
    texts: Vec<(PathBuf, String)>,
    secrets: Vec<(String, ZeroizingText)>,
    logo: Option<(PathBuf, Vec<u8>)>,
}

impl<'a> PeerConfigFiles<'a> {
    fn new(instance: &'a Instance, first: &'a Path, texts: Vec<(PathBuf, String)>) -> Self {
        Self {
            instance,
            first,
            texts,
            secrets: Vec::new(),
            logo: None,
        }
    }

    fn add_verifier_config(&mut self, monitor: &MonitorArgs) -> Result {
        let mut file = parse_document(&self.read(&mut "verifier.toml".into())?.1)?;
        let monitoring = monitor.settings(self.instance, ServerRole::Verifier);
        for (key, value) in machine_settings(self.instance)
            .into_iter()
            .chain(monitoring)
        {
            file[key] = value.to_string().parse().map_err(failed)?;
        }

        for (key, item) in file.iter_mut() {
            match key.get() {
                "customer" | "stock_customer" => self.add_customer_config(item)?,
                "server_share" | "stock_server_share" | "id_token_keys" => {
                    self.add_secret_file(item)?
                }
                "database" => self.add_files_in_item(item)?,
                "previous" => {
                    self.add_customer_config(&mut item["customer"])?;
                    self.add_secret_file(&mut item["server_share"])?;
                }
                "application_ca_file" => self.add_public_file(item)?,
                "logo" => {
                    for path in values(item) {
                        let (name, bytes) = self
                            .read_and_relocate(path, |source| files::read(source, MAX_FILE_LEN))?;
                        self.logo = Some((self.instance.etc(&name), bytes.to_vec()));
                    }
                }
                _ => {}
            }
        }

        self.add_text("verifier.toml", file.to_string())
    }

    fn add_customer_config(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            let mut file = parse_document(&text)?;
            self.add_files_in_item(file.as_item_mut())?;
            self.add_text(&name, file.to_string())?;
        }
        Ok(())
    }

    /// Copies the keys, passwords and certificates that a table names, at any depth.
    fn add_files_in_item(&mut self, item: &mut Item) -> Result {
        if let Some(tables) = item.as_array_of_tables_mut() {
            return tables
                .iter_mut()
                .try_for_each(|table| self.add_files_in_table(table));
        }
        item.as_table_like_mut()
            .map_or(Ok(()), |table| self.add_files_in_table(table))
    }

    fn add_files_in_table(&mut self, table: &mut dyn toml_edit::TableLike) -> Result {
        for (key, item) in table.iter_mut() {
            match key.get() {
                "key_file" | "password_file" => self.add_secret_file(item)?,
                "ca_file" => self.add_public_file(item)?,
                _ => self.add_files_in_item(item)?,
            }
        }
        Ok(())
    }

    fn add_public_file(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            self.add_text(&name, text.to_string())?;
        }
        Ok(())
    }

    fn add_secret_file(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            match self.secrets.iter().find(|(known, _)| *known == name) {
                Some((_, other)) if **other != *text => return Err(name_clash_error(&name)),
                Some(_) => {}
                None => self.secrets.push((name, text)),
            }
        }
        Ok(())
    }

    fn add_text(&mut self, name: &str, text: String) -> Result {
        let path = self.instance.etc(name);
        match self.texts.iter().find(|(known, _)| *known == path) {
            Some((_, other)) if *other != text => return Err(name_clash_error(name)),
            Some(_) => {}
            None => self.texts.push((path, text)),
        }
        Ok(())
    }

    fn read(&self, path: &mut Value) -> Result<(String, ZeroizingText)> {
        self.read_and_relocate(path, |source| files::read_text(source, MAX_FILE_LEN))
    }

    /// Reads the file from the copy, and shortens `path` to its name. An absolute path is one of the other machine.
    fn read_and_relocate<T>(
        &self,
        path: &mut Value,
        read: fn(&Path) -> std::result::Result<T, files::FileError>,
    ) -> Result<(String, T)> {
        let named = PathBuf::from(path.as_str().unwrap_or_default());
        let name = named.file_name().unwrap_or_default().to_string_lossy();
        let source = match named.is_absolute() {
            true => self.first.join(&*name),
            false => self.first.join(&named),
        };

        let content = read(&source).map_err(|error| {
            Error::from(error).remedy_is(format!(
                "copy {} from the other machine to {}",
                named.display(),
                source.display()
            ))
        })?;

        let decor = path.decor().clone();
        *path = (&*name).into();
        *path.decor_mut() = decor;
        Ok((name.into_owned(), content))
    }
}

fn name_clash_error(name: &str) -> Error {
    conflict(format!("two different files are called {name}"))
        .remedy_is("rename one of them on the other machine, and copy the directory again")
}
