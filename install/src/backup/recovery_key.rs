//! A login service's recovery key: an X25519 key of age, whose secret half is taken off the machine.
//!
//! The public half is in a file that only root reads, and no backup folder has it in the clear. So an attacker who can
//! write to the off-site backup still cannot forge a configuration that the key decrypts.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret;
use base::Result;
use base::error::{conflict, failed, refused, usage};
use base::files::{self, DraftFile, FileVisibility, low_level};
use base::text::{self, ZeroizingText};
use cli_support::instance_files::may_exist;
use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_wrapped};
use cli_support::{Instance, InstanceKind};
use login_server::verifier::PeriodicSyncWriter;
use operator_protocol::holder::x25519::{self, Identity, Recipient};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::facts;
use crate::login_selector::REQUEST_FILE;
use crate::registration::CustomerRegistrationRequest;
use crate::writing::{remove_if_exists, write_for_caller};

/// The file with the public half, in the login service's directory.
pub(crate) const PUBLIC_KEY_FILE: &str = "recovery.pub";
/// The comment in that file which says where the secret half was written.
const WRITTEN_TO: &str = "# The secret half was written to ";
const KEY_PREFIX: &str = "AGE-SECRET-KEY-1";
const KEY_LEN: usize = 74;
const MAX_KEY_FILE_LEN: u64 = 64 << 10;
const RECOVERY_KEY: RequiredInput = RequiredInput {
    what: "the login service's recovery key",
    remedy: "pass --recovery-key with a file, or with - and the key in a pipe",
};

pub(crate) fn is_configured(instance: &Instance) -> bool {
    may_exist(&instance.etc(PUBLIC_KEY_FILE))
}

/// The command that gives a login its first recovery key.
pub(crate) fn setup_command(instance: &Instance) -> String {
    let command = super::backup_command(instance);
    format!("{command} --recovery-key {}.recovery-key", instance.name)
}

/// Sets the key in `source` as the one to which later backups are encrypted. Generates a new key if that file does not
/// exist.
pub(crate) fn configure(instance: &Instance, source: &Path) -> Result {
    ensure_not_literal_key(source)?;

    let mut remark = String::new();
    if !is_stream(source) {
        let file = std::path::absolute(source).map_err(failed)?;
        if [
            instance.config_dir(),
            instance.backup_folder(InstanceKind::Login),
        ]
        .iter()
        .any(|it| file.starts_with(it))
        {
            return Err(refused(
                "the recovery key must not be stored in a directory that is backed up",
            )
            .remedy_is("name a file elsewhere with --recovery-key, and take it off this machine"));
        }

        if !facts::exists(&file)? {
            // A new key under the old name would take the place of the one that opens the earlier backups.
            if is_in_use(instance, &file)? {
                let note = "the login service continues to use the recovery key that was written to that file. To replace the \
                    key, specify a different file.";
                print_wrapped("note: ", note);
                return Ok(());
            }
            generate(instance, &file)?;
        }
        remark = format!("{WRITTEN_TO}{}\n", file.display());
    }

    let public = read(source)?.to_public();
    match recipient(instance).unwrap_or_default() {
        // The doctor still has to know where this key was written.
        Some(old) if old == public && remark.is_empty() => return Ok(()),
        Some(old) if old != public => {
            let note = "this is a new recovery key. Keep the old one too, because only the old key decrypts the earlier backups.";
            print_wrapped("note: ", note);
            invalidate_stamps(instance)?;
        }
        _ => {}
    }

    let text = format!("{remark}{public}\n");
    write_for_caller(&instance.etc(PUBLIC_KEY_FILE), text.as_bytes())
}

/// Takes over the recovery key of another machine of this login service, if both machines have one. `first` is a copy
/// of that machine's directory.
pub(crate) fn copy_from_peer(instance: &Instance, first: &Path) -> Result {
    let theirs = first.join(PUBLIC_KEY_FILE);
    if !is_configured(instance) || !facts::exists(&theirs)? {
        return Ok(());
    }

    let text = files::read(&theirs, MAX_KEY_FILE_LEN)?;
    write_for_caller(&instance.etc(PUBLIC_KEY_FILE), &text)
}

/// Marks the last backup and its off-site copy as outdated. The state digest cannot cover the recovery key, because the
/// verifier may not read it.
fn invalidate_stamps(instance: &Instance) -> Result {
    let folder = instance.backup_folder(InstanceKind::Login);
    instance.run_as_user(InstanceKind::Login.user(), || {
        for stamp in super::STAMP_FILES {
            if let Some(mut stamped) = stamp.read(&folder) {
                stamped.fingerprint = base::Hex([0; 32]);
                stamped.off_site = None;
                super::off_site::write_stamp(&stamp.path(&folder), Some(&stamped))?;
            }
        }
        Ok(())
    })
}

