//! Lays out `--help`: the commands by who uses them, and 80 columns from which examples still paste into a shell.
//!
//! Write each example on one line, after `Example: ` or indented under a heading. This module adds the line breaks.

use cli_support::terminal_io;

/// What `dta --help` lists: a heading for each kind of reader, and one line for each command.
pub(crate) const COMMAND_GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "If you are new here",
        &[(
            "demo",
            "Try out three D-TAs and a login service on this machine",
        )],
    ),
    (
        "If you run an instance (a D-TA or a login service)",
        &[
            ("status", "Show the state and health of an instance"),
            ("doctor", "Check this host's instances, and suggest fixes"),
            (
                "backup",
                "Back up an instance now, and start the off-site backup",
            ),
            (
                "restore",
                "Restore or move an instance, or recover it onto a new HSM",
            ),
            ("certificate", "Install a new TLS certificate"),
            (
                "setup",
                "Write the configuration only, for example for another node",
            ),
            (
                "remove",
                "Stop an instance for good, and move its files aside",
            ),
            ("ping", "Check that one process is alive, for a supervisor"),
        ],
    ),
    (
        "If you run a D-TA",
        &[
            ("init", "Initialise a new D-TA with a key ceremony"),
            (
                "customer",
                "Accept, list and suspend customers, and change their keys",
            ),
            ("lock", "Seal a D-TA immediately (alias: seal)"),
            ("session", "Run `dta unlock --remote-holders` step by step"),
            (
                "reshare",
                "Replace holders, or renew their shares (alias: rekey)",
            ),
            (
                "ceremony",
                "Run a drill, reset the HSM PIN, or run a ceremony step by step",
            ),
            ("hsm", "Check, list, add and remove HSMs"),
            (
                "clock",
                "Confirm that the clock is right after it has jumped",
            ),
        ],
    ),
    (
        "If you hold a share",
        &[
            (
                "holder",
                "Create your key, change its passphrase, check or copy a share",
            ),
            (
                "unlock",
                "Enter your share at the D-TA's machine (alias: unseal)",
            ),
            ("answer", "Answer a request that an operator has sent you"),
        ],
    ),
    (
        "If you run a login service",
        &[
            (
                "login",
                "Set it up, change its D-TAs, handle an alarm or a compromise",
            ),
            (
                "user",
                "Add, invite, import and disable users; revoke their devices",
            ),
            ("app", "Connect applications with OpenID Connect"),
        ],
    ),
    (
        "If you build on D-TAs, as their customer",
        &[
            ("dev", "Run a throw-away D-TA, to develop and test against"),
            (
                "request",
                "Get shares and permits, revoke devices, and check audit logs",
            ),
            (
                "device",
                "Sign in manually, with a test device and a test server",
            ),
            (
                "machine",
                "Issue credentials (passes) to machines, for tunnels",
            ),
        ],
    ),
    (
        "If you audit a D-TA",
        &[(
            "audit",
            "Verify, read and follow its log, and write a report",
        )],
    ),
    (
        "Servers, which systemd starts (`dta hsm` without a subcommand is one too)",
        &[
            ("authority", "A D-TA's private process"),
            ("proxy", "A D-TA's public process"),
            ("verifier", "A login service's private process"),
            ("portal", "A login service's public process"),
            (
                "console",
                "The web console for administrators and the help desk",
            ),
            ("tunnel", "One end of a TLS tunnel between machines"),
        ],
    ),
];

/// The commands that refuse `--json`: servers, dialogues, and those that print a plan or a script.
const WITHOUT_JSON: [&str; 16] = [
    "dta demo",
    "dta dev",
    "dta manual",
    "dta hsm",
    "dta hsm plan",
    "dta authority",
    "dta proxy",
    "dta verifier",
    "dta portal",
    "dta console",
    "dta tunnel",
    "dta ceremony plan",
    "dta ceremony script",
    "dta device enroll",
    "dta device server",
    "dta device login",
];

/// Whether the command with this full name takes `--json`.
pub(crate) fn has_json(name: &str) -> bool {
    !WITHOUT_JSON.contains(&name)
}

/// The program's commands, each with those of the global flags that it takes.
pub(crate) fn build(mut program: clap::Command) -> clap::Command {
    program.build();
    program.mut_subcommands(hide_refused_json)
}

fn hide_refused_json(command: clap::Command) -> clap::Command {
    let is_refused = !has_json(command.get_bin_name().unwrap_or_default());
    command
        .mut_args(|flag| {
            if flag.get_id() == "json" {
                flag.hide(is_refused)
            } else {
                flag
            }
        })
        .mut_subcommands(hide_refused_json)
}

/// Lays out the help of the program and all its commands.
pub(crate) fn with_formatted_help(program: clap::Command) -> clap::Command {
    let bold = *program.get_styles().get_header();
    let mut page = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, commands) in COMMAND_GROUPS {
        page += &format!("\n{bold}{heading}:{bold:#}\n");
        for (name, task) in *commands {
            page += &format!("  {name:<13}{task}\n");
        }
    }
    page += &format!("\n{bold}Options:{bold:#}\n{{options}}{{after-help}}");

    format_subcommands(build(program.help_template(page)))
}

fn format_subcommands(command: clap::Command) -> clap::Command {
    command.mut_subcommands(|mut command| {
        if let Some(usage) = wrap_usage(&mut command) {
            command = command.override_usage(usage);
        }
        if let Some(text) = command.get_after_help().map(ToString::to_string) {
            command = command.after_help(wrap_examples(&text));
        }
        if let Some(text) = command.get_long_about().map(ToString::to_string) {
            command = command.long_about(wrap_examples(&text));
        }
        format_subcommands(command)
    })
}

/// `clap` wraps every help line except the usage line.
fn wrap_usage(command: &mut clap::Command) -> Option<String> {
    let usage = command.render_usage().to_string();
    // A command has laid out its own usage.
    if usage.trim_end().contains('\n') {
        return None;
    }

    let label = "Usage: ";
    let lines = terminal_io::wrap_lines(label, usage.trim_start_matches(label));
    let broken = || lines.join("\n").trim_start_matches(label).to_owned();
    (lines.len() > 1).then(broken)
}

/// Puts each example on its own lines, which a shell reads as one command.
fn wrap_examples(text: &str) -> String {
    let line = |line: &str| match line.split_once("dta ") {
        Some((before, _)) if !before.is_empty() && before.trim().is_empty() => wrap_command(line),
        Some(("Example: ", arguments)) => {
            format!("Example:\n{}", wrap_command(&format!("dta {arguments}")))
        }
        _ => line.to_owned(),
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

fn wrap_command(command: &str) -> String {
    let lines = terminal_io::wrap_command(" ", command.split_whitespace());
    lines.join("\n")
}
