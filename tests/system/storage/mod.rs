//! What a D-TA keeps on its disk, and how it comes back from a backup.

pub mod backup;
mod backup_hsms;
pub mod earlier_backups;
pub mod forged_state;
pub mod recover;
mod recover_terminal;
mod restore_faults;
mod rollbacks;
pub mod secret_leaks;
mod startup_reads;
mod state_faults;
