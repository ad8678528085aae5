//! Which changes of a file or a command reach the instance's applications, and what a writer of the database cannot do
//! to them.

use serde_json::json;

use super::fixture::{LoginFixture, assert_error_contains};
use crate::app_registry::{AppChange, AppRegistryCommand, KnownApps};
use crate::ids::UserId;
use crate::random;
use crate::settings::{ClaimRule, RegisteredApp};

const AGREED: AppChange<'_> = AppChange::Agreed {
    takes: true,
    is_alone: false,
};

fn app(id: &str, groups: &[&str]) -> RegisteredApp {
    RegisteredApp {
        id: id.to_owned(),
        public: true,
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        ..RegisteredApp::default()
    }
}

/// `id:group` for each application in force.
fn shown(known: &KnownApps) -> String {
    let line = |app: RegisteredApp| format!("{}:{}", app.id, app.groups.join("+"));
    Vec::from_iter(known.apps().into_iter().map(line)).join(" ")
}

impl LoginFixture {
    fn start_with(&self, tables: &[RegisteredApp]) -> KnownApps {
        let mut known = self.login().known_apps(tables);
        self.sync(&mut known, AppChange::None);
        known
    }

    fn sync(&self, known: &mut KnownApps, change: AppChange<'_>) -> String {
        self.login().sync_apps(known, change).unwrap();
        shown(known)
    }

    fn reload(&self, known: &mut KnownApps, tables: &[RegisteredApp], is_copy: bool) -> String {
        let is_alone = !is_copy;
        self.sync(known, AppChange::Reload { tables, is_alone })
    }

