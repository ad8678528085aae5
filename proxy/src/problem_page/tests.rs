use super::*;

/// `DTA_UPDATE_GOLDEN=1` regenerates the guide.
#[test]
fn the_guide_to_the_problems_says_what_the_pages_say() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/problems.md");
    if std::env::var_os("DTA_UPDATE_GOLDEN").is_some() {
        std::fs::write(path, markdown()).unwrap();
    }
    let guide = std::fs::read_to_string(path).unwrap();
    assert!(
        guide == markdown(),
        "docs/reference/problems.md is not what proxy/src/problem_page.rs makes: \
         run `DTA_UPDATE_GOLDEN=1 cargo test -p proxy the_guide_to_the_problems`"
    );
}

#[test]
fn every_page_says_what_happened_and_what_to_do_in_every_form() {
    let guide = markdown();
    for kind in ProblemType::ALL {
        let about = explanation(kind);
        assert!(
            about.means.ends_with('.') && !about.fixes.is_empty(),
            "{kind}"
        );
        let text = text(kind);
        let html = html(kind);
        assert!(
            text.contains(about.means) && guide.contains(about.means),
            "{kind}"
        );
        assert!(html.contains(&escape(about.means)), "{kind}");
        for fix in about.fixes {
            assert!(fix.ends_with('.'), "{kind}: {fix}");
            assert!(text.contains(fix) && guide.contains(fix), "{kind}");
            assert!(html.contains(&escape(fix)), "{kind}");
        }
        for (name, holds) in about.members {
            assert!(text.contains(&format!("{name}: {holds}")), "{kind}");
            assert!(html.contains(&format!("<code>{name}</code>")), "{kind}");
            assert!(guide.contains(&format!("`{name}`: {holds}.")), "{kind}");
        }
        assert!(!html.contains("script") && !html.contains("src="), "{kind}");
    }
}
