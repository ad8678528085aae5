//! Shows a log's entries offline, across all its shards.

use std::ops::ControlFlow;
use std::path::Path;

use crate::{Entries, Filter, VerifyError};
use audit::Entry;

/// Passes the entries that match the filter to `visit`, in order, until it breaks. Checks framing and order only. Use
/// [`verify`](crate::verify()) to check that the entries are the signed ones.
///
/// # Errors
/// When the journal cannot be read or an entry is damaged.
pub fn show(
    directory: &Path,
    filter: &Filter,
    mut visit: impl FnMut(&Entry<'_>) -> ControlFlow<()>,
) -> Result<(), VerifyError> {
    let mut entries = Entries::open(directory, &[])?;
    while let Some(entry) = entries.next_entry()? {
        if filter.admits(&entry) && visit(&entry).is_break() {
            break;
        }
    }
    Ok(())
}
