//! The Kubernetes manifest. No test has a cluster that would enforce it.

#[test]
fn a_network_policy_limits_who_reaches_the_portal_that_trusts_all_pods() {
    let manifest = include_str!("../../../packaging/containers/kubernetes.yaml");
    let mut documents = manifest.split("\n---\n");
    let policy = documents
        .find(|document| document.contains("\nkind: NetworkPolicy\n"))
        .expect("a NetworkPolicy");
    assert!(policy.contains("\n  podSelector:\n    matchLabels: { app: dta-login }\n"));

    // A rule without `from`, or with an empty selector, admits every pod.
    let (_, rules) = policy.split_once("\n  ingress:").unwrap();
    assert_eq!(
        rules.matches("\n    - ").count(),
        rules.matches("\n    - from:\n").count()
    );
    assert!(rules.contains("port: 8080") && !rules.contains("{}"));
}
