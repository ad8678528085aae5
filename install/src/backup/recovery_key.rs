//! A login service's recovery key: an X25519 key of age, whose secret half is taken off the machine.
//!
//! The public half is in a file that only root reads, and no backup folder has it in the clear. So an attacker who can
//! write to the off-site backup still cannot forge a configuration that the key decrypts.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret;
use age::x25519::{Identity, Recipient};
use base::Result;
use base::error::{failed, refused, usage};
use base::files::{self, Draft, Privacy, raw};
use base::text::{self, Text};
use cli_support::console::{self, Needed, Quiet, print_wrapped};
use cli_support::{Kind, Site};
use server_support::backups::Stamp;
use zeroize::Zeroizing;

/// The file with the public half, in the login service's directory.
const PUBLIC_HALF: &str = "recovery.pub";
/// The comment in that file which says where the secret half was written.
const WRITTEN_TO: &str = "# The secret half was written to ";
const BEGINNING: &str = "AGE-SECRET-KEY-1";
const LENGTH: usize = 74;
const LONGEST_FILE: u64 = 64 << 10;
const RECOVERY_KEY: Needed = Needed {
    what: "the login's recovery key",
    instead: "pass --recovery-key with a file, or with - and the key in a pipe",
};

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

/// Sets the key in `source` as the one to which later backups are encrypted. Generates a new key if that file does not
/// exist.
pub(crate) fn adopt(site: &Site, source: &Path) -> Result {
    refuse_as_argument(source)?;

    let mut remark = String::new();
    if !is_stream(source) {
        let file = std::path::absolute(source).map_err(failed)?;
        if [site.directory(), site.folder(Kind::Login)]
            .iter()
            .any(|it| file.starts_with(it))
        {
            return Err(
                refused("the recovery key must not lie in what is backed up").remedy_is(
                    "name a file elsewhere with --recovery-key, and take it off this machine",
                ),
            );
        }

        if !file.exists() {
            // A new key under the old name would take the place of the one that opens the earlier backups.
            if is_in_use(site, &file)? {
                let note = "the login keeps the recovery key that was written to that file. To replace it, name another file.";
                print_wrapped("note: ", note);
                return Ok(());
            }
            generate(site, &file)?;
        }
        remark = format!("{WRITTEN_TO}{}\n", file.display());
    }

    let public = read(source)?.to_public();
    match recipient(site).unwrap_or_default() {
        // The doctor still has to know where this key was written.
        Some(old) if old == public && remark.is_empty() => return Ok(()),
        Some(old) if old != public => {
            let note = "this is a new recovery key. Keep the old one too, because only that opens the earlier backups.";
            print_wrapped("note: ", note);
            outdate_the_stamps(site)?;
        }
        _ => {}
    }

    let text = format!("{remark}{public}\n");
    Ok(files::replace(
        &site.etc(PUBLIC_HALF),
        text.as_bytes(),
        Privacy::Secret,
    )?)
}

/// Takes over the recovery key of another machine of this login service, if both machines have one. `first` is a copy
/// of that machine's directory.
pub(crate) fn follow(site: &Site, first: &Path) -> Result {
    let theirs = first.join(PUBLIC_HALF);
    if !is_adopted(site) || !theirs.exists() {
        return Ok(());
    }

    let text = files::read(&theirs, LONGEST_FILE)?;
    Ok(files::replace(
        &site.etc(PUBLIC_HALF),
        &text,
        Privacy::Secret,
    )?)
}

/// Marks the last backup and its off-site copy as outdated. The state digest cannot cover the recovery key, because the
/// verifier may not read it.
fn outdate_the_stamps(site: &Site) -> Result {
    let folder = site.folder(Kind::Login);
    site.as_user(Kind::Login.user(), || {
        for stamp in [Stamp::Made, Stamp::Copied] {
            if let Some(mut stamped) = stamp.read(&folder) {
                stamped.fingerprint = base::Hex([0; 32]);
                files::replace(
                    &stamp.path(&folder),
                    stamped.to_line().as_bytes(),
                    Privacy::Public,
                )?;
            }
        }
        Ok(())
    })
}

fn generate(site: &Site, file: &Path) -> Result {
    let remark = format!(
        "# The recovery key of the login {}, for `dta restore`. Keep it off that machine.\n",
        site.name
    );

    // A killed run may have left its key in a draft. Other drafts in this directory are not the login's.
    for draft in Draft::left_in(raw::directory(file)) {
        if files::read(&draft, LONGEST_FILE).is_ok_and(|it| it.starts_with(remark.as_bytes())) {
            raw::remove_if_there(&draft).map_err(cli_support::files::at(&draft))?;
        }
    }

    let key = Identity::generate().to_string();
    let text = Text::new([&remark, key.expose_secret(), "\n"].concat());
    Ok(files::create(file, text.as_bytes(), Privacy::Secret)?)
}

