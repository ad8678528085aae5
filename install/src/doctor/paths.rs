//! Says where the relative paths of a configuration file lead, because the roles differ in that.

use std::path::{Path, absolute};

use cli_support::ServerRole;
use toml::{Table, Value};

use super::{DoctorTopic, InstanceChecker};

impl InstanceChecker<'_> {
    pub(super) fn check_relative_paths(&mut self, role: ServerRole, file: &Path) {
        let table = base::text::read(file)
            .ok()
            .and_then(|text| base::text::parse_or_tidy(&text, str::parse::<Table>).ok());

        let mut from_file = Vec::new();
        for (key, value) in table.iter().flatten() {
            let values = match value.as_array() {
                // The rest are the program's arguments.
                Some(words) if key.ends_with("_command") => words.get(..1).unwrap_or_default(),
                Some(values) => values,
                None => std::slice::from_ref(value),
            };

            for path in values.iter().filter_map(Value::as_str) {
                if !is_relative_path(key, path) {
                    continue;
                }
                if !follows_working_directory(role, key) {
                    from_file.push(format!("`{key}`"));
                    continue;
                }
                let what = format!(
                    "`{key}` in {role}.toml is relative to the working directory, not to the file: here it \
                     is {}, under systemd {}",
                    display_absolute(Path::new(path)),
                    display_absolute(&Path::new("/").join(path))
                );
                self.warn(DoctorTopic::Paths, what, "use an absolute path");
            }
        }

        from_file.dedup();
        if !from_file.is_empty() {
            let directory = display_absolute(&self.directory);
            let keys = from_file.join(", ");
            self.record_ok(
                DoctorTopic::Paths,
                format!("relative paths in {role}.toml are resolved against {directory}: {keys}"),
            );
        }
    }
}

fn is_relative_path(key: &str, value: &str) -> bool {
    let is_path = [
        "socket", "sockets", "_dir", "_file", "_cert", "_key", "_keys", "_ca", "customer", "_share",
    ]
    .iter()
    .any(|ending| key.ends_with(ending));

    match key {
        _ if Path::new(value).is_absolute() => false,
        "pin_file" => !value.starts_with("$CREDENTIALS_DIRECTORY"),
        // The system searches for a bare name.
        "module" | "mail_command" | "sms_command" => value.contains('/'),
        _ => is_path,
    }
}

/// Every other relative path is resolved against the file's directory.
fn follows_working_directory(role: ServerRole, key: &str) -> bool {
    key.ends_with("_command") || matches!(role, ServerRole::Authority | ServerRole::Proxy)
}

fn display_absolute(path: &Path) -> String {
    let whole = absolute(path).unwrap_or_else(|_| path.to_owned());
    whole.display().to_string()
}
