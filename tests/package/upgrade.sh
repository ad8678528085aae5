#!/usr/bin/env bash
# Upgrades a running D-TA of 0.4.0, as docs/operations/upgrade.md says.
#   upgrade.sh ROOT OLD   machines.sh says what ROOT is. OLD is the package of 0.4.0
# shellcheck source=tests/package/machines.sh
. "$(dirname "$0")/machines.sh"
boot east
cp "$2" "$work/east/root/old.deb"
says() { on east "${@:2}" >"$work/said.log" 2>&1 || true; tr -s ' \n' ' ' <"$work/said.log" | grep -qF -- "$1"; }
found() { typed east "dta found east $*" "unless 443" east.example "of holder 1" alice >>"$work/found.log" 2>&1; }
share() { on east "dta request server-share >share; [ -e first ] || cp share first; cmp first share" >"$work/share.log" 2>&1; }

on east 'dpkg --install old.deb; cp /usr/bin/dta old-dta; [ ! -e /usr/bin/dta-authority ]' >"$work/old.log" 2>&1
found "$(sed -n 's/^east# dta found east *//p' "$source/docs/tutorial.md" | head -n 1)"
on east 'dta request new-key --out acme.key; dta customer add acme --key acme.pub --key-file acme.key >customer.toml
  sed -i "/^url = /a ca_file = \"/etc/dta/east/ca.pem\"" customer.toml' >"$work/customer.log" 2>&1
share
ok "a D-TA of 0.4.0 issues"

says "dta-authority@east.service needs a restart" 'dpkg --install dta_*.deb'
says "runs another program" dta doctor
for role in hsm proxy; do
  on east systemctl restart "dta-$role@east"
  share
done
ok "the package and doctor ask for a restart, and the old authority issues until then"

on east systemctl restart dta-authority@east
found
share
says "runs the installed program" dta doctor
on east 'echo "drill_days = 90" >>/etc/dta/east/authority.toml; systemctl reload dta-authority@east'
await says config-reloaded dta audit show --log /var/lib/dta/east/audit
on east ./old-dta audit verify --log /var/lib/dta/east/audit --vkey /etc/dta/east/authority.vkey >"$work/verify.log" 2>&1
ok "dta-authority gives the same share and reloads, and an auditor's 0.4.0 accepts its log"