    fn command(
        &self,
        known: &mut KnownApps,
        old: Option<RegisteredApp>,
        new: Option<RegisteredApp>,
    ) -> String {
        let id = old.iter().chain(&new).next().unwrap().id.clone();
        let command = AppRegistryCommand {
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
    let fixture = LoginFixture::new();
    let tables = [app("shop", &[]), app("wiki", &[])];
    let [mut one, mut two] = [(); 2].map(|()| fixture.start_with(&tables));
    fixture.reload(&mut one, &[app("shop", &["staff"])], false);
    assert_eq!(fixture.reload(&mut two, &tables, false), "shop:staff");

    let named = tables.clone().map(|app| RegisteredApp {
        name: Some("Named".to_owned()),
        ..app
    });
    assert_eq!(fixture.reload(&mut two, &named, false), "shop:staff");
    assert_eq!(two.apps()[0].name.as_deref(), Some("Named"));
    assert_eq!(two.differing_ids(), ["shop", "wiki"]);
    let apply = AppChange::ApplyAsSeen {
        tables: &named,
        seen: two.compare(&named).seen,
    };
    assert_eq!(fixture.sync(&mut two, apply), "shop: wiki:");
    assert_eq!(fixture.sync(&mut one, AppChange::None), "shop: wiki:");
}

#[test]
fn two_changes_that_make_a_mistake_together_are_refused() {
    let private = RegisteredApp {
        public: false,
        secret_sha256: Some(crate::random()),
        ..app("shop", &[])
    };
    let fixture = LoginFixture::new();
    let [mut one, mut two] = [(); 2].map(|()| fixture.start_with(std::slice::from_ref(&private)));
    let mut signing = private.clone();
    let mut enrolling = private;
    (signing.may_sign, enrolling.may_enrol) = (true, true);
    fixture.reload(&mut one, &[signing], false);
    let change = AppChange::Reload {
        tables: &[enrolling],
        is_alone: true,
    };
    assert_error_contains(fixture.login().sync_apps(&mut two, change), "could forge");
}

#[test]
fn a_copied_file_and_a_new_disk_undo_no_command() {
    let fixture = LoginFixture::on_postgres();
    let tables = [app("shop", &[]), app("old", &[])];
    let mut one = fixture.start_with(&tables);
    fixture.command(&mut one, None, Some(app("wiki", &[])));
    fixture.command(&mut one, Some(app("old", &[])), None);
    let now = fixture.command(&mut one, Some(app("shop", &[])), Some(app("shop", &["a"])));
    assert_eq!(now, "shop:a wiki:");
    let mut fresh = fixture.start_with(&tables);
    assert_eq!(fixture.sync(&mut fresh, AGREED), now);
    let mut overwritten = one.clone();
    assert_eq!(fixture.reload(&mut overwritten, &tables, true), now);
    assert_eq!(overwritten.pending_ids(), ["old", "shop", "wiki"]);

    // Once every file has the commands, the files can take them back.
    fixture.sync(&mut one, AGREED);
    assert_eq!(fixture.reload(&mut one, &tables, true), "shop: old:");
}

#[test]
fn a_table_that_is_edited_on_a_new_disk_brings_back_no_secret_and_no_application() {
    let with_secret = |groups| RegisteredApp {
        public: false,
        secret_sha256: Some(crate::random()),
        ..app("shop", groups)
    };
    let fixture = LoginFixture::on_postgres();
    let tables = [with_secret(&[]), app("old", &[])];
    let mut one = fixture.start_with(&tables);
    let changed = with_secret(&["staff"]);
    fixture.command(&mut one, Some(tables[0].clone()), Some(changed.clone()));
    fixture.command(&mut one, Some(tables[1].clone()), None);
    let mut edited = tables.map(|app| RegisteredApp {
        name: Some("Named".to_owned()),
        ..app
    });
    let mut fresh = fixture.start_with(&edited);
    assert_eq!(fixture.sync(&mut fresh, AGREED), "shop:staff");
    let shop = fresh.apps().remove(0);
    assert_eq!(shop.name.as_deref(), Some("Named"));
    assert_eq!(shop.secret_sha256, changed.secret_sha256);

    edited[0].groups = vec!["buyers".to_owned()];
    assert_eq!(
        fixture.sync(&mut fixture.start_with(&edited), AGREED),
        "shop:buyers"
    );
}

#[test]
fn a_start_takes_only_what_has_changed_while_the_verifier_was_stopped() {
    let fixture = LoginFixture::new();
    let tables = [app("shop", &[])];
    let mut other = fixture.start_with(&tables);
    let stopped = fixture.start_with(&tables);
    fixture.login().remember_apps(&stopped).unwrap();
    fixture.reload(&mut other, &[], false);
    assert_eq!(fixture.sync(&mut fixture.start_with(&tables), AGREED), "");

    let mut edited = fixture.start_with(&[app("shop", &[]), app("wiki", &[])]);
    assert_eq!(
        (shown(&edited), edited.pending_ids()),
        (String::new(), vec!["wiki".to_owned()])
    );
    fixture.sync(&mut edited, AppChange::Disputed);
    let alone = AppChange::Agreed {
        takes: true,
        is_alone: true,
    };
    assert_eq!(fixture.sync(&mut edited, alone), "");
    assert_eq!(fixture.sync(&mut edited, AGREED), "wiki:");
    assert!(edited.pending_ids().is_empty());
}

#[test]
fn a_writer_of_the_database_adds_no_redirect_and_brings_no_older_set_back() {
    let fixture = LoginFixture::new();
    let tables = [app("shop", &[])];
    let mut known = fixture.start_with(&tables);
    let row = |column| {
        let sql = format!("SELECT {column} FROM site WHERE name = 'applications'");
        fixture.sql(&sql, &[]).unwrap().remove(0)
    };
    let older = [row("content"), row("mac")];
    let mut lagging = known.clone();
    let put_back = || {
        let sql = "UPDATE site SET content = ?1, mac = ?2 WHERE name = 'applications'";
        fixture.sql(sql, &older).unwrap();
    };
    fixture.command(&mut known, Some(app("shop", &[])), None);
    fixture.login().remember_apps(&known).unwrap();
    put_back();
    assert_eq!(shown(&fixture.start_with(&tables)), "");
    fixture.execute_sql("DELETE FROM site WHERE name = 'applications'");
    assert_eq!(fixture.sync(&mut known, AppChange::None), "");

    // A verifier that had not seen the removal gives its own change the same revision.
    put_back();
    fixture.command(&mut lagging, None, Some(app("wiki", &[])));
    assert_eq!(fixture.sync(&mut known, AppChange::None), "");
    assert_eq!(fixture.sync(&mut lagging, AppChange::None), "");

    let file = fixture.path("login.applications");
    let evil = r#""apps":[{"id":"evil","public":true}]"#;
    let forged = std::fs::read_to_string(&file)
        .unwrap()
        .replace(r#""apps":[]"#, evil);
    std::fs::write(&file, &forged).unwrap();
    assert!(forged.contains(evil) && fixture.login().known_apps(&[]).apps().is_empty());
    fixture.execute_sql(&format!(
        r#"UPDATE site SET content = replace(content, '"apps":[]', '{evil}')"#
    ));
    assert_error_contains(
        fixture.login().sync_apps(&mut known, AppChange::None),
        "of the table `site`",
    );
}

fn with_a_secret(id: &str) -> RegisteredApp {
    RegisteredApp {
        public: false,
        secret_sha256: Some(crate::random()),
        ..app(id, &[])
    }
}

fn told(known: &KnownApps, tables: &[RegisteredApp]) -> String {
    let differences = known.compare(tables).differences;
    Vec::from_iter(differences.iter().map(ToString::to_string)).join("\n")
}

impl LoginFixture {
    fn at_the_console(
        &self,
        known: &mut KnownApps,
        old: Option<&RegisteredApp>,
        new: Option<&RegisteredApp>,
    ) {
        let command = AppRegistryCommand {
            id: old.or(new).unwrap().id.clone(),
            old: old.cloned(),
            new: new.cloned(),
            in_file: false,
        };
        self.sync(known, AppChange::Console(&command, UserId(random())));
    }

    /// The kind, the application and the detail of the last events.
    fn last_changes(&self, limit: u32) -> Vec<String> {
        let events = self.login().events(None, limit).unwrap().into_iter();
        let line = |event: crate::LoginEvent| {
            format!(
                "{} {} {}",
                event.what,
                event.client.unwrap(),
                event.detail.unwrap()
            )
        };
        events.map(line).collect()
    }
}

#[test]
fn a_comparison_tells_an_edit_of_the_file_from_undoing_a_change_and_holds_no_secret() {
    let mut tables = vec![
        with_a_secret("shop"),
        app("old", &[]),
        app("own", &[]),
        app("wiki", &[]),
    ];
    let fixture = LoginFixture::new();
    let [mut one, mut two] = [(); 2].map(|()| fixture.start_with(&tables));
    let renewed = with_a_secret("shop");
    fixture.at_the_console(&mut one, Some(&tables[0]), Some(&renewed));
    fixture.at_the_console(&mut one, Some(&tables[1]), None);
    fixture.at_the_console(&mut one, None, Some(&app("added", &["a", "b"])));
    let narrowed = [&tables[..3], &[app("wiki", &["staff"])]].concat();
    fixture.reload(&mut two, &narrowed, false);
    fixture.sync(&mut one, AppChange::None);
    tables[0].name = Some("Shop".to_owned());
    tables[2] = with_a_secret("new");

    assert_eq!(
        told(&one, &tables),
        r#"remove added (undoes a change from elsewhere)
  groups: ["a","b"]
  public: true
add new
  secret: set
add old (undoes a change from elsewhere)
  public: true
remove own
  public: true
change shop
  name: not set -> "Shop"
  secret: replaced (undoes a change from elsewhere)
change wiki
  groups: ["staff"] -> [] (undoes a change from elsewhere)"#
    );
    let comparison = one.compare(&tables);
    let tables = &tables[..];
    let seen = comparison.seen;
    fixture.sync(&mut one, AppChange::ApplyAsSeen { tables, seen });
    assert_eq!(told(&one, tables), "");
    let events = fixture.last_changes(6);
    assert_eq!(
        events[4],
        r#"app-changed shop apply: name: not set -> "Shop"; secret: replaced (undoes a change from elsewhere)"#
    );
    assert!(
        events[0].starts_with("app-removed added apply (undoes a change from elsewhere): groups")
    );
    let all = json!([comparison, events]).to_string();
    for app in [&tables[0], &tables[2], &renewed] {
        assert!(!all.contains(&app.secret_sha256.unwrap().to_string()[..12]));
    }
}

#[test]
fn a_comparison_shows_every_key_that_an_application_can_have() {
    let rules = |name: &str| {
        let [name, group, value] = [name, "staff", "yes"].map(str::to_owned);
        vec![ClaimRule { name, group, value }]
    };
    let text = Some("text".to_owned());
    let list = vec!["entry".to_owned()];
    let all = RegisteredApp {
        api_scopes: vec!["read".to_owned()],
        default_resource: Some("urn:other".to_owned()),
        allowed_scopes: vec![super::scopes::allowed("urn:other", "read", None)],
        service_groups: vec!["robots".to_owned()],
        id: "shop".to_owned(),
        name: text.clone(),
        secret_sha256: Some(crate::random()),
        public: false,
        redirect: list.clone(),
        logout_redirect: list.clone(),
        backchannel_logout: text.clone(),
        plain_backchannel: true,
        groups: list.clone(),
        refresh_tokens: true,
        scopes: Some(Vec::new()),
        visible_groups: Some(Vec::new()),
        claims: rules("role"),
        list_claims: rules("roles"),
        resource: text.clone(),
        introspect: true,
        may_call: list,
        client_credentials: true,
        algorithm: crate::id_tokens::JwtAlgorithm::Es256,
        may_enrol: true,
        radius: true,
        password_form: text,
        stock: true,
        phone: true,
        device_grant: true,
        may_sign: true,
    };
    let told = told(&LoginFixture::new().start_with(&[app("shop", &[])]), &[all]);
    for key in base::config::field_names::<RegisteredApp>()
        .iter()
        .filter(|key| **key != "id")
    {
        let line = format!("\n  {}: ", key.trim_end_matches("_sha256"));
        assert!(told.contains(&line), "{told} lacks {key}");
    }
    assert!(told.contains("secret: not set -> set") && told.contains("may_enrol: false -> true"));
}

#[test]
fn nothing_is_applied_if_an_application_or_the_file_has_changed_since_the_comparison() {
    let fixture = LoginFixture::new();
    let first = [with_a_secret("shop")];
    let [mut one, mut two] = [(); 2].map(|()| fixture.start_with(&first));
    let apply = |known: &mut KnownApps, tables: &[RegisteredApp], seen| {
        fixture
            .login()
            .sync_apps(known, AppChange::ApplyAsSeen { tables, seen })
    };
    // A second replacement changes no line of what the operator has seen.
    let [second, third] = [(); 2].map(|()| with_a_secret("shop"));
    fixture.at_the_console(&mut one, Some(&first[0]), Some(&second));
    let seen = one.compare(&first).seen;
    assert_error_contains(
        apply(&mut one, &[], seen),
        "have changed since they were compared",
    );
    fixture.at_the_console(&mut two, Some(&second), Some(&third));
    assert_error_contains(apply(&mut one, &first, seen), "nothing was applied");
    fixture.sync(&mut one, AppChange::None);
    assert_eq!(one.apps()[0].secret_sha256, third.secret_sha256);

    // Two machines may apply the same tables at once.
    let seen = one.compare(&first).seen;
    let before = fixture.count_events("app-changed");
    let made = [&mut one, &mut two].map(|known| apply(known, &first, seen).unwrap().len());
    assert_eq!(
        (made, fixture.count_events("app-changed")),
        ([1, 0], before + 1)
    );
}

#[test]
fn neither_a_reload_nor_a_start_brings_back_a_secret_that_a_command_has_replaced() {
    let fixture = LoginFixture::new();
    let leaked = [with_a_secret("shop")];
    let mut known = fixture.start_with(&leaked);
    let renewed = with_a_secret("shop");
    fixture.command(&mut known, Some(leaked[0].clone()), Some(renewed.clone()));
    // Every file has had the new secret, and then an old file comes back.
    fixture.sync(&mut known, AGREED);
    fixture.login().remember_apps(&known).unwrap();
    let mut restarted = fixture.start_with(&leaked);
    fixture.sync(&mut restarted, AGREED);
    fixture.reload(&mut known, &leaked, false);
    for known in [&known, &restarted] {
        assert_eq!(known.apps()[0].secret_sha256, renewed.secret_sha256);
        assert_eq!(known.pending_ids(), ["shop"]);
        assert!(
            told(known, &leaked).ends_with("secret: replaced (undoes a change from elsewhere)")
        );
    }

    // A file can still replace a secret, and take its own replacement back.
    let [own, next] = [(); 2].map(|()| [with_a_secret("shop")]);
    for tables in [&own, &next, &own] {
        fixture.reload(&mut known, tables, false);
        assert_eq!(known.apps()[0].secret_sha256, tables[0].secret_sha256);
    }
}

#[test]
fn an_application_that_was_removed_and_added_again_does_not_get_its_first_secret_back() {
    let fixture = LoginFixture::new();
    let leaked = [with_a_secret("shop")];
    let mut known = fixture.start_with(&leaked);
    let renewed = with_a_secret("shop");
    fixture.command(&mut known, Some(leaked[0].clone()), None);
    fixture.sync(&mut known, AGREED);
    fixture.command(&mut known, None, Some(renewed.clone()));
    fixture.sync(&mut known, AGREED);
    fixture.reload(&mut known, &leaked, false);
    assert_eq!(known.apps()[0].secret_sha256, renewed.secret_sha256);
    assert_eq!(known.pending_ids(), ["shop"]);

    // A file can still undo a mere removal.
    fixture.command(&mut known, Some(renewed.clone()), None);
    fixture.reload(&mut known, &[], false);
    fixture.reload(&mut known, std::slice::from_ref(&renewed), false);
    assert_eq!(known.apps()[0].secret_sha256, renewed.secret_sha256);
}

#[test]
fn an_older_file_is_marked_where_it_undoes_a_command_that_this_machines_file_had() {
    let fixture = LoginFixture::new();
    let older = [app("shop", &[])];
    let mut known = fixture.start_with(&older);
    fixture.command(
        &mut known,
        Some(app("shop", &[])),
        Some(app("shop", &["staff"])),
    );
    fixture.command(&mut known, None, Some(app("wiki", &[])));
    let differences = known.compare(&older).differences;
    let marks = differences.iter().map(|one| (&*one.id, one.undoes));
    assert_eq!(Vec::from_iter(marks), [("shop", true), ("wiki", true)]);
    // The only verifier still takes the file for an edit.
    fixture.reload(&mut known, &older, false);
    assert!(known.differing_ids().is_empty());
}

#[test]
fn each_way_of_an_operator_leaves_one_event_with_the_old_and_the_new_values() {
    let fixture = LoginFixture::new();
    let open = app("shop", &[]);
    let [mut one, mut two] = [(); 2].map(|()| fixture.start_with(std::slice::from_ref(&open)));
    let listening = RegisteredApp {
        backchannel_logout: Some("https://shop.example/out?key=opens-it".to_owned()),
        ..app("shop", &["staff"])
    };
    let command = AppRegistryCommand {
        id: open.id.clone(),
        old: Some(open),
        new: Some(listening),
        in_file: true,
    };
    fixture.sync(&mut one, AppChange::Command(&command));
    fixture.reload(&mut two, &[app("shop", &["all"])], false);
    fixture.login().remember_apps(&two).unwrap();
    fixture.sync(
        &mut fixture.start_with(&[app("shop", &["all"]), app("wiki", &[])]),
        AGREED,
    );
    fixture.sync(&mut one, AppChange::None);
    assert_eq!(
        fixture.last_changes(9),
        [
            "app-added shop start: public: true",
            r#"app-changed shop command: backchannel_logout: not set -> "https://shop.example/out?..."; groups: [] -> ["staff"]"#,
            r#"app-changed shop reload: groups: ["staff"] -> ["all"] (undoes a change from elsewhere)"#,
            "app-added wiki start: public: true",
        ]
    );
    let login = fixture.login();
    let sentence = login.events(None, 1).unwrap()[0].sentence();
    assert_eq!(sentence, Some("An operator added the application {app}"));
    assert!(login.failed_calls(&one.apps()[0], 9).unwrap().is_empty());
}
