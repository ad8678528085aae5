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
  printf 'include /etc/ldap/schema/%s.schema\n' core cosine >/run/slapd.conf
  printf '%s\n' 'modulepath /usr/lib/ldap' 'moduleload back_mdb' 'database mdb' 'suffix dc=example' 'directory /var/lib/ldap' \
    'rootdn cn=admin,dc=example' 'rootpw admin' >>/run/slapd.conf
  /usr/sbin/slapd -u openldap -g openldap -f /run/slapd.conf -h "$LDAP"
  printf 'dn: dc=example\nobjectClass: domain\n' | ldapadd
}
ldapadd() { command ldapadd -x -H "$LDAP" -D cn=admin,dc=example -w admin; }
# shellcheck disable=SC1091
. ./guide.sh
exec node "$0"