/// Whether `source` has the key in use, or is where that key was written.
pub(crate) fn is_in_use(site: &Site, source: &Path) -> Result<bool> {
    refuse_as_argument(source)?;
    if is_stream(source) || source.exists() {
        return Ok(recipient(site)? == Some(read(source)?.to_public()));
    }
    Ok(written_to(site) == std::path::absolute(source).ok())
}

pub(crate) fn written_to(site: &Site) -> Option<PathBuf> {
    let text = files::read_text(&site.etc(PUBLIC_HALF), LONGEST_FILE).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(WRITTEN_TO))
        .map(PathBuf::from)
}

/// The file of the key in use, if it is still where it was written. After a restore, another file may have that path.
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

/// Refuses a key that stands in the place of a path, before any message repeats it or a file gets its name.
pub(crate) fn refuse_as_argument(path: &Path) -> Result {
    if text::tidy(&path.to_string_lossy())
        .to_ascii_uppercase()
        .contains(BEGINNING)
    {
        return Err(usage("the recovery key itself is on the command line, where other users can see it")
            .remedy_is("clear your shell's history. Then pass `--recovery-key -`, and paste the key or pipe it in"));
    }
    Ok(())
}

fn is_standard_input(source: &Path) -> bool {
    source == "-" || source == "/dev/stdin"
}

/// Whether `source` can be read only once.
fn is_stream(source: &Path) -> bool {
    is_standard_input(source) || source.metadata().is_ok_and(|it| it.file_type().is_fifo())
}

/// Reads the key from a file or a pipe. The key may have been through a password manager, a printer or an email.
pub(crate) fn read(source: &Path) -> Result<Identity> {
    refuse_as_argument(source)?;

    if is_standard_input(source) && io::stdin().is_terminal() {
        return ask();
    }
    if is_stream(source) {
        let bytes = read_stream(source)
            .map_err(|error| failed(format!("cannot read the recovery key: {error}")))?;
        return parse(&files::decode(source, &bytes)?).ok_or_else(|| no_key_in("the pipe"));
    }

    if !source.is_file() {
        // The name is not repeated, because it may be a part of the key.
        return Err(usage("--recovery-key names no file").remedy_is(RECOVERY_KEY.instead));
    }
    parse(&files::read_text(source, LONGEST_FILE)?).ok_or_else(|| no_key_in(source.display()))
}

/// Leaves no copy of the key in the buffer of standard input, or in a vector that has grown.
fn read_stream(source: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let stream = if is_standard_input(source) {
        File::from(io::stdin().as_fd().try_clone_to_owned()?)
    } else {
        File::open(source)?
    };

    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * LONGEST_FILE as usize));
    stream.take(LONGEST_FILE).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Asks for the key or its file, and shows nothing of what is typed.
pub(crate) fn ask() -> Result<Identity> {
    RECOVERY_KEY.check()?;

    // A pasted file has several lines, so the echo stays off between the prompts.
    let _quiet = Quiet::begin();
    loop {
        let typed = Zeroizing::new(console::ask_secret(
            "recovery key, or its file (not shown): ",
            RECOVERY_KEY,
        )?);
        let in_home = typed
            .strip_prefix("~/")
            .zip(std::env::home_dir())
            .map(|(name, home)| home.join(name));
        let file = in_home.as_deref().unwrap_or(Path::new(typed.trim()));

        let found = match parse(&typed) {
            Some(key) => Ok(key),
            None if typed.starts_with('#') => continue,
            None if file.is_file() => read(file),
            None => Err(no_key_in("that line names no file, and")),
        };
        match found {
            Ok(key) => return Ok(key),
            Err(error) => console::complain(&error, error.remedy()),
        }
    }
}

fn no_key_in(what: impl std::fmt::Display) -> base::Error {
    refused(format!("{what} holds no recovery key, or a mistyped one")).remedy_is(format!(
        "the key has {LENGTH} characters, and begins with {BEGINNING}"
    ))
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

/// Decrypts what [`seal`] has written to `file`.
pub(crate) fn open(key: &Identity, file: &Path, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
    let opened = || {
        let decryptor = age::Decryptor::new_buffered(sealed)?;
        let mut reader = decryptor.decrypt([key as &dyn age::Identity].into_iter())?;
        let mut text = Zeroizing::new(Vec::with_capacity(sealed.len()));
        reader.read_to_end(&mut text)?;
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
