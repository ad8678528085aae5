//! Code shared by the commands for operators, holders, customers and auditors, so that none of them imports another.

pub(crate) mod approvals;
pub(crate) mod backup;
pub(crate) mod customers;
pub(crate) mod installed;
pub(crate) mod new_file;
pub(crate) mod plan_file;
pub(crate) mod socket;
pub(crate) mod web;