fn generate(instance: &Instance, file: &Path) -> Result {
    let remark = format!(
        "# The recovery key of the login {}, for `dta restore`. Keep it off that machine.\n",
        instance.name
    );

    // A killed run may have left its key in a draft. Other drafts in this directory are not the login's.
    for draft in DraftFile::leftovers_in(low_level::parent_directory(file)) {
        if files::read(&draft, MAX_KEY_FILE_LEN).is_ok_and(|it| it.starts_with(remark.as_bytes())) {
            remove_if_exists(&draft)?;
        }
    }

    let key = x25519::generate().to_string();
    let owner = owner_remark(instance).unwrap_or_default();
    let text = ZeroizingText::new([remark.as_str(), &owner, key.expose_secret(), "\n"].concat());
    files::create(file, text.as_bytes(), FileVisibility::Secret)?;
    Ok(())
}

/// The line that ties a generated key to one login service. A later one may have the same name, but has another
/// signing key.
fn owner_remark(instance: &Instance) -> Option<String> {
    let file = instance.etc(REQUEST_FILE);
    let request = CustomerRegistrationRequest::read(&file).ok()?;
    let hash = hex::encode(Sha256::digest(&request.key));
    Some(format!(
        "# Generated for the signing key {}.\n",
        &hash[..32]
    ))
}

fn was_generated_for(instance: &Instance, file: &Path) -> bool {
    let text = files::read_text(file, MAX_KEY_FILE_LEN).ok();
    text.zip(owner_remark(instance))
        .is_some_and(|(text, remark)| text.contains(&remark))
}

/// Refuses a file that the operator has not named, unless an interrupted run has generated it for this login service.
/// Anybody may have a copy of another key, such as a trial's.
pub(crate) fn ensure_absent_or_own(instance: &Instance, file: &Path) -> Result {
    if !facts::exists(file)? || facts::is_file(file)? && was_generated_for(instance, file) {
        return Ok(());
    }

    let shown = file.display();
    Err(conflict(format!(
        "{shown} already exists, and was not generated for this login service"
    ))
    .remedy_is(format!(
        "move it elsewhere, so that a new key is generated. To use that key anyway, pass --recovery-key {shown}"
    )))
}

/// Whether `source` has the key in use, or is where that key was written.
pub(crate) fn is_in_use(instance: &Instance, source: &Path) -> Result<bool> {
    ensure_not_literal_key(source)?;
    if is_stream(source) || facts::exists(source)? {
        return Ok(recipient(instance)? == Some(read(source)?.to_public()));
    }
    Ok(secret_key_path(instance) == std::path::absolute(source).ok())
}

pub(crate) fn secret_key_path(instance: &Instance) -> Option<PathBuf> {
    let text = files::read_text(&instance.etc(PUBLIC_KEY_FILE), MAX_KEY_FILE_LEN).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(WRITTEN_TO))
        .map(PathBuf::from)
}

/// The file of the key in use, if it is still where it was written. After a restore, another file may have that path.
pub(crate) fn secret_key_on_machine(instance: &Instance) -> Option<PathBuf> {
    secret_key_path(instance)
        .filter(|file| may_exist(file) && is_in_use(instance, file).unwrap_or(false))
}

/// `None` if the login has no recovery key yet.
pub(super) fn recipient(instance: &Instance) -> Result<Option<Recipient>> {
    let file = instance.etc(PUBLIC_KEY_FILE);
    if !facts::exists(&file)? {
        return Ok(None);
    }

    let text = files::read_text(&file, MAX_KEY_FILE_LEN)?;
    let found = text.lines().find_map(|line| line.trim().parse().ok());
    found.map(Some).ok_or_else(|| {
        failed(format!("{} contains no public key", file.display()))
            .remedy_is(setup_command(instance))
    })
}

/// Refuses a key that stands in the place of a path, before any message repeats it or a file gets its name.
pub(crate) fn ensure_not_literal_key(path: &Path) -> Result {
    if text::tidy(&path.to_string_lossy())
        .to_ascii_uppercase()
        .contains(KEY_PREFIX)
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
    ensure_not_literal_key(source)?;

    if is_standard_input(source) && io::stdin().is_terminal() {
        return prompt();
    }
    if is_stream(source) {
        let bytes = read_stream(source)
            .map_err(|error| failed(format!("cannot read the recovery key: {error}")))?;
        return parse(&files::decode(source, &bytes)?).ok_or_else(|| no_key_error("the pipe"));
    }

    if !facts::is_file(source).unwrap_or(false) {
        // The name is not repeated, because it may be a part of the key.
        return Err(
            usage("--recovery-key does not name an existing file").remedy_is(RECOVERY_KEY.remedy)
        );
    }
    parse(&files::read_text(source, MAX_KEY_FILE_LEN)?)
        .ok_or_else(|| no_key_error(source.display()))
}

