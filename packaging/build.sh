#!/usr/bin/env bash
# Builds target/deb/dta_VERSION_ARCHITECTURE.deb, and beside it the holder's page, dta-holder.html, and SHA256SUMS with
# the hashes of package, page and programs.
# The build is reproducible in any directory, with the same commit and the same versions of Rust, Debian and mdBook.
# A checkout and the source archive give the same package.
#   build.sh                  compiles the programs, for this machine's processor
#   build.sh PROGRAM          packs a ready dta and the dta-authority beside it, as a trial whose version ends in ~trial
#   build.sh PROGRAM FOLDER   puts that trial into another folder
# A trial compiles nothing, so it has no holder's page.
# The package gets the architecture of the programs. This machine must be able to run them, if only by emulation.
set -euo pipefail
program=${1:+$(realpath -e "$1")}
out=${2:+$(realpath -m "$2")}
cd -P "$(dirname "$0")/.."
umask 022
SOURCE_DATE_EPOCH=$(packaging/scripts/source.sh time)
DTA_COMMIT=$(packaging/scripts/source.sh commit)
export SOURCE_DATE_EPOCH DTA_COMMIT LC_ALL=C TZ=UTC

# remap FOLDER NAME: both compilers write NAME for FOLDER. RUSTFLAGS and unquoted CFLAGS would be split at a space in it.
remap() {
  local separator=$'\x1f' quote="'\\''"
  CARGO_ENCODED_RUSTFLAGS+="${CARGO_ENCODED_RUSTFLAGS:+$separator}--remap-path-prefix=$1=$2"
  CFLAGS+=" '-ffile-prefix-map=${1//\'/"$quote"}=$2'"
}

packaging/scripts/ci-tools.sh mdbook mdbook-mermaid
if [ -n "$program" ]; then
  suffix='~trial' compression=(-Zgzip -z1) holder_page=''
else
  suffix='' compression=(-Zxz --threads-max=1) program=target/reproducible/release/dta holder_page=dta-holder.html
  # First, so that a missing compiler for WebAssembly shows at once, and the programs' flags do not reach the page.
  packaging/scripts/wasm.sh holder >&2
  # Panic and assertion messages contain source paths, and each registry mirror has its own directory.
  cargo fetch --locked
  export CARGO_ENCODED_RUSTFLAGS='' CFLAGS='' CC_SHELL_ESCAPED_FLAGS=1
  remap "$PWD" /dta
  for crates in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
    remap "$crates" /crates
  done
  cargo build --release --locked --bin dta --target-dir target/reproducible
  # Alone, because Cargo unites the features of all that it builds at once.
  cargo build --release --locked --package authority --target-dir target/reproducible
fi

machine=$(readelf --file-header "$program" "$program-authority" | sed -n 's/^ *Machine: *//p' | sort -u | paste -sd,)
case $machine in
  'Advanced Micro Devices X86-64') architecture=amd64 triple=x86_64-unknown-linux-gnu ;;
  AArch64) architecture=arm64 triple=aarch64-unknown-linux-gnu ;;
  *) echo "error: $program and its dta-authority are for $machine; the package needs both for x86-64, or both for arm64" >&2; exit 1 ;;
esac
packaging/scripts/no-test-build.sh "$program"

