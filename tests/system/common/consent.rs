//! What a script sees of a question.

use cli_support::confirmation::Question;

use super::process::CommandOutput;

/// The command has stopped at this question with a usage error, and has named the flag that answers it.
#[track_caller]
pub fn assert_unanswered(output: &CommandOutput, question: Question) {
    let printed = format!("{} {}", output.stdout, output.stderr);
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    let remedy = format!(
        "try: pass {}, or run this command in a terminal, to answer: {}",
        question.flag(),
        question.text()
    );
    assert!(
        output.code == 2 && printed.contains(&remedy),
        "{question:?}: {output:?}"
    );
}
