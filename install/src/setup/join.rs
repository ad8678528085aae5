//! `dta setup NAME --join DIR`: gives this machine the keys and settings of a login service that runs on another.

use std::path::{Path, PathBuf};

use base::error::failed;
use base::text::{LONGEST_FILE, Text};
use base::{Error, Exit, Result, files};
use cli_support::settings::{document, values};
use cli_support::{Site, VERIFIER};
use login_server::verifier::{Config, database};
use toml_edit::{Item, Value};

use super::key_set::KeySet;
use super::login::{Portal, make_directories, own_keys};
use super::outbound;
use crate::questions::SetupArgs;

pub(super) fn join(site: &Site, args: &SetupArgs, first: &Path) -> Result {
    let config = Config::read(&first.join("verifier.toml"))?;
    if config.database.is_none() {
        return Err(Error::new(
            Exit::Refused,
            "this login keeps its data in login.db, which only one machine can use",
        )
        .remedy_is(
            "move it to PostgreSQL first (docs/guide/login/several-machines.md), and copy the directory again",
        ));
    }

    let portal = Portal::of(site, &args.login, &args.listener, config.page())?;
    let proxy_of_first = outbound::of_directory(first)?;
    let mut copies = Copies {
        site,
        first,
        texts: portal.texts.to_vec(),
        secrets: Vec::new(),
        logo: None,
    };
    copies.verifier()?;
    let Copies {
        texts,
        secrets,
        logo,
        ..
    } = copies;

    let secret_paths = Vec::from_iter(secrets.iter().map(|(name, _)| site.etc(name)));
    site.refuse_others(
        (texts.iter().map(|(path, text)| (path, text.as_bytes()))).chain(
            secret_paths
                .iter()
                .zip(secrets.iter().map(|(_, text)| text.as_bytes())),
        ),
    )?;

    make_directories(site)?;
    site.write_missing(&texts)?;
    for (name, text) in &secrets {
        site.secret(name, text.as_bytes(), VERIFIER)?;
    }
    if let Some((path, bytes)) = logo {
        files::replace(&path, &bytes, files::Privacy::Public)?;
    }

    // This machine may be in another network than the first, so its shell's proxy takes precedence.
    let customer = Config::read(&site.config("verifier"))?.customer;
    let customer = client::Config::load(&customer).map_err(client::failure::config)?;
    let proxy = outbound::of_shell(&customer).or(proxy_of_first);
    outbound::pass_on(site, proxy, &config.issuer)?;

    portal.certify(site, &args.listener)?;
    database::set_up(&site.config("verifier"), true)
}

/// The new keys in `first`, which is a copy of the directory of the machine that has changed them.
pub(crate) fn keys_in(site: &Site, first: &Path) -> Result<KeySet> {
    let mut copies = Copies {
        site,
        first,
        texts: Vec::new(),
        secrets: Vec::new(),
        logo: None,
    };
    let mut settings = document(&copies.read(&mut "verifier.toml".into())?.1)?;

    let (_, customer) = copies.read(&mut "customer.toml".into())?;
    let mut customer = document(&customer)?;
    copies.named_in(customer.as_item_mut())?;
    copies.secret(&mut settings["server_share"])?;
    copies.secret(&mut settings["id_token_keys"])?;
    copies.secret(&mut settings["previous"]["server_share"])?;

    // The first machine keeps the old signing key until the database opens without it. No other machine needs it.
    for path in values(&mut settings["previous"]["customer"]) {
        let (name, pins) = copies.read(path)?;
        let mut pins = document(&pins)?;
        pins.remove("key_file");
        copies.keep(&name, pins.to_string())?;
    }

    Ok(KeySet {
        customer: customer.to_string(),
        settings,
        texts: copies.texts,
        secrets: copies.secrets,
    })
}

/// The files that `verifier.toml` names, and those that they name. All end up beside it.
struct Copies<'a> {
    site: &'a Site,
    first: &'a Path,
    texts: Vec<(PathBuf, String)>,
    secrets: Vec<(String, Text)>,
    logo: Option<(PathBuf, Vec<u8>)>,
}

impl Copies<'_> {
    fn verifier(&mut self) -> Result {
        let mut file = document(&self.read(&mut "verifier.toml".into())?.1)?;
        for (key, value) in own_keys(self.site) {
            file[key] = value.to_string().parse().map_err(failed)?;
        }

        for (key, item) in file.iter_mut() {
            match key.get() {
                "customer" | "stock_customer" => self.customer(item)?,
                "server_share" | "stock_server_share" | "id_token_keys" => self.secret(item)?,
                "database" => self.named_in(item)?,
                "previous" => {
                    self.customer(&mut item["customer"])?;
                    self.secret(&mut item["server_share"])?;
                }
                "application_ca_file" => self.copy(item)?,
                "logo" => {
                    for path in values(item) {
                        let (name, bytes) =
                            self.take(path, |source| files::read(source, LONGEST_FILE))?;
                        self.logo = Some((self.site.etc(&name), bytes.to_vec()));
                    }
                }
                _ => {}
            }
        }

        self.keep("verifier.toml", file.to_string())
    }

    fn customer(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            let mut file = document(&text)?;
            self.named_in(file.as_item_mut())?;
            self.keep(&name, file.to_string())?;
        }
        Ok(())
    }

    /// Copies the keys, passwords and certificates that a table names, at any depth.
    fn named_in(&mut self, item: &mut Item) -> Result {
        if let Some(tables) = item.as_array_of_tables_mut() {
            return tables.iter_mut().try_for_each(|table| self.named_by(table));
        }
        item.as_table_like_mut()
            .map_or(Ok(()), |table| self.named_by(table))
    }

    fn named_by(&mut self, table: &mut dyn toml_edit::TableLike) -> Result {
        for (key, item) in table.iter_mut() {
            match key.get() {
                "key_file" | "password_file" => self.secret(item)?,
                "ca_file" => self.copy(item)?,
                _ => self.named_in(item)?,
            }
        }
        Ok(())
    }

    fn copy(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            self.keep(&name, text.to_string())?;
        }
        Ok(())
    }

    fn secret(&mut self, item: &mut Item) -> Result {
        for path in values(item) {
            let (name, text) = self.read(path)?;
            match self.secrets.iter().find(|(known, _)| *known == name) {
                Some((_, other)) if **other != *text => return Err(clash(&name)),
                Some(_) => {}
                None => self.secrets.push((name, text)),
            }
        }
        Ok(())
    }

    fn keep(&mut self, name: &str, text: String) -> Result {
        let path = self.site.etc(name);
        match self.texts.iter().find(|(known, _)| *known == path) {
            Some((_, other)) if *other != text => return Err(clash(name)),
            Some(_) => {}
            None => self.texts.push((path, text)),
        }
        Ok(())
    }

    fn read(&self, path: &mut Value) -> Result<(String, Text)> {
        self.take(path, |source| files::read_text(source, LONGEST_FILE))
    }

    /// Reads the file from the copy, and shortens `path` to its name. An absolute path is one of the other machine.
    fn take<T>(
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

fn clash(name: &str) -> Error {
    Error::new(
        Exit::Conflict,
        format!("two different files are called {name}"),
    )
    .remedy_is("rename one of them on the other machine, and copy the directory again")
}