out=${out:-target/deb}
root=$out/root
doc=$root/usr/share/doc/dta
[ -z "${2:-}" ] || [ ! -e "$root" ] || [ -d "$root/DEBIAN" ] || { echo "error: $root is not the tree of an earlier package; name another folder" >&2; exit 1; }
rm -rf "$root" "$out"/dta_*.deb
mkdir -p "$root/DEBIAN"
install -D "$program" "$root/usr/bin/dta"
install "$program-authority" "$root/usr/bin/dta-authority"
install -Dt "$root/usr/lib/dta" packaging/{chore,certbot-hook,offline-stick}
install -Dt "$root/DEBIAN" packaging/{postinst,prerm}
install -Dm644 -t "$root/lib/systemd/system" systemd/*.{service,socket,target,timer}
install -Dm644 systemd/dta.sysusers "$root/usr/lib/sysusers.d/dta.conf"
install -Dm644 systemd/dta.tmpfiles "$root/usr/lib/tmpfiles.d/dta.conf"
install -Dm644 packaging/needrestart.conf "$root/etc/needrestart/conf.d/dta.conf"
echo /etc/needrestart/conf.d/dta.conf >"$root/DEBIAN/conffiles"
install -Dm644 -t "$root/usr/share/dta" packaging/monitoring/{alerts.yml,dashboard.json}
packaging/scripts/source.sh files packaging/containers | while read -r file; do install -Dm644 "$file" "$root/usr/share/dta/${file#packaging/}"; done
packaging/scripts/source.sh files docs | while read -r file; do install -Dm644 "$file" "$doc/${file#docs/}"; done
chmod 755 "$doc/examples/request.sh"
packaging/scripts/book.py "$doc/book"
# mdBook copies the modes of the checkout, which depend on who made it.
chmod -R u=rwX,go=rX "$doc/book"
# These two lie among the pages here, so the links to them and from them lose a level.
for page in README.md CHANGELOG.md; do
  sed -E 's,(\]\(|src=")docs/,\1,g; s,\]\(LICENSE\),](copyright),' "$page" >"$doc/$page"
  find "$doc" -name '*.md' -exec sed -i "s,\.\./$page,$page,g" {} +
done
install -Dm644 LICENSE "$doc/copyright"
# Not among the documentation, which a system may leave out.
install -m644 packaging/notices/programs.txt "$root/usr/share/dta/NOTICES.txt"
printf '\n/usr/share/dta/NOTICES.txt has the licences and notices of the libraries in the programs.\n' >>"$doc/copyright"
"$root/usr/bin/dta" manual --out "$root/usr/share"
gzip -9n "$root"/usr/share/man/man1/*

hash() { sha256sum <"$root/usr/bin/$1" | cut -d' ' -f1; }
components() {
  linked=$(cargo tree --locked --package "$1" --target "$triple" --edges normal --prefix none | cut -d' ' -f1,2)
  cargo metadata --locked --format-version 1 |
    jq --arg name "$1" --arg linked "$linked" --arg sha256 "$(hash "$2")" -f packaging/parts.jq >"$root/usr/share/dta/$2.cdx.json"
}
components dta dta
components authority dta-authority

version=$("$root/usr/bin/dta" --version | cut -d' ' -f2)+$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S)$suffix
size=$(($(find "$root" -type f -exec cat {} + | wc -c) / 1024))
# The newest version of a symbol that either program takes from glibc. The builder's own glibc may be newer.
libc=$(objdump --private-headers "$root"/usr/bin/* | sed -n 's/.* GLIBC_\([0-9.]*\)$/\1/p' | sort --version-sort | tail -n 1)
[ -n "$libc" ] || { echo "error: objdump finds no version of glibc in $program; the package needs programs that link it dynamically" >&2; exit 1; }
sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@SIZE@/$size/" \
  -e "s/@LIBC@/$libc/" packaging/control >"$root/DEBIAN/control"
(cd "$root" && find lib usr -type f | sort | xargs md5sum) >"$root/DEBIAN/md5sums"
find "$root" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
package=dta_${version}_$architecture.deb
dpkg-deb --root-owner-group "${compression[@]}" --build "$root" "$out/$package"
# Beside the package and not in it, because a holder must not take the page from a D-TA's machine.
[ -z "$holder_page" ] || install -m644 "target/$holder_page" "$out"
(cd "$out" && sha256sum "$package" ${holder_page:+"$holder_page"} && sha256sum root/usr/bin/* | sed 's, root/, /,') | tee "$out/SHA256SUMS"