/// Leaves no copy of the key in the buffer of standard input, or in a vector that has grown.
fn read_stream(source: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let stream = if is_standard_input(source) {
        File::from(io::stdin().as_fd().try_clone_to_owned()?)
    } else {
        File::open(source)?
    };

    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * MAX_KEY_FILE_LEN as usize));
    stream.take(MAX_KEY_FILE_LEN).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Asks for the key or its file, and shows nothing of what is typed.
pub(crate) fn prompt() -> Result<Identity> {
    RECOVERY_KEY.ensure_can_ask()?;

    // A pasted file has several lines, so the echo stays off between the prompts.
    let _quiet = EchoOffGuard::begin();
    loop {
        let typed = Zeroizing::new(terminal_io::ask_secret(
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
            // The error would show what was typed, which may be a part of the key.
            None if facts::is_file(file).unwrap_or(false) => read(file),
            None => Err(no_key_error("the input is not a file name, and")),
        };
        match found {
            Ok(key) => return Ok(key),
            Err(error) => terminal_io::print_error(&error, error.remedy()),
        }
    }
}

fn no_key_error(what: impl std::fmt::Display) -> base::Error {
    refused(format!(
        "{what} contains no recovery key, or a mistyped one"
    ))
    .remedy_is(format!(
        "the key has {KEY_LEN} characters, and begins with {KEY_PREFIX}"
    ))
}

fn parse(text: &str) -> Option<Identity> {
    let text = text::tidy(text);
    let mut joined = ZeroizingText::new(String::with_capacity(text.len()));
    let letters = text
        .lines()
        .map(text::strip_email_quoting)
        .flat_map(str::chars);
    joined.extend(
        letters
            .filter(|it| !it.is_whitespace())
            .map(|it| it.to_ascii_uppercase()),
    );

    let mut found = joined.match_indices(KEY_PREFIX);
    found.find_map(|(at, _)| joined.get(at..at + KEY_LEN)?.parse().ok())
}

pub(super) fn encrypt(to: &Recipient, text: &[u8]) -> Result<Vec<u8>> {
    age::encrypt(to, text).map_err(failed)
}

/// Creates the file `path` with what `fill` writes, encrypted if there is a recipient.
pub(super) fn create_file(
    to: Option<&Recipient>,
    path: &Path,
    fill: impl FnOnce(&mut dyn Write) -> Result<io::Result<()>>,
) -> Result {
    let draft = DraftFile::new(path, FileVisibility::Secret)?;
    let mut out = PeriodicSyncWriter::new(draft.file());
    let written = match to {
        None => fill(&mut out)?,
        Some(to) => {
            let encryptor =
                age::Encryptor::with_recipients([to as &dyn age::Recipient].into_iter());
            let mut out = encryptor
                .map_err(failed)?
                .wrap_output(out)
                .map_err(|it| draft.write_error(it))?;
            fill(&mut out)?.and_then(|()| out.finish().map(drop))
        }
    };
    written.map_err(|error| draft.write_error(error))?;
    Ok(draft.create()?)
}

/// Whether there is a file, and it is encrypted with age.
pub(crate) fn is_encrypted(path: &Path) -> Result<bool> {
    let mut head = Vec::new();
    let read = low_level::open_regular(path).and_then(|it| it.take(32).read_to_end(&mut head));
    Ok(facts::if_present(path, read)?.is_some() && head.starts_with(b"age-encryption.org/"))
}

/// Decrypts what [`encrypt`] has written to `file`.
pub(crate) fn decrypt(
    key: &Identity,
    file: &Path,
    ciphertext: &[u8],
) -> Result<Zeroizing<Vec<u8>>> {
    let mut text = Zeroizing::new(Vec::with_capacity(ciphertext.len()));
    let mut reader = open(key, file, ciphertext)?;
    (reader.read_to_end(&mut text)).map_err(|error| decrypt_error(file, error.into()))?;
    Ok(text)
}

/// Like [`decrypt`], into the new file `to`.
pub(crate) fn decrypt_file(key: &Identity, file: &Path, to: &Path) -> Result {
    let opened = low_level::open_regular(file).map_err(super::copy::read_error(file))?;
    let mut reader = open(key, file, opened)?;
    create_file(None, to, |out| match io::copy(&mut reader, out) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::InvalidData | ErrorKind::UnexpectedEof
            ) =>
        {
            Err(decrypt_error(file, error.into()))
        }
        copied => Ok(copied.map(drop)),
    })
}

