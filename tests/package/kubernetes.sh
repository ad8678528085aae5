# shellcheck shell=bash disable=SC2154
# A part of containers.sh, whose functions and D-TA it uses: runs the manifest with `podman kube play`.
#
# Podman is no cluster. It has no Service, no Ingress and no kubelet, so nginx and this script stand in for them. It also
# ignores `defaultMode` and `fsGroup`, so this script lays the Secret out as a kubelet does. Podman's replicas share their
# volumes and publish their ports, so each of the two pods gets a copy of the manifest, with names of its own.

chmod 711 "$work"
install -d -o postgres -m 700 "$work/postgres"
as_postgres() { (cd / && runuser -u postgres -- "$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)/$1" "${@:2}") >"$log" 2>&1; }
as_postgres initdb --encoding UTF8 "$work/postgres"
install -o postgres -m 600 ~/tls/privkey.pem "$work/postgres/server.key"
install -o postgres ~/tls/fullchain.pem "$work/postgres/server.crt"
echo "hostssl login verifier all scram-sha-256" >>"$work/postgres/pg_hba.conf"
as_postgres pg_ctl start --pgdata "$work/postgres" --log "$work/postgres/log" -o "-l -h 192.0.2.10 -k $work/postgres"
(umask 077; openssl rand -hex 24 >db.password)
as_postgres psql --set ON_ERROR_STOP=1 --host "$work/postgres" <<<"CREATE ROLE verifier LOGIN PASSWORD '$(cat db.password)'; CREATE DATABASE login OWNER verifier"
cp ~/tls/fullchain.pem db-ca.pem
guide "The login service on Kubernetes" 1 's/--out/--customer pods &/'
(answer)
# Set-up would refuse the recovery key of the login under Compose, with the exit code that the guide expects here.
rm login.recovery-key
guide "The login service on Kubernetes" 2
[ -s first/etc/dta/login/server-share ]

mkdir "$work/secret"
# kubectl takes only the files of a directory.
find first/etc/dta/login -mindepth 1 -maxdepth 1 -type d -exec rm -r {} +
install -D -m 440 -g 10004 -t "$work/secret/..2030_01_01" first/etc/dta/login/*
ln -s ..2030_01_01 "$work/secret/..data"
for file in first/etc/dta/login/*; do ln -s "..data/${file##*/}" "$work/secret"; done
rm -r first

# The network's gateway stands for the node.
podman network create --subnet 10.244.0.0/16 pods >/dev/null
secret=$(openssl rand -hex 24)
sed 's/^/    /' - <(guide_toml) >"$work/wiki.toml" <<TOML
[[app]]
id = "wiki"
secret_sha256 = "$(printf %s "$secret" | sha256sum | cut -c -64)"
redirect = ["https://wiki.example:9443/callback"]
TOML
manifest() {
  # Podman has no StatefulSet.
  sed -e 's/^kind: StatefulSet/kind: Deployment/; /^  serviceName:/d; /^  podManagementPolicy:/d' \
    -e '/^  volumeClaimTemplates:/,/storage:/c\        - { name: state, emptyDir: {} }' ../kubernetes.yaml |
  sed -E -e "s|secret: \{ secretName.*|hostPath: { path: $work/secret, type: Directory }|" -e 's|"10.0.0.0/24"|"10.244.0.1"|' \
    -e 's/replicas: 2/replicas: 1/; /containerPort/d' -e "s/name: (dta-login|sockets|state)\b/&-$1/" \
    -e "/samples.portal.toml/e cat $work/wiki.toml"
}
address() { podman inspect --format '{{.NetworkSettings.Networks.pods.IPAddress}}' "dta-login-$1-pod-0-portal"; }
in_pod() { podman exec "dta-login-$1-pod-0-verifier" dta "${@:2}" >"$log" 2>&1; }
play() {
  for pod in 0 1; do
    manifest "$pod" | podman kube play --network pods - >"$log" 2>&1
    await curl --silent --fail "http://$(address "$pod"):9467/health"
  done
  cat >"$work/ingress.conf" <<NGINX
upstream pods { zone pods 64k; server $(address 0):8080; server $(address 1):8080; }
$(sed 's|proxy_pass .*|proxy_pass http://pods;|' nginx.conf)
NGINX
  podman run --detach --name ingress --network pods -p 443:443 -v "$work/ingress.conf:/etc/nginx/conf.d/default.conf:ro" -v "$HOME/tls:/etc/nginx/tls:ro" "$nginx" >/dev/null
  start_wiki --network pods --add-host "dta-login:$(address 1)"
  await outside /health --fail
}
play
in_pod 0 user add bob
enrol bob
sign_in bob http://dta-login:8080
ok "two pods on PostgreSQL let a person in through nginx, and a neighbour redeems the code by the Service's name"

for role in verifier portal; do podman exec "dta-login-0-pod-0-$role" dta ping "$role" >"$log"; done
in_pod 1 app add shop --redirect https://shop.example/callback
grep -q "only the database has this change" "$log"
await says '^shop' podman exec dta-login-0-pod-0-verifier dta app list
in_pod 0 doctor
in_pod 0 backup --out /var/lib/dta-login/login/backup.db
for port in 9466 9467; do says '^dta_issuing.* 1$' wiki "http://$(address 0):$port/metrics" </dev/null; done
# This namespace's public address is on neither list.
stranger() { curl --silent --show-error --max-time 20 --interface 192.0.2.10 "http://$(address 0):$1"; }
says "not a listed proxy" stranger 8080/jwks
for port in 9466 9467; do says 'Empty reply\|reset by peer' stranger "$port/metrics"; done
ok "the probes, the doctor and a backup work in a pod, and its three ports refuse a stranger"

podman rm --force --time 0 ingress wiki >/dev/null
podman pod rm --all --force >"$log"
podman volume prune --force >"$log"
play
sign_in bob http://dta-login:8080
in_pod 1 user disable bob
await podman exec wiki grep 'POST /logout' /tmp/logouts
ok "new pods without the old ones' disks let that person in, and tell the neighbour of a logout"
as_postgres pg_ctl stop --pgdata "$work/postgres" --mode fast
