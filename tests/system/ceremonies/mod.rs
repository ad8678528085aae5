//! Initial key ceremonies, unlocks, drills, rehearsals and the admin set.

pub mod admin;
mod admin_faults;
pub mod admin_terminal;
mod answer;
pub mod dismissed_holders;
mod document_names;
mod drill;
mod dry_pass;
pub mod init_ceremony;
mod non_interactive;
mod rehearsals;
mod rehearsed_changes;
pub mod remote_unlock;
mod scripts;
pub mod share_media;
pub mod three_sets;
mod unlock;
mod unlock_crash_points;