fn open<R: Read>(key: &Identity, file: &Path, ciphertext: R) -> Result<impl Read + use<R>> {
    age::Decryptor::new(ciphertext)
        .and_then(|decryptor| decryptor.decrypt([key as &dyn age::Identity].into_iter()))
        .map_err(|error| decrypt_error(file, error))
}

fn decrypt_error(file: &Path, error: age::DecryptError) -> base::Error {
    match error {
        age::DecryptError::NoMatchingKeys => refused(format!(
            "this recovery key does not decrypt {}",
            file.display()
        ))
        .remedy_is("use the key that this login service had when that backup was made"),
        other => refused(format!("{} is damaged: {other}", file.display()))
            .remedy_is("copy it again, or name an earlier backup with --backup"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMachine, assert_refused, signing_key};

    #[test]
    fn a_key_is_found_as_people_keep_it_and_a_mistyped_one_is_not() {
        let key = x25519::generate();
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

    /// A login service that has made its request.
    fn requested_login(machine: &TestMachine) -> Instance {
        let login = machine.instance("login");
        machine.write(
            login.etc(REQUEST_FILE),
            machine.request(&signing_key()).to_armour(),
        );
        login
    }

    #[test]
    fn a_key_is_not_written_into_a_directory_that_is_backed_up() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let folder = login.backup_folder(InstanceKind::Login);
        std::fs::create_dir_all(&folder).unwrap();
        for directory in [login.config_dir(), folder] {
            machine.assert_refuses(
                "must not be stored in a directory that is backed up",
                || configure(&login, &directory.join("key")),
            );
        }
    }

    #[test]
    fn a_key_in_the_place_of_a_path_is_refused_and_not_repeated() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let literal = machine.path("age-secret-key-1qqq");
        for error in [
            machine.assert_refuses("on the command line", || configure(&login, &literal)),
            machine.assert_refuses("on the command line", || read(&literal)),
            machine.assert_refuses("on the command line", || is_in_use(&login, &literal)),
            machine.assert_refuses("does not name an existing file", || {
                read(&machine.path("qqq"))
            }),
        ] {
            assert!(!format!("{:?}", error.lines()).contains("qqq"));
        }
    }

    #[test]
    fn a_key_that_was_taken_off_the_machine_is_not_generated_anew() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let file = machine.path("key");
        configure(&login, &file).unwrap();
        let in_use = recipient(&login).unwrap();

        std::fs::remove_file(&file).unwrap();
        configure(&login, &file).unwrap();
        assert!(recipient(&login).unwrap() == in_use && !file.exists());
    }

    #[test]
    fn a_file_without_a_key_is_neither_used_nor_replaced() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let notes = machine.write("notes", "no key");
        machine.assert_refuses("contains no recovery key", || configure(&login, &notes));

        // Otherwise the backups would go on without the secrets.
        machine.write(login.etc(PUBLIC_KEY_FILE), "damaged");
        machine.assert_refuses("contains no public key", || recipient(&login));
    }

    #[test]
    fn the_key_of_an_earlier_service_with_the_same_name_is_not_taken_unasked() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let file = machine.path("login.recovery-key");
        generate(&login, &file).unwrap();
        ensure_absent_or_own(&login, &file).unwrap();

        let successor = requested_login(&machine);
        machine.assert_refuses("was not generated for this login service", || {
            ensure_absent_or_own(&successor, &file)
        });
    }

    #[test]
    fn only_the_own_draft_of_a_key_is_deleted() {
        let machine = TestMachine::new();
        let login = requested_login(&machine);
        let own = machine.path(".dta-aaaaaa");
        generate(&login, &own).unwrap();
        let other = machine.write(".dta-bbbbbb", "a holder's share");

        generate(&login, &machine.path("key")).unwrap();
        assert!(!own.exists() && other.exists());
    }

    #[test]
    fn another_key_is_told_from_a_damaged_backup() {
        let key = x25519::generate();
        let encrypted = encrypt(&key.to_public(), b"secrets").unwrap();
        let file = Path::new("backup");
        assert_refused(
            decrypt(&x25519::generate(), file, &encrypted),
            "does not decrypt",
        );
        assert_refused(
            decrypt(&key, file, &encrypted[..encrypted.len() - 1]),
            "is damaged",
        );
    }
}
