//! Compares the output that a page shows with what its commands have printed.
//!
//! A `text` block directly after an `sh` block is sample output. It may leave lines out, and has `...` for what varies.

use crate::common::process::CommandOutput;

/// Asserts that the script has succeeded, and has printed every sample line of `pages`. Returns its standard output.
#[track_caller]
pub(super) fn assert_samples(output: CommandOutput, pages: &str) -> String {
    let printed = format!("{}\n{}", output.stdout, output.stderr);
    let stdout = output.ok();
    let stale = stale_lines(pages, &printed);
    assert!(
        stale.is_empty(),
        "{printed}\nthe manual shows these lines, but nothing has printed them: {stale:#?}"
    );
    stdout
}

fn stale_lines<'a>(pages: &'a str, printed: &str) -> Vec<&'a str> {
    // The program wraps and aligns its text, so only the words count.
    let printed = format!(" {} ", words(printed));
    let mut lines = sample_lines(pages);
    lines.retain(|line| {
        let line = format!(" {} ", words(line));
        !line.split("...").all(|part| printed.contains(part))
    });
    lines
}

fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn sample_lines(pages: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut open = None;
    let mut follows_commands = false;
    for line in pages.lines().map(str::trim).filter(|it| !it.is_empty()) {
        match (open, line.strip_prefix("```")) {
            (None, Some(language)) => open = Some(language),
            (None, None) => follows_commands = false,
            (Some(language), Some(_)) => {
                follows_commands = language == "sh";
                open = None;
            }
            (Some("text"), None) if follows_commands => found.push(line),
            (Some(_), None) => {}
        }
    }
    found
}

#[test]
fn a_line_that_the_program_no_longer_prints_is_found() {
    let page = "```sh\ndta request key\n```\n\n```text\nkey   k...\n...\npermit days  2\n```\n\nA file:\n\n```text\nno output\n```\n";
    assert_eq!(stale_lines(page, "key k1\npermit\n  days 2\n"), [""; 0]);
    assert_eq!(
        stale_lines(page, "key k1\npermit days 28\n"),
        ["permit days  2"]
    );
}
