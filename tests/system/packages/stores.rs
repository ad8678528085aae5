//! The packages' stores: by themselves, in `stores/`, and behind whole sites under `dta dev`, in `sites/`.

use sql::harness::TestPostgresCluster;

use super::sh;
use crate::common::shell_commands::assert_contains;

const INSTALL_PYTHON: &str = "$PIP $ROOT/clients/python; export PYTHONPATH=$PWD/lib";

/// Runs `script` outside the checkout, with the JavaScript package, the files of `folder`, and a database of its own.
fn run(folder: &str, schema: &str, script: &str) -> String {
    let cluster = TestPostgresCluster::start_new("fsync = off");
    let database = cluster.create_database();
    cluster.sql(&database, schema);
    let url = cluster.url(&database);

    let here = tempfile::tempdir().unwrap();
    let script = format!(
        "echo {{}} >package.json
        $NPM --install-links $ROOT/clients/javascript
        ln -s $ROOT/login/page/node_modules/{{express,pg}} node_modules
        cp $ROOT/tests/system/packages/{folder}/*.* .
        export DATABASE_URL='{url}'
        {script}"
    );
    sh(here.path(), &script).ok()
}

fn assert_deployment_survives(script: &str) {
    let printed = run("sites", "SET ROLE dta; CREATE TABLE sessions ()", script);
    assert_contains(printed, "the site has survived");
}

#[test]
fn the_stores_keep_the_rules_and_the_check_finds_those_that_do_not() {
    let script = format!(
        "{INSTALL_PYTHON}
        $ROOT/target/clients/bin/python stores.py
        node stores.mjs"
    );
    let printed = run("stores", include_str!("stores/schema.sql"), &script);
    assert_contains(printed, " fail 0");
}

#[test]
fn an_express_site_survives_guesses_a_rotation_and_a_locked_midnight() {
    assert_deployment_survives("dta dev -- node story.mjs 1 node express-site.mjs");
}

#[test]
#[ignore = "make test-long PART=django runs it"]
fn a_django_site_survives_guesses_a_rotation_and_a_locked_midnight() {
    let gunicorn = "$ROOT/target/clients/bin/python -m gunicorn --config gunicorn_config.py";
    for option in ["", "--preload"] {
        assert_deployment_survives(&format!(
            "{INSTALL_PYTHON}; dta dev -- node story.mjs 2 {gunicorn} {option}"
        ));
    }
}
