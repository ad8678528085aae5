# Runs guide.sh, and then the story $0. It needs namespaces of its own for mounts and processes.
set -euo pipefail
cp -a /etc etc-copy
mount --bind etc-copy /etc
for folder in /run /var/lib/ldap /usr/local/sbin; do mount -t tmpfs -o mode=755 none $folder; done
cat "$NODE_EXTRA_CA_CERTS" >>/etc/ssl/certs/ca-certificates.crt
install -d -o openldap /run/slapd /var/lib/ldap
rm -rf /etc/ldap/slapd.d/*
dta() { "$DTA" "$@"; }
# What systemd and the installation of slapd would do.
systemctl() {
  /usr/sbin/service saslauthd start
  sed 's/@SUFFIX@/dc=example/; s/@PASSWORD@/admin/' /usr/share/slapd/slapd.init.ldif | /usr/sbin/slapadd -n 0 -F /etc/ldap/slapd.d
  chown -R openldap /etc/ldap/slapd.d /var/lib/ldap
  /usr/sbin/slapd -u openldap -g openldap -F /etc/ldap/slapd.d -h "$LDAP ldapi:///"
  printf 'dn: dc=example\nobjectClass: domain\n' | ldapadd
}
ldapadd() { command ldapadd -x -H "$LDAP" -D cn=admin,dc=example -w admin; }
# shellcheck disable=SC1091
. ./guide.sh
exec node "$0"
