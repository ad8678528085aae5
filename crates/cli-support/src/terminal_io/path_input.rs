//! Parses paths typed without a shell: quoted, dragged in from a file manager, or with `~/` or `*`.

use std::path::Path;

/// The maximum number of matches to list.
const MAX_MATCHES: usize = 8;

/// Resolves `typed` to one path, which need not exist. If its pattern matches several, returns them as the error.
pub(super) fn resolve(typed: &str, home: Option<&Path>) -> Result<String, Vec<String>> {
    if Path::new(typed).exists() {
        return Ok(typed.to_owned());
    }

    let tidy = base::text::tidy(typed);
    let path = match shlex::split(&tidy).as_deref() {
        Some([word]) => word.clone(),
        _ => tidy.trim().to_owned(),
    };

    let path = match (
        path.strip_prefix("~/").or(path.strip_prefix("$HOME/")),
        home,
    ) {
        (Some(rest), Some(home)) => home.join(rest).to_string_lossy().into_owned(),
        _ => path,
    };

    if !path.contains(['*', '?']) {
        return Ok(path);
    }

    let found = glob::glob(&path)
        .into_iter()
        .flatten()
        .flatten()
        .take(MAX_MATCHES);
    let mut found: Vec<_> = found
        .map(|path| path.to_string_lossy().into_owned())
        .collect();
    match found.len() {
        0 | 1 => Ok(found.pop().unwrap_or(path)),
        _ => Err(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_taken_quoted_from_home_and_by_a_pattern_that_fits_one_file() {
        let home = tempfile::tempdir().unwrap();
        let [anna, bob] = ["Anna M.holder", "bob.holder"]
            .map(|name| home.path().join(name).display().to_string());
        for path in [&anna, &bob] {
            std::fs::write(path, "").unwrap();
        }
        let resolved = |typed: &str| resolve(typed, Some(home.path()));
        for typed in [
            &format!("'{anna}'"),
            "“~/Anna M.holder”",
            "~/Anna M.holder",
            r"~/Anna\ M.holder",
            "~/A*",
        ] {
            assert_eq!(resolved(typed).unwrap(), anna, "{typed}");
        }
        assert_eq!(resolved("~/*.holder").unwrap_err(), [anna, bob]);
        assert_eq!(resolved("none*").unwrap(), "none*");
        assert_eq!(resolved("").unwrap(), "");
    }
}
