//! Reads settings from systemd's unit files. It works without a running systemd, such as during an image build.

use std::collections::BTreeMap;
use std::path::Path;

use cli_support::instance_files::{entries, may_exist};

use crate::backup::has_extension;

/// Unit directories. Later ones override earlier ones.
const UNIT_DIRS: [&str; 4] = [
    "lib/systemd/system",
    "usr/lib/systemd/system",
    "run/systemd/system",
    "etc/systemd/system",
];

/// The values of `key` in a unit such as `dta-proxy@east.socket`, its template and their drop-ins. An empty value
/// clears the list.
pub(crate) fn values(root: &Path, unit: &str, key: &str) -> Vec<String> {
    let template = unit
        .split_once('@')
        .zip(unit.rsplit_once('.'))
        .map(|((name, _), (_, kind))| format!("{name}@.{kind}"));

    // Sorted by name. The unit itself has the empty name, so it comes first.
    let mut files = BTreeMap::new();
    for name in template.as_deref().into_iter().chain([unit]) {
        for directory in UNIT_DIRS.map(|directory| root.join(directory)) {
            if may_exist(&directory.join(name)) {
                files.insert(Default::default(), directory.join(name));
            }
            for file in entries(&directory.join(format!("{name}.d"))).unwrap_or_default() {
                if has_extension(&file, &["conf"]) {
                    files.insert(file.file_name().unwrap_or_default().to_owned(), file);
                }
            }
        }
    }

    let mut values = Vec::new();
    for text in files
        .values()
        .filter_map(|path| std::fs::read_to_string(path).ok())
    {
        for (_, value) in text
            .lines()
            .filter_map(|line| line.split_once('='))
            .filter(|(name, _)| name.trim() == key)
        {
            match value.trim() {
                "" => values.clear(),
                value => values.push(value.to_owned()),
            }
        }
    }
    values
}

/// The hard limit in a value such as `64M`, `1024:4096` or `infinity`.
pub(crate) fn parse_limit(value: &str) -> Option<u64> {
    let hard = value.rsplit(':').next()?;
    if hard == "infinity" {
        return Some(u64::MAX);
    }

    let number = hard.trim_end_matches(char::is_alphabetic);
    let power = ["", "K", "M", "G", "T"]
        .iter()
        .position(|unit| *unit == &hard[number.len()..])?;
    let number: u64 = number.parse().ok()?;
    Some(number.saturating_mul(1 << (10 * power)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_read_as_systemd_writes_it() {
        let read = ["65536", "64M", "1024:4096", "infinity", "", "M", "7é", "-1"].map(parse_limit);
        assert_eq!(
            read,
            [
                Some(65_536),
                Some(64 << 20),
                Some(4_096),
                Some(u64::MAX),
                None,
                None,
                None,
                None
            ]
        );
    }
}
