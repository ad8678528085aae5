//! After a ceremony stops, reports what it left behind and the command to continue. That is the original command, with
//! new directories in place of occupied ones.

use std::path::{Path, PathBuf};

use base::Error;
use base::paths::shell_quote;
use cli_support::terminal_io;

use crate::failure::{CeremonyFailure, FileExistsError};

/// Reports what was removed, what is left and how to continue, and returns the error. Prints nothing if nothing was
/// started.
pub(crate) fn print_recovery_steps(failure: CeremonyFailure, directories: [&Path; 2]) -> Error {
    for line in &failure.cleanup_report {
        terminal_io::print_diagnostic("", line);
    }

    let (text, in_the_way): (_, &[&Path]) = if failure
        .error
        .downcast_ref::<FileExistsError>()
        .is_some()
    {
        let text = "Continue in other directories, as shown below. Files left by a killed ceremony cannot unlock anything, \
            and you can remove them by hand. First make sure that they really are left over from a killed ceremony.";
        (text.to_owned(), &directories)
    } else if failure.leaves_files {
        let [state, out] = directories.map(Path::display);
        let text = format!(
            "The leftovers in {state} and {out}, and on the token, cannot unlock anything. Remove them by hand, \
             and continue in other directories:"
        );
        (text, &directories)
    } else if failure.cleanup_report.is_empty() {
        return failure.error;
    } else {
        let text = "Nothing has changed, and nothing was left behind. Fix the error below, then start again with the \
         same command:";
        (text.to_owned(), &[])
    };

    terminal_io::print_diagnostic("", &text);
    for line in resume_command(in_the_way) {
        terminal_io::print_stderr(&format!("{line}\n"));
    }

    // An instance's own state directory is not on the command line, so that command cannot name another.
    let [state, _] = directories;
    let is_named =
        std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--state-dir"));
    if !is_named && !in_the_way.is_empty() && unused_directory(state) != state {
        let text = format!(
            "{} must be empty first. If it has a state.db, it holds a D-TA, and you must keep it.",
            state.display()
        );
        terminal_io::print_diagnostic("", &text);
    }
    failure.error
}

/// Prints a command as a person would type it.
pub(crate) fn print_command(words: &[String]) {
    for line in wrap_command("$ dta", words, &|_| None) {
        terminal_io::print_line(&line);
    }
}

/// This process's command line, ready to paste into a shell. Each directory in `in_the_way` gets a number appended that
/// makes its name unused.
fn resume_command(in_the_way: &[&Path]) -> Vec<String> {
    let words = std::env::args_os().skip(1);
    let words = words.map(|word| word.to_string_lossy().into_owned());
    wrap_command("  dta", &words.collect::<Vec<_>>(), &|word| {
        let taken = in_the_way.iter().find(|path| **path == Path::new(word));
        taken.map(|path| unused_directory(path).display().to_string())
    })
}

/// An unused directory name: `path` itself if it is missing or empty.
fn unused_directory(path: &Path) -> PathBuf {
    let is_free =
        |path: &Path| base::files::low_level::entries(path).is_ok_and(|all| all.is_empty());
    if is_free(path) {
        return path.to_owned();
    }

    let numbered = (2..).map(|number: u32| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!("-{number}"));
        PathBuf::from(name)
    });
    let mut free = numbered.filter(|path| is_free(path));
    free.next()
        .expect("there are fewer directories than numbers")
}

/// Quotes a command for a shell, and wraps it into lines.
fn wrap_command(
    program: &str,
    words: &[String],
    instead: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let quoted = Vec::from_iter(words.iter().map(|word| substitute_and_quote(word, instead)));
    terminal_io::wrap_command(program, quoted.iter().map(String::as_str))
}

/// Quotes a word, or the value of `--flag=value`, for a shell, and substitutes the directory that `instead` returns.
fn substitute_and_quote(word: &str, instead: &dyn Fn(&str) -> Option<String>) -> String {
    let quote = |word: &str| shell_quote(Path::new(instead(word).as_deref().unwrap_or(word)));
    match word.split_once('=') {
        Some((flag, value)) if flag.starts_with("--") => {
            format!("{}={}", shell_quote(Path::new(flag)), quote(value))
        }
        _ => quote(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(words: &[&str], instead: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
        let words: Vec<_> = words.iter().map(|word| (*word).to_owned()).collect();
        wrap_command("  dta", &words, instead)
    }

    #[test]
    fn a_shell_takes_the_lines_for_the_words_that_were_typed() {
        let typed = [
            "ceremony",
            "recover",
            "a plan.toml",
            "--backup",
            "it's one.backup",
            "--state-dir=/var/lib/dta/of-a-name-that-takes-its-room",
            "--out",
            "$(touch owned)",
            "--without-pins",
        ];
        let lines = of(&typed, &|_| None);
        assert!(
            lines.len() > 1 && lines.iter().all(|line| line.len() <= 80),
            "{lines:#?}"
        );
        let script = lines.join("\n").replacen("  dta", "printf '%s\\n'", 1);
        let said = std::process::Command::new("sh")
            .args(["-c", &script])
            .output()
            .unwrap();
        let said = String::from_utf8(said.stdout).unwrap();
        assert_eq!(said.lines().collect::<Vec<_>>(), typed);
    }

    #[test]
    fn what_is_in_the_way_is_exchanged_in_either_form_of_a_flag() {
        let instead = |word: &str| (word == "state").then(|| "state-2".to_owned());
        assert_eq!(
            of(&["--state-dir", "state"], &instead),
            ["  dta --state-dir state-2"]
        );
        assert_eq!(
            of(&["--state-dir=state"], &instead),
            ["  dta --state-dir=state-2"]
        );
    }

    #[test]
    fn a_directory_is_free_when_it_is_missing_or_empty() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("out");
        assert_eq!(unused_directory(&out), out);
        std::fs::create_dir_all(&out).unwrap();
        assert_eq!(unused_directory(&out), out);
        std::fs::write(out.join("share"), "").unwrap();
        std::fs::write(directory.path().join("out-2"), "").unwrap();
        assert_eq!(unused_directory(&out), directory.path().join("out-3"));
    }
}
