//! A login's recovery key: an X25519 key of age, whose secret half leaves the machine.
//!
//! The public half is in a file that only root reads, and is in no folder in the clear. So whoever can write to a copy of
//! the folder still cannot make a configuration that the key opens.

use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret;
use age::x25519::{Identity, Recipient};
use base::Result;
use base::error::{failed, refused};
use base::files::{self, Privacy};
use base::text::{self, Text};
use site::{Kind, Site};
use zeroize::Zeroizing;

/// In the login's directory.
const PUBLIC_HALF: &str = "recovery.pub";
/// The comment in that file which says where the secret half was written.
const WRITTEN_TO: &str = "# The secret half was written to ";
const BEGINNING: &str = "AGE-SECRET-KEY-1";
const LENGTH: usize = 74;
const LONGEST_FILE: u64 = 64 << 10;

pub(crate) fn is_adopted(site: &Site) -> bool {
    site.etc(PUBLIC_HALF).exists()
}

/// The command that gives a login its first recovery key.
pub(crate) fn command(site: &Site) -> String {
    format!(
        "dta backup {0}{1} --recovery-key {0}.recovery-key",
        site.name,
        site.root_flag()
    )
}

/// Has later backups encrypted to the key in `file`, which is made unless it exists.
pub(crate) fn adopt(site: &Site, file: &Path) -> Result {
    let file = std::path::absolute(file).map_err(failed)?;
    if [site.directory(), site.folder(Kind::Login)]
        .iter()
        .any(|it| file.starts_with(it))
    {
        return Err(
            refused("the recovery key must not lie in what is backed up")
                .remedy_is("name a file elsewhere, and take it off this machine"),
        );
    }
    if !file.exists() {
        let remark = format!(
            "# The recovery key of the login {}, for `dta restore`. Keep it off that machine.\n",
            site.name
        );
        let key = Identity::generate().to_string();
        let text = Text::new([&remark, key.expose_secret(), "\n"].concat());
        files::create(&file, text.as_bytes(), Privacy::Secret)?;
        if is_adopted(site) {
            let note = "this is a new recovery key. Keep the old one too, because only that opens the earlier backups.";
            site::console::print_wrapped("note: ", note);
        }
    }
    let text = format!(
        "{WRITTEN_TO}{}\n{}\n",
        file.display(),
        read(&file)?.to_public()
    );
    Ok(files::replace(
        &site.etc(PUBLIC_HALF),
        text.as_bytes(),
        Privacy::Secret,
    )?)
}

/// Whether `file` is the key in use, or is where that key was written.
pub(crate) fn is_in_use(site: &Site, file: &Path) -> Result<bool> {
    match file.exists() {
        true => Ok(recipient(site)? == Some(read(file)?.to_public())),
        false => Ok(written_to(site) == std::path::absolute(file).ok()),
    }
}

pub(crate) fn written_to(site: &Site) -> Option<PathBuf> {
    let text = files::read_text(&site.etc(PUBLIC_HALF), LONGEST_FILE).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(WRITTEN_TO))
        .map(PathBuf::from)
}

/// Whether the key in use lies where it was written. After a restore, another file may have that path.
pub(crate) fn left_behind(site: &Site) -> Option<PathBuf> {
    written_to(site).filter(|file| file.exists() && is_in_use(site, file).unwrap_or(false))
}

/// `None` if the login has no recovery key yet.
pub(super) fn recipient(site: &Site) -> Result<Option<Recipient>> {
    let file = site.etc(PUBLIC_HALF);
    if !file.exists() {
        return Ok(None);
    }
    let text = files::read_text(&file, LONGEST_FILE)?;
    let found = text.lines().find_map(|line| line.trim().parse().ok());
    found.map(Some).ok_or_else(|| {
        failed(format!("{} holds no public key", file.display())).remedy_is(command(site))
    })
}

/// Reads the key out of a file that may have been through a password manager, a printer or a mail.
pub(crate) fn read(file: &Path) -> Result<Identity> {
    parse(&files::read_text(file, LONGEST_FILE)?).ok_or_else(|| {
        refused(format!(
            "{} holds no recovery key, or a mistyped one",
            file.display()
        ))
        .remedy_is(format!(
            "the key has {LENGTH} characters, and begins with {BEGINNING}"
        ))
    })
}

fn parse(text: &str) -> Option<Identity> {
    let text = text::tidy(text);
    let mut joined = Text::new(String::with_capacity(text.len()));
    let letters = text.lines().map(text::unquoted).flat_map(str::chars);
    joined.extend(
        letters
            .filter(|it| !it.is_whitespace())
            .map(|it| it.to_ascii_uppercase()),
    );
    let mut found = joined.match_indices(BEGINNING);
    found.find_map(|(at, _)| joined.get(at..at + LENGTH)?.parse().ok())
}

pub(super) fn seal(to: &Recipient, text: &[u8]) -> Result<Vec<u8>> {
    age::encrypt(to, text).map_err(failed)
}

/// Opens what [`seal`] has written to `file`.
pub(crate) fn open(key: &Identity, file: &Path, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
    let opened = || {
        let decryptor = age::Decryptor::new_buffered(sealed)?;
        let mut reader = decryptor.decrypt([key as &dyn age::Identity].into_iter())?;
        let mut text = Zeroizing::new(Vec::with_capacity(sealed.len()));
        std::io::Read::read_to_end(&mut reader, &mut text)?;
        Ok(text)
    };
    opened().map_err(|error| match error {
        age::DecryptError::NoMatchingKeys => refused(format!(
            "this recovery key does not open {}",
            file.display()
        ))
        .remedy_is("use the key that this login had when that backup was made"),
        other => refused(format!("{} is damaged: {other}", file.display()))
            .remedy_is("copy it again, or name an earlier backup with --backup"),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_as_people_keep_it_and_a_mistyped_one_is_not() {
        let key = Identity::generate();
        let text = key.to_string().expose_secret().to_owned();
        let (head, tail) = text.split_at(60);
        for kept in [
            format!("# a remark\r\n{text}\r\n"),
            format!("> {head}\n> {tail}\n> Regards"),
            format!("Login: {}", text.to_lowercase().replace('-', "\u{2011}")),
        ] {
            assert_eq!(parse(&kept).unwrap().to_public(), key.to_public(), "{kept}");
        }
        let other = if tail.starts_with('Q') { 'P' } else { 'Q' };
        for broken in [
            head.to_owned(),
            format!("{head}{other}{}", &tail[1..]),
            "é".repeat(80),
        ] {
            assert!(parse(&broken).is_none(), "{broken}");
        }
    }
}
