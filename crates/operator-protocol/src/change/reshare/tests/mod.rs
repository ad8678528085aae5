//! Tests of this module as a whole.

mod commit_model;
