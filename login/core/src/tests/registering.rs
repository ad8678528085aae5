//! Which changes of a file or a command reach the site's applications, and what a writer of the database cannot do to them.

use super::world::{World, says};
use crate::registry::{AppChange, AppCommand, KnownApps};
use crate::settings::App;

const AGREED: AppChange<'_> = AppChange::Agreed {
    takes: true,
    is_alone: false,
};

fn app(id: &str, groups: &[&str]) -> App {
    App {
        id: id.to_owned(),
        public: true,
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        ..App::default()
    }
}

/// `id:group` for each application in force.
fn shown(known: &KnownApps) -> String {
    let line = |app: App| format!("{}:{}", app.id, app.groups.join("+"));
    Vec::from_iter(known.apps().into_iter().map(line)).join(" ")
}

impl World {
    fn start_with(&self, tables: &[App]) -> KnownApps {
        let mut known = self.login().known_apps(tables);
        self.sync(&mut known, AppChange::None);
        known
    }

    fn sync(&self, known: &mut KnownApps, change: AppChange<'_>) -> String {
        self.login().sync_apps(known, change).unwrap();
        shown(known)
    }

    fn reload(&self, known: &mut KnownApps, tables: &[App], is_copy: bool) -> String {
        let is_alone = !is_copy;
        self.sync(known, AppChange::Reload { tables, is_alone })
    }

    fn command(&self, known: &mut KnownApps, old: Option<App>, new: Option<App>) -> String {
        let id = old.iter().chain(&new).next().unwrap().id.clone();
        let command = AppCommand {
            id,
            old,
            new,
            in_file: true,
        };
        self.sync(known, AppChange::Command(&command))
    }
}

#[test]
fn a_reload_brings_only_the_keys_that_have_changed_in_the_file() {
    let (world, tables) = (World::new(), [app("shop", &[]), app("wiki", &[])]);
    let [mut one, mut two] = [(); 2].map(|()| world.start_with(&tables));
    world.reload(&mut one, &[app("shop", &["staff"])], false);
    assert_eq!(world.reload(&mut two, &tables, false), "shop:staff");

    let named = tables.clone().map(|app| App {
        name: Some("Named".to_owned()),
        ..app
    });
    assert_eq!(world.reload(&mut two, &named, false), "shop:staff");
    assert_eq!(two.apps()[0].name.as_deref(), Some("Named"));
    assert_eq!(two.differing(), ["shop", "wiki"]);
    assert_eq!(world.sync(&mut two, AppChange::Apply), "shop: wiki:");
    assert_eq!(world.sync(&mut one, AppChange::None), "shop: wiki:");
}

#[test]
fn two_changes_that_make_a_mistake_together_are_refused() {
    let private = App {
        public: false,
        secret_sha256: Some(crate::random()),
        ..app("shop", &[])
    };
    let world = World::new();
    let [mut one, mut two] = [(); 2].map(|()| world.start_with(std::slice::from_ref(&private)));
    let (mut signing, mut enrolling) = (private.clone(), private);
    (signing.may_sign, enrolling.may_enrol) = (true, true);
    world.reload(&mut one, &[signing], false);
    let change = AppChange::Reload {
        tables: &[enrolling],
        is_alone: true,
    };
    says(world.login().sync_apps(&mut two, change), "could forge");
}

#[test]
fn a_copied_file_and_a_new_disk_undo_no_command() {
    let (world, tables) = (World::on_postgres(), [app("shop", &[]), app("old", &[])]);
    let mut one = world.start_with(&tables);
    world.command(&mut one, None, Some(app("wiki", &[])));
    world.command(&mut one, Some(app("old", &[])), None);
    let now = world.command(&mut one, Some(app("shop", &[])), Some(app("shop", &["a"])));
    assert_eq!(now, "shop:a wiki:");
    let mut fresh = world.start_with(&tables);
    assert_eq!(world.sync(&mut fresh, AGREED), now);
    let mut overwritten = one.clone();
    assert_eq!(world.reload(&mut overwritten, &tables, true), now);
    assert_eq!(overwritten.waiting(), ["old", "shop", "wiki"]);

    // Once every file has the commands, the files can take them back.
    world.sync(&mut one, AGREED);
    assert_eq!(world.reload(&mut one, &tables, true), "shop: old:");
}

