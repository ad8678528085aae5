//! The command `dta doctor`: selects the instances, and prints their findings.

use std::path::PathBuf;

use base::error::{ErrorContext, failed};
use base::{ExitKind, Result};
use cli_support::output::{is_json, print_json};
use cli_support::{Instance, InstanceArgs};

use super::checker::check_instance;
use super::{DoctorFinding, FindingLevel, InstanceChecker};

/// Check this machine's D-TAs and login services, and suggest fixes.
///
/// It exits with 1 if any check reports FAIL. It logs in to each HSM once.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta doctor east",
    arg = cli_support::name_argument("The D-TA or login service [default: all on this machine]")
)]
pub struct DoctorArgs {
    #[command(flatten)]
    instance: InstanceArgs,
    /// Check the configuration files in this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["InstanceArgs", "root"], help_heading = cli_support::BY_PATH_HEADING)]
    config_dir: Option<PathBuf>,
}

pub fn doctor(args: &DoctorArgs) -> Result {
    if let Some(directory) = &args.config_dir {
        let checker = InstanceChecker {
            installed: None,
            name: directory.display().to_string(),
            directory: directory.clone(),
            outage_level: FindingLevel::Fail,
            findings: Vec::new(),
        };
        return report([checker.run()]);
    }
    let instances = select_instances(&args.instance)?;
    report(
        instances
            .iter()
            .map(|it| check_instance(it, FindingLevel::Fail)),
    )
}

/// Prints the findings of each instance, and fails if a check has failed.
pub(crate) fn report(instances: impl IntoIterator<Item = Vec<DoctorFinding>>) -> Result {
    let mut findings = Vec::new();
    for instance_findings in instances {
        if let Some(first) = instance_findings.first().filter(|_| !is_json()) {
            println!("{}", first.dta);
            // What needs attention comes last, where it has not scrolled away.
            let mut by_level = Vec::from_iter(&instance_findings);
            by_level.sort_by_key(|finding| finding.level);
            by_level.into_iter().for_each(print_finding);
        }
        findings.extend(instance_findings);
    }

    let failures = findings
        .iter()
        .filter(|one| one.level == FindingLevel::Fail)
        .count();
    if is_json() {
        print_json(&serde_json::json!({ "ok": failures == 0, "findings": findings }))?;
    }

    match failures {
        0 => Ok(()),
        _ => Err(
            failed(format!("{failures} of {} checks failed", findings.len()))
                .remedy_is("apply the suggested fixes, then run `dta doctor` again"),
        ),
    }
}

fn select_instances(args: &InstanceArgs) -> Result<Vec<Instance>> {
    let all = Instance::all(&args.root)?;
    if args.name.is_none() && !all.is_empty() {
        return Ok(all);
    }

    let named = args.find_among("instance", |instance| {
        all.iter().any(|one| one.name == instance.name)
    });
    Ok(vec![named.with_exit(ExitKind::Failed)?])
}

fn print_finding(finding: &DoctorFinding) {
    let level = match finding.level {
        FindingLevel::Ok => "ok",
        FindingLevel::Next => "next",
        FindingLevel::Warn => "WARN",
        FindingLevel::Fail => "FAIL",
    };
    println!("  {level:<5}{:<14}{}", finding.topic, finding.what);
    if let Some(remedy) = &finding.remedy {
        println!("{:21}try: {remedy}", "");
    }
}
