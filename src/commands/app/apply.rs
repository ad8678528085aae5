//! `dta app apply`: shows how this machine's tables differ from the applications in force, and puts the tables in force.
//!
//! The command holds no lock while it waits for an answer. The verifier refuses if anything has changed meanwhile.

use base::Result;
use cli_support::output;
use login::registry::Comparison;
use serde_json::json;

use super::change::{agree_to, apply_tables, compare_tables};
use crate::commands::login::verifier_client::Common;

pub(super) fn run(common: &Common, dry_run: bool) -> Result {
    let Comparison { differences, seen } = compare_tables(common)?;
    if !dry_run {
        agree_to(&differences, "Apply these tables?")?;
        apply_tables(common, seen)?;
        common.doubts_about_settings(None).warn();
    }

    let ids = Vec::from_iter(differences.iter().map(|one| &*one.id));
    let result = json!({ "changed": ids, "differences": differences, "dry_run": dry_run });
    output::print(&result, |_| match (&ids[..], dry_run) {
        ([], _) => println!("these tables were in force already"),
        (_, false) => println!("changed {}", ids.join(", ")),
        (_, true) => {
            differences.iter().for_each(|one| println!("{one}"));
            println!("would change {}", ids.join(", "));
        }
    })
}
