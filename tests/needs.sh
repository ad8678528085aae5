# shellcheck shell=bash
# The tests that need more than `make test-slow` installs. packaging/scripts/test.sh reads this file.
#
#   needs WHAT PROBE TEST...
#
# A TEST is a part of a test's name, or a filterset of cargo-nextest. If the PROBE fails, those tests are left out and
# counted. In the gate that is a failure. With the probe `everything`, only `make test-all` runs the tests.
# test.sh also leaves the slow tests out of `make test`, by the names of their modules.

needs "a browser or Node.js" everything \
  logins::third_party:: logins::apis:: developers::browser_example::{the_scripts_,a_browser_} \
  holder_page::chromium:: holder_page::earlier_releases:: holder_page::forged_requests::the_browsers_ holder_page::end_to_end:: \
  'test(/^packages::/)' compat::logins::the_login_ compat::logins::the_group_ compat::what_the_packages_

needs "PostgreSQL" everything \
  '(package(sql) - test(only_parameters_) - test(an_address_is_whole) - test(tls::))' \
  '(package(login) & test(/postgres|a_new_disk|nine_round_trips|a_plan_for_empty_tables/) - test(store::postgres::))' \
  tests::concurrency::{a_database_that_cannot,a_new_era,of_the_verifiers,older_files,a_list_from_before} \
  '(test(logins::machines::) - test(a_password_in_the_configuration))' \
  logins::database:: logins::misconfigured_verifier:: logins::rollbacks::a_rollback_of_postgres a_verifier_on_postgres logins::degraded::on_postgres_ _and_a_new_postgresql \
  no_server_may_have_huge_pages after_an_ordinary_life_an_attacker_is_found packages::stores::

needs "nginx, slapd, Prometheus or a client from PyPI" everything \
  behind_nginx_ the_nightly_import_follows_slapd \
  '(test(instances::monitoring::) - test(without_checkpoints_))' \
  api::rfc9421_interop:: a_live_d_ta_does_what_the_openapi_document_says

needs "git" 'git --version' \
  repository::test_selection:: repository::source_archive::

needs "systemd-analyze" 'systemd-analyze --version' \
  every_service_has_an_exposure_

needs "Valgrind" 'valgrind --version' \
  constant_time::

# tests/instructions.toml has the counts of this compiler's code, on this kind of processor.
needs "Valgrind, Rust 1.100, and x86-64 with ADX" \
  'valgrind --version && [[ $(rustc --version) == "rustc 1.100."* ]] && grep -qw adx /proc/cpuinfo' \
  _more_instructions_than_recorded

needs "SoftHSM2 at Debian's path, which the fixtures name" 'test -e /usr/lib/softhsm/libsofthsm2.so' \
  '(test(/^compat::/) - test(every_))' holder_page::earlier_releases::

# The machine's files are in TMPDIR, and `dta` copies a backup neither to their file system nor to memory.
needs "a disk at /var/tmp, and 4 GB in /dev/shm from which programs can run" \
  '[ $(stat -c %d "$TMPDIR") != $(stat -c %d /var/tmp) ] && [ $(stat -fc %T /var/tmp) != tmpfs ]' \
  '(test(maintenance::off_site::) - test(the_operators_program_counts_) - test(::a_check_) - test(the_customer_gets_))' \
  maintenance::backup_folder::a_copy_ \
  compat::the_off_site_copy_

needs "root, to become another user" '[ $EUID = 0 ] && setpriv --reuid 47110 --bounding-set=-dac_override true' \
  a_directory_that_cannot_be_listed \
  a_foreign_user_is_turned_away a_monitoring_user_may_only_look root_leaves_no_file_of_its_own a_command_with_sudo_ \
  a_listed_operator_adds_only_ an_operator_without_root_leads_ roots_private_environment_ dev_needs_no_root \
  an_unreadable_file_for_the_stick_ links::tests::as_root_ maintenance::shared_directories:: \
  an_hsm_is_checked_as_the_user_ the_python_package_repeats_no_costly_step

needs "the right to look into other processes (CAP_SYS_PTRACE)" 'setpriv --inh-caps +sys_ptrace true' \
  _is_gone_when_the_next_ no_share_proof_or_hash_of_one_is_in_any_log_or_file storage::startup_reads::

needs "the right to trace a child process" 'strace true' \
  storage::startup_reads:: repository::randomness:: a_removal_that_is_killed_ maintenance::resharing:: \
  a_change_extends_the_folders_log_ a_change_that_is_killed_ a_copy_that_is_killed_

needs "the right to mount a file system (CAP_SYS_ADMIN)" 'unshare --mount mount -t tmpfs none /tmp' \
  '(package(audit) & test(/^disk::/))'

needs "root, with the rights to mount and to trace" '[ $EUID = 0 ] && unshare --mount mount -t tmpfs none /tmp && strace true' \
  the_group_that_a_library_is_denied_

needs "the right to create a PID namespace (CAP_SYS_ADMIN)" 'unshare --pid --fork true' \
  _own_pid_namespaces

needs "user namespaces" 'unshare --map-root-user --mount mount -t tmpfs none /tmp' \
  'test(/^log_verification::customers::.*(a_full_disk|a_read_only_directory)/)' \
  without_softhsm2_dev_ trusts_the_systems_cas_ _package_works_from_an_empty_folder a_removal_leaves_a_mounted_ \
  only_a_dtas_full_state_disk_

needs "iproute2, and a namespace with its own /proc and IPv6" \
  'unshare --map-root-user --net --pid --fork --mount-proc sh -ec "ip link set lo up; echo 1 >/proc/sys/net/ipv6/bindv6only"' \
  a_listener_takes_both_families
