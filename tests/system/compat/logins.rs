//! The fixtures that hold a login.

use sql::harness::TestPostgresCluster;

use super::{fixtures, holds};
use crate::reshares::reshare_faults::is_long_run;

#[test]
fn the_login_of_a_release_opens_and_moves_to_postgres_and_back() {
    let mut fixtures = fixtures("-login");
    for (fixture, checks) in &fixtures {
        holds("open-login.sh", fixture, None, *checks);
    }

    // A move copies a database that is upgraded already, so the gate moves only the newest, which has the most in it.
    if !is_long_run() {
        fixtures.drain(..fixtures.len() - 1);
    }
    for (fixture, checks) in fixtures {
        let [there, and_back] = [(); 2].map(|()| {
            TestPostgresCluster::shared().url(&TestPostgresCluster::shared().create_database())
        });
        let and_back = format!("{and_back} sqlite");
        for moves in [Some(&*there), Some(&*and_back)] {
            holds("open-login.sh", &fixture, moves, checks);
        }
    }
}

#[test]
fn the_group_of_a_release_opens_with_its_login_and_its_machines() {
    for (fixture, checks) in fixtures("-group") {
        holds("open-group.sh", &fixture, None, checks);
    }
}

#[test]
fn the_backup_folders_of_a_release_bring_its_instances_back() {
    for (fixture, checks) in fixtures("-folders") {
        holds("open-folders.sh", &fixture, None, checks);
    }
}
