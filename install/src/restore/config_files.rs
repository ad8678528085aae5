//! Shows a backup's files, and writes them with safe owners and modes.
//!
//! A D-TA's configuration may be unsigned, and its authority can sign any. So its modes and owners are only hints: whether a file was private, to which
//! service, and whether it was a program. The screen shows what comes of them.

use std::fmt;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::Path;

use base::Result;
use cli_support::instance_files::create_error;
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{
    Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, OFFSITE_BACKUP_USER, VERIFIER_USER,
};

use crate::backup::{BackedUpFile, ConfigBackup, PathRewrites};
use crate::hsm_library::escape_controls;

const ROOT: &str = "root";

/// The owner and the mode that a file gets.
struct FileAccess<'a> {
    user: &'a str,
    group: &'a str,
    mode: u32,
}

impl<'a> FileAccess<'a> {
    /// `content` is `None` for a directory.
    fn for_entry(kind: InstanceKind, entry: &'a BackedUpFile, content: Option<&[u8]>) -> Self {
        let needs_execute_bit = content.is_none()
            || entry.mode & 0o100 != 0
            || entry.path.ends_with(OFFSITE_BACKUP_COMMAND);
        let access = |user, group, mode: u32| Self {
            user,
            group,
            mode: if needs_execute_bit {
                mode
            } else {
                mode & 0o666
            },
        };
        let is_public = entry.mode & 0o004 != 0;

        // Whoever can write a drop-in can run code as root.
        if entry.is_drop_in() {
            return access(ROOT, ROOT, if is_public { 0o755 } else { 0o700 });
        }
        // A login service's modes and owners can be trusted, because only its own root could encrypt to the recovery
        // key.
        if kind == InstanceKind::Login {
            // The verifier refuses a secret of its own that a group can read.
            let is_secret = entry.user == VERIFIER_USER && content.is_some() && !is_public;
            let allowed = if is_secret { 0o700 } else { 0o755 };
            return access(&entry.user, &entry.group, entry.mode & allowed);
        }

        // Every service must reach its settings and the certificates, and the nightly backup reads them all.
        let ending = entry.path.extension().and_then(|it| it.to_str());
        let is_of_a_role = InstanceKind::Dta
            .roles()
            .iter()
            .any(|role| entry.path.ends_with(role.config_file_name()));
        if is_public || is_of_a_role || content.is_none_or(has_only_certificates) {
            return access(ROOT, ROOT, 0o755);
        }

        // A service owns its secrets, but no program or setting.
        let is_service =
            |name: &&str| *name == OFFSITE_BACKUP_USER || InstanceKind::Dta.users().contains(name);
        let is_program_or_setting =
            needs_execute_bit || matches!(ending, Some("toml" | "env" | "conf"));
        match [&*entry.user, &*entry.group].into_iter().find(is_service) {
            Some(service) if service == entry.user && !is_program_or_setting => {
                access(service, service, 0o700)
            }
            Some(service) => access(ROOT, service, 0o750),
            None => access(ROOT, ROOT, 0o700),
        }
    }
}

impl fmt::Display for FileAccess<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} {:04o}", self.user, self.group, self.mode)
    }
}

fn has_only_certificates(content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    text.contains("BEGIN CERTIFICATE") && !text.contains("PRIVATE KEY")
}

/// Writes these entries below `directory`. What is there already stays as it is.
pub(super) fn write(
    instance: &Instance,
    kind: InstanceKind,
    entries: &[BackedUpFile],
    directory: &Path,
    rewrites: &PathRewrites,
) -> Result {
    for entry in entries {
        let path = directory.join(&entry.path);
        let content = entry.bytes(rewrites);
        let access = FileAccess::for_entry(kind, entry, content.as_deref().map(Vec::as_slice));
        let owner = instance.owner_or_root(&path, access.user, access.group)?;

        fs::create_dir_all(path.with_file_name("")).map_err(create_error(&path))?;
        match content {
            Some(_) if path.symlink_metadata().is_ok() => {}
            Some(content) => instance.write_file(&path, &content, owner, access.mode)?,
            // A killed run may have left an empty directory without its owner.
            None if cli_support::instance_files::entries(&path)?.is_empty() => {
                let (user, group) = instance.owner_ids(owner)?.unzip();
                let made = DirBuilder::new()
                    .recursive(true)
                    .mode(access.mode)
                    .create(&path);
                made.and_then(|()| lchown(&path, user, group))
                    .map_err(create_error(&path))?;
            }
            None => {}
        }
    }
    Ok(())
}

/// Shows a D-TA's configuration, which decides what code runs beside the HSM and as root. It leaves out only the lines
/// that `dta setup` would write into the same file on any machine.
pub(super) fn print(instance: &Instance, configuration: &ConfigBackup, rewrites: &PathRewrites) {
    print_wrapped(
        "",
        "\nCheck that these settings are yours; the others are as `dta setup` writes them:",
    );

    let standard = crate::setup::standard_files(instance);
    let mut inert = Vec::new();
    for entry in &configuration.files {
        let Some(content) = entry.bytes(rewrites) else {
            continue;
        };
        let access = FileAccess::for_entry(InstanceKind::Dta, entry, Some(&content));
        let path = instance.root.join(&entry.path);
        let is_program = access.mode & 0o111 != 0;

        let ending = entry.path.extension().and_then(|it| it.to_str());
        if !is_program && matches!(ending, Some("pem" | "request" | "vkey" | "old" | "plan")) {
            let name = path.strip_prefix(instance.config_dir()).unwrap_or(&path);
            inert.push(escape_controls(&name.to_string_lossy()));
            continue;
        }

        let usual = standard.iter().find(|(file, _)| *file == path);
        let usual_text = usual.map_or("", |(_, text)| text);
        let text = String::from_utf8_lossy(&content);
        let mut lines = unusual_lines(&text, usual_text, is_program);
        if ending == Some("toml") {
            // A removed line changes a setting too, to its default.
            let missing = missing_keys(&text, usual_text).into_iter();
            lines.extend(missing.map(|key| format!("(lacks {key})")));
        }

        if is_program || usual.is_none() || !lines.is_empty() {
            terminal_io::print_line(&format!("  {} ({access})", path.display()));
        }
        for line in lines {
            terminal_io::print_line(&format!("      {line}"));
        }
    }

    if !inert.is_empty() {
        print_wrapped("  certificates and records: ", &inert.join(", "));
    }
    if !configuration.units.is_empty() {
        print_wrapped("  enabled: ", &configuration.units.join(", "));
    }
}

