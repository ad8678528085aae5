# For `promtool test rules`. All is well for 40 minutes and nothing fires. Then everything goes wrong, and every alert fires.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="dta"}', values: '1x39 0x80'}
      - {series: 'dta_not_issuing{role="authority", reason="sealed"}', values: '_x40 1x80'}
      - {series: 'dta_not_issuing{reason="authority-unavailable"}', values: '_x40 1x80'}
      - {series: 'dta_not_issuing{role="authority", reason="clock-fault"}', values: '_x40 1x80'}
      - {series: 'dta_clock_difference_seconds', values: '1x39 -90x80'}
      - {series: 'dta_not_issuing{role="authority", reason="journal-displaced"}', values: '_x40 1x80'}
      - {series: 'dta_not_issuing{role="authority", reason="disk-full"}', values: '_x40 1x80'}
      - {series: 'dta_not_issuing{role="authority", reason="failed"}', values: '_x40 1x80'}
      - {series: 'dta_audit_unsigned_seconds', values: '1x39 30x80'}
      - {series: 'dta_hsm_up{duty="active"}', values: '1x39 0x80'}
      - {series: 'dta_degraded{condition="state-damaged", level="fail"}', values: '_x40 1x80'}
      - {series: 'dta_certificate_valid', values: '1x39 0x80'}
      - {series: 'dta_certificate_left_seconds', values: '1296000x39 1123200x80'}
      - {series: 'dta_certificate_warning_seconds', values: '1209600x119'}
      - {series: 'dta_reload_failed', values: '0x39 1x80'}
      - {series: 'dta_uptime_seconds', values: '0+60x100 5 65 5 65 5+60x20'}
      - {series: 'dta_log_lines_lost_total', values: '0x39 1+1x80'}
      - {series: 'dta_disk_free_bytes{disk="log"}', values: '9000000000x39 900000000x80'}
      - {series: 'dta_limit_too_low', values: '0x39 1x80'}
      - {series: 'dta_refused_total{problem="overloaded"}', values: '0x39 0+600x80'}
      - {series: 'dta_backup_age_seconds', values: '80000x39 200000x80'}
      - {series: 'dta_backup_folder_age_seconds', values: '80000x39 200000x80'}
      - {series: 'dta_backup_copy_age_seconds', values: '80000x39 200000x80'}
      - {series: 'dta_backup_outdated{what="folder"}', values: '0x39 1x80'}
      - {series: 'dta_backup_outdated{what="copy"}', values: '0x39 1x80'}
      # A copy that has been under way for ten minutes pages nobody.
      - {series: 'dta_backup_outdated{what="copy", instance="other"}', values: '0x104 1x15'}
      - {series: 'dta_drill_overdue', values: '0x39 1x80'}
      - {series: 'dta_seal_keys_owed', values: '0x39 1x80'}
      - {series: 'dta_issuing{role="portal"}', values: '1x39 0x80'}
      - {series: 'dta_login_permits_left_seconds', values: '90000x39 60000x80'}
      - {series: 'dta_login_dta_up', values: '1x39 0x80'}
      - {series: 'dta_login_unknown_requests', values: '0x39 1x80'}
      - {series: 'dta_login_rolled_back', values: '0x39 1x80'}
      - {series: 'dta_login_log_refused{name="one"}', values: '0x39 1x80'}
      - {series: 'dta_login_log_crowded_out{name="one"}', values: '0x39 1x80'}
      - {series: 'dta_login_log_unchecked_seconds{name="one"}', values: '0x39 4000x80'}
      - {series: 'dta_login_log_refused{name="two"}', values: '0x119'}
      - {series: 'dta_login_log_unchecked_seconds{name="two"}', values: '3000x39 4000x80'}
      - {series: 'dta_login_verifiers_differ', values: '0x39 1x80'}
      - {series: 'dta_login_import_failed', values: '0x39 1x80'}
      - {series: 'dta_login_import_overdue{instance="other"}', values: '0x39 1x80'}
      - {series: 'dta_split_unfinished_seconds', values: '600000x39 610000x80'}
      - {series: 'dta_login_dtas_spare', values: '0x119'}
      - {series: 'dta_login_dtas_spare{instance="other"}', values: '1x39 -1x80'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 35m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 115m
        exp_samples:
          - {labels: '{alertname="DtaDown"}', value: 1}
          - {labels: '{alertname="DtaSealed"}', value: 1}
          - {labels: '{alertname="DtaAuthorityUnreachable"}', value: 1}
          - {labels: '{alertname="DtaClockJumped"}', value: 1}
          - {labels: '{alertname="DtaClockOff"}', value: 1}
          - {labels: '{alertname="DtaFileDisplaced"}', value: 1}
          - {labels: '{alertname="DtaDiskFull"}', value: 1}
          - {labels: '{alertname="DtaLogBlocked"}', value: 1}
          - {labels: '{alertname="DtaCheckpointLate"}', value: 1}
          - {labels: '{alertname="DtaHsmDown"}', value: 1}
          - {labels: '{alertname="DtaCertificateInvalid"}', value: 1}
          - {labels: '{alertname="DtaCertificateEnding"}', value: 1}
          - {labels: '{alertname="DtaReloadFailed"}', value: 1}
          - {labels: '{alertname="DtaRestarting"}', value: 1}
          - {labels: '{alertname="DtaLogLinesLost"}', value: 1}
          - {labels: '{alertname="DtaDiskLow"}', value: 1}
          - {labels: '{alertname="DtaLimitTooLow"}', value: 1}
          - {labels: '{alertname="DtaOverloaded"}', value: 1}
          - {labels: '{alertname="DtaBackupOld"}', value: 1}
          - {labels: '{alertname="DtaBackupFolderOld"}', value: 1}
          - {labels: '{alertname="DtaBackupNotCopied"}', value: 1}
          - {labels: '{alertname="DtaBackupOutdated"}', value: 2}
          - {labels: '{alertname="DtaDegraded"}', value: 1}
          - {labels: '{alertname="DtaDrillOverdue"}', value: 1}
          - {labels: '{alertname="DtaSealKeyOwed"}', value: 1}
          - {labels: '{alertname="DtaLoginDown"}', value: 1}
          - {labels: '{alertname="DtaLoginUnknownRequest"}', value: 1}
          - {labels: '{alertname="DtaLoginRolledBack"}', value: 1}
          - {labels: '{alertname="DtaLoginLogRefused"}', value: 1}
          - {labels: '{alertname="DtaLoginLogCrowdedOut"}', value: 1}
          - {labels: '{alertname="DtaLoginLogUnchecked"}', value: 1}
          - {labels: '{alertname="DtaLoginPermitsLow"}', value: 1}
          - {labels: '{alertname="DtaLoginAuthorityAway"}', value: 1}
          - {labels: '{alertname="DtaLoginImportFailed"}', value: 2}
          - {labels: '{alertname="DtaSplitUnfinished"}', value: 1}
          - {labels: '{alertname="DtaLoginVerifiersDiffer"}', value: 1}
          - {labels: '{alertname="DtaLoginTooFewAuthorities"}', value: 1}
          - {labels: '{alertname="DtaLoginNoSpareAuthority"}', value: 1}

  # A degraded condition pages or opens a ticket by its level. One that clears within minutes does neither.
  - interval: 1m
    input_series:
      - {series: 'dta_degraded{condition="lasting", level="fail"}', values: '1x10 stale'}
      - {series: 'dta_degraded{condition="lasting", level="warn"}', values: '1x10 stale'}
      - {series: 'dta_degraded{condition="rolled-back", level="fail"}', values: '1x10 stale'}
      - {series: 'dta_degraded{condition="brief", level="fail"}', values: '_x4 1x3 stale'}
      - {series: 'dta_degraded{instance="healthy"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (condition, level, severity) (ALERTS{alertname="DtaDegraded", alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{condition="lasting", level="fail", severity="page"}', value: 1}
          - {labels: '{condition="lasting", level="warn", severity="ticket"}', value: 1}
      - {expr: ALERTS, eval_time: 13m, exp_samples: []}

  # A group of 2 of 4 loses a member every 30 minutes. Only the third pages.
  - interval: 1m
    input_series:
      - {series: 'dta_login_dta_up{instance="login", name="one"}', values: '0x89'}
      - {series: 'dta_login_dta_up{instance="login", name="two"}', values: '1x29 0x59'}
      - {series: 'dta_login_dta_up{instance="login", name="three"}', values: '1x59 0x29'}
      - {series: 'dta_login_dta_up{instance="login", name="four"}', values: '1x89'}
      - {series: 'dta_login_dtas_spare{instance="login"}', values: '1x29 0x29 -1x29'}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="DtaLoginAuthorityAway", severity="ticket"}', value: 1}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="DtaLoginAuthorityAway", severity="ticket"}', value: 2}
          - {labels: '{alertname="DtaLoginNoSpareAuthority", severity="ticket"}', value: 1}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - {labels: '{alertname="DtaLoginAuthorityAway", severity="ticket"}', value: 3}
          - {labels: '{alertname="DtaLoginTooFewAuthorities", severity="page"}', value: 1}

  # A certificate for six days is late only in its last 36 hours.
  - interval: 1m
    input_series:
      - {series: 'dta_certificate_left_seconds', values: '172800x9 86400x9'}
      - {series: 'dta_certificate_warning_seconds', values: '129600x19'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DtaCertificateEnding"}', value: 1}
