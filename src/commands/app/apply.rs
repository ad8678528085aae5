//! `dta app apply`: shows how this machine's tables differ from the applications in force, and puts the tables in force.
//!
//! The command holds no lock while it waits for an answer. The verifier refuses if anything has changed meanwhile.

use base::Result;
use cli_support::confirmation::Question;
use cli_support::output;
use login::app_registry::AppComparison;
use serde_json::json;

use super::change::{apply_tables, compare_tables, confirm_differences};
use crate::commands::login::verifier_client::VerifierArgs;

pub(super) fn run(verifier_args: &VerifierArgs, dry_run: bool, yes: bool) -> Result {
    let AppComparison { differences, seen } = compare_tables(verifier_args)?;
    if !dry_run {
        confirm_differences(&differences, Question::ApplyTables, yes)?;
        apply_tables(verifier_args, seen)?;
        verifier_args.settings_warnings(None).warn();
    }

    let ids = Vec::from_iter(differences.iter().map(|one| &*one.id));
    let result = json!({ "changed": ids, "differences": differences, "dry_run": dry_run });
    output::print(&result, |_| match (&ids[..], dry_run) {
        ([], _) => println!("these tables are already in effect"),
        (_, false) => println!("changed {}", ids.join(", ")),
        (_, true) => {
            differences.iter().for_each(|one| println!("{one}"));
            println!("would change {}", ids.join(", "));
        }
    })
}