/// The lines that are neither comments nor in the `usual` text, made safe for a terminal.
fn unusual_lines(text: &str, usual: &str, is_program: bool) -> Vec<String> {
    let usual = significant_lines(usual);
    let mut lines = match is_program {
        // Only its interpreter knows what a comment is. A shell runs `#;command` after a line that ends in a backslash.
        true => Vec::from_iter(text.lines()),
        false => significant_lines(text),
    };
    lines.retain(|line| !line.is_empty() && !usual.contains(line));
    lines.into_iter().map(escape_controls).collect()
}

/// The keys that the `usual` text sets, and `text` does not.
fn missing_keys<'a>(text: &str, usual: &'a str) -> Vec<&'a str> {
    let found = Vec::from_iter(significant_lines(text).into_iter().map(key_of));
    let usual = significant_lines(usual).into_iter().map(key_of);
    usual.filter(|key| !found.contains(key)).collect()
}

/// The lines that are neither empty nor comments.
fn significant_lines(text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    for line in text.lines() {
        // To a parser, any other space is a part of a word.
        let line = line.trim_matches([' ', '\t']);
        // Some parsers take a carriage return for the end of a comment.
        let is_comment =
            line.starts_with('#') && !line.starts_with("#!") && !line.contains(char::is_control);
        if !line.is_empty() && !is_comment {
            lines.push(line);
        }
    }
    lines
}

fn key_of(line: &str) -> &str {
    line.split_once('=').map_or(line, |(key, _)| key.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_shown_if_it_is_added_changed_or_removed() {
        let usual = "# A comment.\nstate_dir = \"/state\"\nanchor_dir = \"/anchor\"\n";
        let shown = |old, new| unusual_lines(&usual.replace(old, new), usual, false);
        let missing = |old, new| missing_keys(&usual.replace(old, new), usual);

        assert!(shown("A comment", "Another comment").is_empty());
        assert_eq!(shown("# A comment.", "module = 1"), ["module = 1"]);
        assert_eq!(shown("A comment.", "\rmodule = 1"), ["# \\rmodule = 1"]);
        assert_eq!(shown("/anchor", "/tmp"), ["anchor_dir = \"/tmp\""]);
        assert!(missing("/anchor", "/tmp").is_empty());
        assert_eq!(missing("anchor_dir", "# anchor_dir"), ["anchor_dir"]);
    }

    #[test]
    fn no_command_passes_for_a_comment() {
        assert_eq!(
            unusual_lines("true\\\n#;command\n\n", "", true),
            ["true\\", "#;command"]
        );
        assert_eq!(
            unusual_lines(
                "\u{a0}#;command\n\u{c}#;command\n\t# A comment.\r\n",
                "",
                false
            ),
            ["\u{a0}#;command", "\\u{c}#;command"]
        );
    }

    #[test]
    fn no_copy_lets_anybody_but_root_write_what_is_obeyed() {
        let drop_in = "etc/systemd/system/dta-hsm@east.service.d/a.conf";
        for (kind, path, user, mode, expected) in [
            (
                InstanceKind::Dta,
                drop_in,
                "dta-proxy",
                0o777,
                "root:root 0755",
            ),
            (
                InstanceKind::Login,
                drop_in,
                "dta-portal",
                0o660,
                "root:root 0600",
            ),
            (
                InstanceKind::Dta,
                "hsm.toml",
                "dta-proxy",
                0o600,
                "root:root 0644",
            ),
            (
                InstanceKind::Dta,
                "hsm.env",
                "dta-proxy",
                0o660,
                "root:dta-proxy 0640",
            ),
            (
                InstanceKind::Dta,
                "copy-backup",
                "nobody",
                0o6666,
                "root:root 0755",
            ),
            (
                InstanceKind::Dta,
                "vendor.key",
                "dta-hsm",
                0o660,
                "dta-hsm:dta-hsm 0600",
            ),
            (
                InstanceKind::Dta,
                "vendor.key",
                "nobody",
                0o660,
                "root:root 0600",
            ),
            (
                InstanceKind::Login,
                "verifier.toml",
                "root",
                0o666,
                "root:root 0644",
            ),
            (
                InstanceKind::Login,
                "server-share",
                "dta-verifier",
                0o640,
                "dta-verifier:dta-verifier 0600",
            ),
        ] {
            let entry = serde_json::json!({ "path": path, "user": user, "group": user, "mode": mode, "content": { "text": "" } });
            let entry: BackedUpFile = serde_json::from_value(entry).unwrap();
            assert_eq!(
                FileAccess::for_entry(kind, &entry, Some(b"")).to_string(),
                expected,
                "{path}"
            );
        }
    }
}
