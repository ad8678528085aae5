# packaging/rpm.sh defines the macros that begin with dta_, and appends the maintainer scripts.
Name: dta
Version: %{dta_version}
Release: 1
Summary: %{dta_summary}
License: %{dta_licence}
AutoReqProv: no
Requires: glibc >= %{dta_libc}, libgcc, systemd, findutils, util-linux
Requires(post): coreutils, diffutils, grep, systemd
Requires(preun): systemd
Recommends: openssl, softhsm, strace

# The files stay byte for byte those of the Debian package: the audit log names the authority by its hash.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

# The same tree gives the same RPM.
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

# A machine in FIPS mode needs SHA-256 here.
%global _binary_filedigest_algorithm 8

%description
%{dta_description}

%install
cp -a "%{dta_tree}/etc" "%{dta_tree}/usr" "%{buildroot}"
cp -a "%{dta_tree}/lib/systemd" "%{buildroot}/usr/lib"
mv "%{buildroot}/usr/share/zsh/vendor-completions" "%{buildroot}/usr/share/zsh/site-functions"

%files
%config(noreplace) /etc/needrestart/conf.d/dta.conf
/usr/bin/*
/usr/lib/dta
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/share/bash-completion/completions/*
/usr/share/doc/dta
/usr/share/dta
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
