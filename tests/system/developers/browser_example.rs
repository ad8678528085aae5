//! The site in `docs/examples/browser`: a customer's pages that redeem tickets at several D-TAs, with the site's own server.
//!
//! Node.js runs the page's scripts, and a real Chromium opens the page and makes cross-origin requests.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::api::tickets::LiveTicketFixture;
use crate::common::copy_directory;
use crate::common::process::{CommandOutput, ServerProcess, free_port};

const SITE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/browser");
const USER: &str = "alice@example.com";

/// The site's server, with the files in a directory of its own.
struct ExampleWebsite {
    server: ServerProcess,
    port: u16,
    files: PathBuf,
}

impl ExampleWebsite {
    /// The site of a customer with these pins.
    #[track_caller]
    fn start(fixture: &LiveTicketFixture, pins: &str) -> Self {
        let port = free_port();
        let files = fixture.customer.path(&format!("site-{port}"));
        copy_directory(Path::new(SITE), &files);
        let mut command = Command::new("node");
        command.arg(files.join("server.mjs")).args([
            &fixture.customer.arg(pins),
            USER,
            &port.to_string(),
        ]);
        let mut server = ServerProcess::start(command, &files.join("server.log"));
        server.wait_until("listening", || {
            std::net::TcpStream::connect(("localhost", port)).is_ok()
        });
        Self {
            server,
            port,
            files,
        }
    }

    fn origin(&self) -> String {
        format!("http://localhost:{}", self.port)
    }

    /// Runs the site's scripts in Node.js.
    fn enrol(&self, fixture: &LiveTicketFixture) -> CommandOutput {
        let script = "const { enrol } = await import(process.argv[1]); \
                      console.log(JSON.stringify(await enrol(process.argv[2])));";
        let output = Command::new("node")
            .args(["--input-type=module", "--eval", script])
            .arg(self.files.join("enrol.mjs"))
            .arg(self.origin())
            .env("NODE_EXTRA_CA_CERTS", fixture.customer.path("all-ca.pem"))
            .stdin(Stdio::null())
            .output();
        output.unwrap().into()
    }

    /// The identity of the last enrolled device, as the site recorded it.
    fn last_identity(&self) -> String {
        let log = self.server.log();
        let noted = log.lines().rfind(|line| line.starts_with('{')).unwrap();
        let noted: Value = serde_json::from_str(noted).unwrap();
        assert_eq!(noted["user"], USER);
        noted["identity"].as_str().unwrap().to_owned()
    }
}

/// Two D-TAs and a customer whose key may sign tickets.
fn room() -> LiveTicketFixture {
    let fixture = LiveTicketFixture::new(&["north", "south"]);
    let roots: String = fixture.dtas.iter().map(|dta| &*dta.ca_pem).collect();
    std::fs::write(fixture.customer.path("all-ca.pem"), roots).unwrap();
    fixture
}

/// The shares that the customer's server would get for this identity, one from each D-TA.
fn shares_of(fixture: &LiveTicketFixture, identity: &str) -> Vec<String> {
    let ask = |dta| {
        let what = format!("client-share --raw --identity {identity:?} --dta {dta:?}");
        fixture.customer.request(&what).ok().trim().to_owned()
    };
    ["north", "south"].map(ask).into()
}

#[test]
fn the_scripts_of_the_example_page_get_the_shares_that_the_customer_would_get() {
    let fixture = room();
    let website = ExampleWebsite::start(&fixture, "customer.toml");
    let enrolled: Value = serde_json::from_str(&website.enrol(&fixture).ok()).unwrap();
    let identity = website.last_identity();
    assert_eq!(enrolled["identity"], identity);
    let shares = enrolled["shares"].as_array().unwrap();
    let shares: Vec<_> = shares.iter().map(|share| &share["share"]).collect();
    assert_eq!(
        shares,
        shares_of(&fixture, &identity).iter().collect::<Vec<_>>()
    );
    assert!(!website.server.log().contains(shares[0].as_str().unwrap()));

    // A D-TA that does not match the pinned values is rejected.
    let pins = std::fs::read_to_string(fixture.customer.path("customer.toml")).unwrap();
    let table: toml::Table = toml::from_str(&pins).unwrap();
    let pinned = |dta: usize, name: &str| table["dta"][dta][name].as_str().unwrap().to_owned();
    let commitment = |dta: usize| {
        let keys = &table["dta"][dta]["keys"]["k1"];
        keys["commitment"].as_str().unwrap().to_owned()
    };
    for (from, to, complaint) in [
        (
            commitment(1),
            commitment(0),
            "D-TA south: the share is not from the pinned master key",
        ),
        (
            pinned(1, "node_key"),
            pinned(0, "node_key"),
            "D-TA south: a signature is invalid",
        ),
    ] {
        std::fs::write(
            fixture.customer.path("wrong.toml"),
            pins.replace(&from, &to),
        )
        .unwrap();
        let printed = ExampleWebsite::start(&fixture, "wrong.toml")
            .enrol(&fixture)
            .failed(1);
        assert!(printed.contains(complaint), "{printed}");
    }
}

