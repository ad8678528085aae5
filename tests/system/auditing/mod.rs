//! The audit log, as auditors and witnesses read it.

mod audit_log;
mod audit_reading;
pub mod audit_report;
mod audit_witness;
mod bad_input_files;
mod older_checkpoint;
mod rollback_detection;
