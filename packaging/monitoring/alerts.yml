# Alert rules for Prometheus. They expect the scrape job `dta` of docs/guide/operations/monitoring.md.
groups:
  - name: dta
    rules:
      - alert: DtaDown
        expr: up{job="dta"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A process of the D-TA has exited, cannot start, or is frozen."
          remedy: "Run dta doctor, and read its journal."

      - alert: DtaSealed
        expr: dta_not_issuing{role="authority", reason="sealed"}
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The authority is sealed."
          remedy: "Run dta unlock --remote-holders, and send its request to the holders. Put their answers beside it, and run it again. Holders at the machine run dta unlock."

      - alert: DtaAuthorityUnreachable
        expr: dta_not_issuing{reason="authority-unavailable"}
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "A proxy gets no answer from its authority."
          remedy: "Run dta status, and read the proxy's journal."

      - alert: DtaClockJumped
        expr: dta_not_issuing{role="authority", reason="clock-fault"}
        labels: {severity: page}
        annotations:
          summary: "The clock jumped, and issuing has stopped."
          remedy: "If date -u is right, run dta clock confirm. If not, set the clock."

      - alert: DtaClockOff
        expr: abs(dta_clock_difference_seconds) > 5
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The clock differs from most customers' clocks."
          remedy: "Check NTP on every host of this D-TA."

      - alert: DtaFileDisplaced
        expr: dta_not_issuing{role="authority", reason=~"journal-displaced|state-displaced"}
        labels: {severity: page}
        annotations:
          summary: "The journal or state.db was deleted, moved or truncated."
          remedy: "Do not restart. dta status shows how to recover the file."

      - alert: DtaDiskFull
        expr: dta_not_issuing{role="authority", reason="disk-full"}
        labels: {severity: page}
        annotations:
          summary: "The disk of the audit log is full."
          remedy: "Free space on that disk. Issuing resumes automatically."

      - alert: DtaLogBlocked
        expr: dta_not_issuing{role="authority", reason=~"failed|stalled|unsigned"}
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The audit log cannot be written or signed."
          remedy: "Run dta status and follow its advice."

      - alert: DtaCheckpointLate
        expr: dta_audit_unsigned_seconds > 20
        labels: {severity: page}
        annotations:
          summary: "No checkpoints are being signed, so issuing will stop."
          remedy: "Check the HSM and the disk of anchor_dir."

      - alert: DtaHsmDown
        expr: dta_hsm_up{duty="active"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The HSM in use does not answer, has lost a key, or was claimed by another machine."
          remedy: "Run dta status, and read the journal of dta-hsm. Leave the authority running."

      - alert: DtaDegraded
        # A rollback has its own alert.
        expr: dta_degraded{condition!="rolled-back"} == 1
        for: 5m
        labels: {severity: '{{ if eq $labels.level "fail" }}page{{ else }}ticket{{ end }}'}
        annotations:
          summary: "A protection has failed: {{ $labels.condition }}."
          remedy: "Run dta doctor, and follow its advice."

      - alert: DtaCertificateInvalid
        expr: dta_certificate_valid == 0
        labels: {severity: page}
        annotations:
          summary: "A certificate or one of its issuers has expired, or callers refuse it for another reason."
          remedy: "Run dta doctor, and renew it with dta certificate install."

      - alert: DtaCertificateEnding
        expr: dta_certificate_left_seconds < dta_certificate_warning_seconds
        labels: {severity: ticket}
        annotations:
          summary: "A certificate or one of its issuers expires soon, and its renewal is late."
          remedy: "Renew it with dta certificate install."

      - alert: DtaReloadFailed
        expr: dta_reload_failed == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A changed file, such as a renewed certificate, was refused. The next start will either fail or use that file."
          remedy: "Run dta doctor."

      - alert: DtaRestarting
        expr: resets(dta_uptime_seconds[30m]) >= 3
        labels: {severity: ticket}
        annotations:
          summary: "A process keeps restarting."
          remedy: "Read its journal."

      - alert: DtaLogLinesLost
        expr: increase(dta_log_lines_lost_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Process log lines are being lost. The audit log is not affected."
          remedy: "Check the program that reads the process's standard error."

      - alert: DtaDiskLow
        expr: dta_disk_free_bytes{disk!="anchor"} < 2^30 or dta_disk_free_bytes < 2^20
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A disk is running out of space."
          remedy: "Free space. On a D-TA, dta audit archive --out DIR --remove moves old log shards to another disk."

      - alert: DtaLimitTooLow
        expr: dta_limit_too_low == 1
        labels: {severity: ticket}
        annotations:
          summary: "A process's limit on open files or locked memory is too low."
          remedy: "Run dta doctor."

      - alert: DtaOverloaded
        expr: rate(dta_refused_total{problem="overloaded"}[5m]) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Requests are being refused because of overload."
          remedy: "See /usr/share/doc/dta/reference/limits.md."

      - alert: DtaBackupOld
        expr: dta_backup_age_seconds > 2 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "No backup has been made for two days."
          remedy: "Run dta backup, and check its timer."

      - alert: DtaBackupFolderOld
        expr: dta_backup_folder_age_seconds > 2 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The backup folder of a D-TA or a login service has not been completed for two days."
          remedy: "Run dta doctor, and read the journal of dta-backup or dta-login-backup."

      - alert: DtaBackupNotCopied
        expr: dta_backup_copy_age_seconds > 2 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "No backup has been copied off-site for two days."
          remedy: "Run dta doctor, and read the journal of dta-copy."

      - alert: DtaBackupOutdated
        expr: dta_backup_outdated == 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The backup {{ $labels.what }} is missing the last change of keys, customers or holders."
          remedy: "Run dta backup, and then dta doctor."

      - alert: DtaDrillOverdue
        expr: dta_drill_overdue == 1
        labels: {severity: ticket}
        annotations:
          summary: "A set of holders is overdue for its backup drill."
          remedy: "Run dta ceremony drill."

      - alert: DtaSealKeyOwed
        expr: dta_seal_keys_owed > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "An old seal key has not been destroyed yet."
          remedy: "Connect the HSM that dta status lists, or do what it says."

      - alert: DtaSplitUnfinished
        expr: dta_split_unfinished_seconds > 7 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "A customer's key split has been unfinished for a week, so its old keys still work."
          remedy: "Find it with dta customer show, and ask the customer to run dta request split --finish."

      - alert: DtaLoginDown
        expr: dta_issuing{role=~"verifier|portal"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Nobody can sign in."
          remedy: "Run dta doctor."

      - alert: DtaLoginUnknownRequest
        expr: dta_login_unknown_requests > 0
        labels: {severity: page}
        annotations:
          summary: "Somebody else has used the login service's signing key."
          remedy: "Run dta status with the login service's name, and follow the commands for new keys that it prints."

      - alert: DtaLoginRolledBack
        expr: dta_login_rolled_back == 1
        labels: {severity: page}
        annotations:
          summary: "The login service's database was rolled back, so disabled users and locked devices may be back."
          remedy: "Run dta status with the login service's name, repeat the lost changes, and run dta login acknowledge."

      - alert: DtaLoginLogRefused
        expr: dta_login_log_refused == 1
        labels: {severity: page}
        annotations:
          summary: "The audit log of a D-TA contradicts its earlier checkpoints."
          remedy: "Run dta status with the login service's name, and call that D-TA's operators and auditors."

      - alert: DtaLoginLogCrowdedOut
        expr: dta_login_log_crowded_out == 1
        labels: {severity: page}
        annotations:
          summary: "A D-TA is too busy to serve its audit log to the login service. This could hide the use of a stolen signing key."
          remedy: "Run dta status with the login service's name. Ask that D-TA's operators to search the log for requests under the login service's key."

      - alert: DtaLoginLogUnchecked
        expr: dta_login_log_unchecked_seconds > 3600 and dta_login_log_refused == 0
        labels: {severity: ticket}
        annotations:
          summary: "For an hour, the login service could not verify or read the audit log of a D-TA."
          remedy: "Run dta status with the login service's name. Have that D-TA's operators upgrade it, or run dta audit verify."

      - alert: DtaLoginPermitsLow
        expr: dta_login_permits_left_seconds < 20 * 3600
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "Permits run out within 20 hours. Sign-ins will then fail."
          remedy: "Run dta status with the login service's name, and call the operators of the D-TA that is down."

      - alert: DtaLoginTooFewAuthorities
        expr: dta_login_dtas_spare < 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Too few D-TAs of the group are available. Nobody can enrol, and no new permits arrive."
          remedy: "Run dta status with the login service's name, and call the operators of the D-TAs that are down."

      # A group that needs all its parties never has a spare, so 0 alone is no fault.
      - alert: DtaLoginNoSpareAuthority
        expr: dta_login_dtas_spare == 0 and on (job, instance) dta_login_dta_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A D-TA of the group is down, and the group tolerates no more outages."
          remedy: "Run dta status with the login service's name. Ask the other operators to postpone any restart."

      - alert: DtaLoginVerifiersDiffer
        expr: dta_login_verifiers_differ == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The login service's verifiers differ in their release or their settings."
          remedy: "Run dta status with the login service's name. Finish the upgrade, or copy the changed files to every machine and reload."

      - alert: DtaLoginImportFailed
        expr: dta_login_import_failed == 1 or dta_login_import_overdue == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The import of users failed, skipped an entry or is overdue. People who have left may still sign in."
          remedy: "Run dta status with the login service's name, and read the journal of dta-login-export and dta-login-import."

      - alert: DtaLoginAuthorityAway
        expr: dta_login_dta_up == 0 or dta_login_revocations_owed > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "A D-TA is not serving the login service, and gets no revocations. Without a group, nobody can enrol."
          remedy: "Run dta status with the login service's name."
