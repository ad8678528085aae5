#!/usr/bin/env bash
# Builds all that a release consists of into target/dist: the Debian package, the RPM, the Python and JavaScript
# packages, the holder's page, the book, the source, and SHA256SUMS. A second build of the same commit with the same
# tools gives the same bytes, also from the source archive.
#   dist.sh           the release
#   dist.sh PROGRAM   a trial, whose Debian package and RPM have this ready program (see packaging/build.sh)
set -euo pipefail
program=${1:+$(realpath -e "$1")}
cd -P "$(dirname "$0")/../.."
umask 022
SOURCE_DATE_EPOCH=$(packaging/scripts/source.sh time)
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC
out=$PWD/target/dist
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)

refuse() { printf 'error: %s\ntry: %s\n' "$1" "$2" >&2; exit 1; }
[ -n "$program" ] || [ -z "$(packaging/scripts/source.sh changes)" ] ||
  refuse "the tree differs from its commit, so the packages would not match the source" "commit or remove what 'git status' lists"
for file in package.json clients/javascript/package{,-lock}.json clients/python/pyproject.toml docs/openapi.json; do
  grep -m1 -E '^ *"?version"?( =|:) ' "$file" | grep -qF "\"$version\"" ||
    refuse "$file does not have the version $version of Cargo.toml" "set it there, and commit"
done
[ -e "docs/releases/$version.md" ] || refuse "docs/releases has no page for $version" "write that page, and commit"
[ -z "$program" ] || packaging/scripts/no-test-build.sh "$program"
packaging/scripts/notices.py check >&2

# The program and both packages contain the committed modules. Without the compilers, `check` would only report a skip.
packaging/scripts/wasm.sh compilers >&2
packaging/scripts/wasm.sh check >&2

rm -rf "$out"
mkdir -p "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

packaging/scripts/source.sh copy "$work/source/dta-$version"
tar -c -C "$work/source" --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --mode=a-s,u=rwX,go=rX \
  --owner=0 --group=0 --numeric-owner "dta-$version" | gzip -9n >"$out/dta-$version.tar.gz"
# The clients are packed from that archive, so that no stray file and no file's mode here gets into them.
tar -xzf "$out/dta-$version.tar.gz" -C "$work"
clients=$work/dta-$version/clients
packaging/scripts/clients.sh python
packaging/scripts/ci-tools.sh node
python=$PWD/target/clients/bin/python tools=$PWD/target/tools
(cd "$clients/python" && "$python" -B -c 'import sys, flit_core.buildapi as flit; flit.build_wheel(sys.argv[1])' "$out")
(cd "$clients/javascript" && PATH=$tools:$PATH npm pack --offline --ignore-scripts --silent --pack-destination "$out" >/dev/null)

# A holder must not get the page from a D-TA's operator, so the Debian package does not have it.
packaging/scripts/wasm.sh holder >&2
cp target/dta-holder.html "$out"

packaging/build.sh ${program:+"$program"} >&2
packaging/rpm.sh >&2
cp target/deb/*.deb target/rpm/*.rpm "$out"
tar -c -C target/deb/root/usr/share/doc/dta --transform "s/^book/dta-book-$version/" \
  --sort=name --owner=0 --group=0 --numeric-owner book | gzip -9n >"$out/dta-book-$version.tar.gz"

cd "$out"
chmod 644 ./*
sha256sum -- * >"$work/SHA256SUMS"
cp "$work/SHA256SUMS" .
printf '\n== target/dist/SHA256SUMS\n'
cat SHA256SUMS