#[test]
fn a_table_that_is_edited_on_a_new_disk_brings_back_no_secret_and_no_application() {
    let with_secret = |groups| App {
        public: false,
        secret_sha256: Some(crate::random()),
        ..app("shop", groups)
    };
    let (world, tables) = (World::on_postgres(), [with_secret(&[]), app("old", &[])]);
    let (mut one, changed) = (world.start_with(&tables), with_secret(&["staff"]));
    world.command(&mut one, Some(tables[0].clone()), Some(changed.clone()));
    world.command(&mut one, Some(tables[1].clone()), None);
    let mut edited = tables.map(|app| App {
        name: Some("Named".to_owned()),
        ..app
    });
    let mut fresh = world.start_with(&edited);
    assert_eq!(world.sync(&mut fresh, AGREED), "shop:staff");
    let shop = fresh.apps().remove(0);
    assert_eq!(shop.name.as_deref(), Some("Named"));
    assert_eq!(shop.secret_sha256, changed.secret_sha256);

    edited[0].groups = vec!["buyers".to_owned()];
    assert_eq!(
        world.sync(&mut world.start_with(&edited), AGREED),
        "shop:buyers"
    );
}

#[test]
fn a_start_takes_only_what_has_changed_while_the_verifier_was_stopped() {
    let (world, tables) = (World::new(), [app("shop", &[])]);
    let (mut other, stopped) = (world.start_with(&tables), world.start_with(&tables));
    world.login().remember_apps(&stopped).unwrap();
    world.reload(&mut other, &[], false);
    assert_eq!(world.sync(&mut world.start_with(&tables), AGREED), "");

    let mut edited = world.start_with(&[app("shop", &[]), app("wiki", &[])]);
    assert_eq!(
        (shown(&edited), edited.waiting()),
        (String::new(), vec!["wiki".to_owned()])
    );
    world.sync(&mut edited, AppChange::Disputed);
    let alone = AppChange::Agreed {
        takes: true,
        is_alone: true,
    };
    assert_eq!(world.sync(&mut edited, alone), "");
    assert_eq!(world.sync(&mut edited, AGREED), "wiki:");
    assert!(edited.waiting().is_empty());
}

#[test]
fn a_writer_of_the_database_adds_no_redirect_and_brings_no_older_set_back() {
    let (world, tables) = (World::new(), [app("shop", &[])]);
    let mut known = world.start_with(&tables);
    let row = |column| {
        let sql = format!("SELECT {column} FROM site WHERE name = 'applications'");
        world.sql(&sql, &[]).unwrap().remove(0)
    };
    let (older, mut lagging) = ([row("content"), row("mac")], known.clone());
    let put_back = || {
        let sql = "UPDATE site SET content = ?1, mac = ?2 WHERE name = 'applications'";
        world.sql(sql, &older).unwrap();
    };
    world.command(&mut known, Some(app("shop", &[])), None);
    world.login().remember_apps(&known).unwrap();
    put_back();
    assert_eq!(shown(&world.start_with(&tables)), "");
    world.change("DELETE FROM site WHERE name = 'applications'");
    assert_eq!(world.sync(&mut known, AppChange::None), "");

    // A verifier that had not seen the removal gives its own change the same revision.
    put_back();
    world.command(&mut lagging, None, Some(app("wiki", &[])));
    assert_eq!(world.sync(&mut known, AppChange::None), "");
    assert_eq!(world.sync(&mut lagging, AppChange::None), "");

    let (file, evil) = (
        world.path("login.applications"),
        r#""apps":[{"id":"evil","public":true}]"#,
    );
    let forged = std::fs::read_to_string(&file)
        .unwrap()
        .replace(r#""apps":[]"#, evil);
    std::fs::write(&file, &forged).unwrap();
    assert!(forged.contains(evil) && world.login().known_apps(&[]).apps().is_empty());
    world.change(&format!(
        r#"UPDATE site SET content = replace(content, '"apps":[]', '{evil}')"#
    ));
    says(
        world.login().sync_apps(&mut known, AppChange::None),
        "of the table `site`",
    );
}