/// Opens the site's page in headless Chromium, presses its button, and returns the resulting page title.
fn press_the_button(fixture: &LiveTicketFixture, website: &ExampleWebsite) -> String {
    // The page itself, followed by test code that presses the button and exposes the outcome.
    let page = website.files.join("page.mjs");
    let script = std::fs::read_to_string(&page).unwrap();
    let script = script
        + "document.addEventListener('enrolled', (event) => {
             document.title = `Shares: ${event.detail.shares.map((share) => share.share).join(' ')}`;
           });
           new MutationObserver(() => {
             if (said.textContent.startsWith('It did not')) document.title = said.textContent;
           }).observe(said, { childList: true });
           button.click();";
    std::fs::write(&page, script).unwrap();
    let key_hash = |dta: &crate::common::Dta| {
        let script = "openssl x509 -in \"$0\" -pubkey -noout | openssl pkey -pubin -outform der |
                      openssl dgst -sha256 -binary | openssl base64 -A";
        let output = Command::new("bash")
            .args(["-c", script, &dta.arg("tls.pem")])
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let known: Vec<_> = fixture.dtas.iter().map(key_hash).collect();
    let port = free_port();
    let profile = website.files.join("profile");
    let mut command = Command::new(crate::common::process::chromium());
    command
        .args(["--headless=new", "--disable-gpu", "--no-first-run"])
        .args([
            "--disable-background-networking",
            "--disable-component-update",
        ])
        .arg(format!(
            "--ignore-certificate-errors-spki-list={}",
            known.join(",")
        ))
        .arg(format!("--remote-debugging-port={port}"))
        .arg(format!("--user-data-dir={}", profile.display()))
        .env("HOME", &website.files);
    if rustix::process::geteuid().is_root() {
        // Chromium does not start as root with its sandbox on.
        command.arg("--no-sandbox");
    }
    command.arg(website.origin()).process_group(0);
    let browser = ServerProcess::start(command, &website.files.join("browser.log"));
    let begun = Instant::now();
    let title = loop {
        let pages = Command::new("curl")
            .args(["--silent", &format!("http://127.0.0.1:{port}/json")])
            .output()
            .unwrap();
        let pages: Value = serde_json::from_slice(&pages.stdout).unwrap_or_default();
        let titles = pages.as_array().into_iter().flatten();
        let mut titles = titles.filter_map(|page| page["title"].as_str());
        let is_outcome =
            |title: &&str| title.starts_with("Shares") || title.starts_with("It did not");
        let title = titles.find(is_outcome);
        if title.is_some() || begun.elapsed() > Duration::from_secs(120) {
            break title.map(str::to_owned);
        }
        std::thread::sleep(Duration::from_millis(100));
    };

    // Debian's command is a script, and the browser would outlive it.
    let group = Pid::from_raw(browser.id().cast_signed()).unwrap();
    kill_process_group(group, Signal::KILL).unwrap();
    title.unwrap_or_else(|| panic!("the page shows no outcome: {}", browser.log()))
}

#[test]
fn a_browser_redeems_tickets_across_origins_if_the_page_is_of_a_registered_one() {
    let fixture = room();
    let website = ExampleWebsite::start(&fixture, "customer.toml");
    let stranger = ExampleWebsite::start(&fixture, "customer.toml");
    let policy = fixture.customer.path("policy.toml");
    std::fs::write(&policy, format!("origins = [{:?}]\n", website.origin())).unwrap();
    for dta in &fixture.dtas {
        let set = format!("customer policy set acme --file {policy:?}");
        dta.operator(&set).ok();
    }
    let title = press_the_button(&fixture, &website);
    let shares = shares_of(&fixture, &website.last_identity());
    assert_eq!(title, format!("Shares: {}", shares.join(" ")));

    let title = press_the_button(&fixture, &stranger);
    assert!(title.contains("gave this page no answer"), "{title}");
}

#[test]
fn the_guide_shows_the_javascript_that_is_run() {
    let read = |file: &str| {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
        std::fs::read_to_string(path.join(file)).unwrap()
    };
    let guide = read("reference/building/clients.md");
    let example = read("examples/browser/dta.mjs");
    let mut blocks = guide.split("```js\n");
    let mut before = blocks.next().unwrap();
    let mut shown = 0;
    for block in blocks {
        // In a list the whole block is indented like its fence.
        let indent = before.rsplit('\n').next().unwrap();
        let code = block.split("```").next().unwrap();
        let lines = code
            .lines()
            .map(|line| line.strip_prefix(indent).unwrap_or(line));
        let code = lines.collect::<Vec<_>>().join("\n");
        let is_run = example.contains(code.trim_end());
        assert!(is_run, "in no example:\n{code}");
        (before, shown) = (block, shown + 1);
    }
    assert!(shown > 0);
}
