//! The proxy's public documents: the pages for problem types, and the OpenAPI document.

use std::io::{Read, Write};

use wire::ProblemType;

use crate::common::Dta;
use crate::common::http::{HttpResponse, HttpsConnection};

fn ask(dta: &Dta, method: &str, path: &str, fields: &str) -> HttpResponse {
    let host = dta.public_authority();
    let head = format!("{method} {path} HTTP/1.1\r\nhost: {host}\r\n{fields}\r\n");
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
    connection.exchange(&head, &[]).unwrap()
}

#[test]
fn the_type_of_every_problem_leads_to_a_page_that_says_what_to_do_though_sealed() {
    let mut dta = Dta::initialise("solo", 1, 1);
    dta.start();
    for kind in ProblemType::ALL {
        let page = ask(&dta, "GET", &kind.uri(), "");
        assert_eq!(page.status, 200, "{kind}");
        let media_type = page.header("content-type").unwrap();
        assert_eq!(media_type, "text/plain; charset=utf-8");
        let text = String::from_utf8(page.body).unwrap();
        assert!(text.starts_with(&format!("{kind}: ")), "{text}");
        assert!(
            text.contains(&format!("HTTP status {}", kind.status())),
            "{text}"
        );
        let (_, fixes) = text.split_once("What to do\n").unwrap();
        let first_fix = fixes.lines().next().unwrap();
        assert!(
            first_fix.starts_with("- ")
                && include_str!("../../../docs/reference/problems.md").contains(first_fix),
            "{text}"
        );

        let page = ask(&dta, "GET", &kind.uri(), "accept: text/html, */*;q=0.1\r\n");
        let media_type = page.header("content-type").unwrap();
        assert_eq!(media_type, "text/html; charset=utf-8");
        let html = String::from_utf8(page.body).unwrap();
        assert!(html.contains("<h2>What to do</h2>\n<ul>\n<li>"), "{html}");
    }

    let unknown = ask(&dta, "GET", "/problems/unheard-of", "");
    assert_eq!(
        (unknown.status, unknown.problem().as_str()),
        (404, "not-found")
    );
    let posted = ask(&dta, "POST", "/problems/sealed", "content-length: 0\r\n");
    assert_eq!(
        (posted.status, posted.problem().as_str()),
        (405, "method-not-allowed")
    );
    assert_eq!(posted.header("allow"), Some("GET, HEAD"));

    // A document that the caller has cached is not sent again.
    let page = ask(&dta, "GET", "/problems/sealed", "");
    let tag = page.header("etag").unwrap();
    assert!(page.header("cache-control").unwrap().contains("max-age"));
    let head = format!(
        "GET /problems/sealed HTTP/1.1\r\nhost: {}\r\nif-none-match: {tag}\r\nconnection: close\r\n\r\n",
        dta.public_authority()
    );
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).unwrap();
    connection.stream().write_all(head.as_bytes()).unwrap();
    let mut all = Vec::new();
    let _ = connection.stream().read_to_end(&mut all);
    let all = String::from_utf8(all).unwrap();
    assert!(all.starts_with("HTTP/1.1 304 "), "{all}");
    assert!(all.contains(tag) && all.ends_with("\r\n\r\n"), "{all}");
}

#[test]
fn the_openapi_document_of_the_repository_is_served_though_sealed() {
    let mut dta = Dta::initialise("openapi", 1, 1);
    dta.start();
    let served = ask(&dta, "GET", "/v1/openapi.json", "");
    assert_eq!(served.status, 200);
    assert_eq!(served.header("content-type"), Some("application/json"));
    assert!(served.header("etag").is_some());
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.json");
    assert_eq!(served.body, std::fs::read(path).unwrap());
}
