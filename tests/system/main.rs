//! The whole system: real processes, real sockets, a real PKCS#11 token.
//!
//! One binary, so that it is linked once; each module is one subject. Every test has a D-TA of its own
//! and they run in parallel.
#![allow(clippy::unwrap_used, clippy::print_stdout, unreachable_pub)]

mod common;

mod admin;
mod admin_faults;
mod admin_terminal;
mod audit_files;
mod audit_log;
mod audit_older;
mod audit_reading;
mod audit_report;
mod audit_witness;
mod backup;
mod backup_hsms;
mod bounds;
mod bulk;
mod ceremony_flow;
mod clocks;
mod compat;
mod docs;
mod documents;
mod drill;
mod dry_pass;
mod evil_proxy;
mod examples;
mod forged;
mod hsm_change_faults;
mod hsm_faults;
mod hsm_gone;
mod hsm_screens;
mod http2;
mod independent;
mod key_orders;
mod limits;
mod memory;
mod milagro;
mod moments;
mod negative;
mod never_asks;
mod openapi;
mod pages;
mod paper_names;
mod recover;
mod recover_terminal;
mod rehearsals;
mod rehearsed_changes;
mod remote_proxy;
mod remote_reshare;
mod remote_unlock;
mod requests;
mod reshare;
mod reshare_faults;
mod reshare_room;
mod reshare_screens;
mod reshare_two_hsms;
mod restore_faults;
mod revocations;
mod rotate;
mod rotate_faults;
mod scripts;
mod sdk;
mod secrets;
mod seen_log;
mod several_hsms;
mod share_objects;
mod sharing;
mod state_faults;
mod terminal;
mod three_sets;
mod tickets;
mod tokens;
mod unlock;
mod whole_path;
