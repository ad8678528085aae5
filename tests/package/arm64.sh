#!/usr/bin/env bash
# Compiles the programs for arm64, packs them as trials, and tries them in an arm64 Debian under emulation.
# Needs root, Linux 6.7 and x86-64. A further run takes that Debian and the compiled files from `target`.
#   arm64.sh           every step
#   arm64.sh STEP...   these steps, with what the earlier ones have left
set -euo pipefail
cd -P "$(dirname "$0")/../.."
steps=(debian compile vectors packages demo fixtures image)
triple=aarch64-unknown-linux-gnu
built=$PWD/target/quick/$triple/release
work=$PWD/target/arm64
# The packages are installed in a copy, so that each run begins with a clean Debian.
clean=$work/debian
root=$work/root
PATH+=:/usr/sbin:/sbin

refuse() { printf 'error: %s\ntry: %s\n' "$1" "$2" >&2; exit 1; }
quietly() { "$@" >"$work/log" 2>&1 || { tail -n 40 "$work/log"; exit 1; }; }

# --- Emulation -----------------------------------------------------------------------------------

# emulating COMMAND...: runs it where arm64 programs start by themselves. The handler for them exists only in a new user
# namespace, and no process or mount outlives the command. The Cortex-A72 has only the first version of the architecture.
emulating() {
  QEMU_CPU=cortex-a72 unshare --user bash -c 'until grep -q . /proc/self/gid_map; do sleep 0.1; done; exec "$@"' - \
    unshare --mount --pid --fork --kill-child --mount-proc bash -ec '
      mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
      printf %s ":aarch64:M:18:\xb7\x00::target/qemu-user-static/usr/bin/qemu-aarch64-static:F" >/proc/sys/fs/binfmt_misc/register
      "$@"; exit' - "$@" &
  emulator=$!

  # The packages make users, so the namespace needs every id. Only a process outside can grant that.
  while [ "/proc/$emulator/ns/user" -ef /proc/self/ns/user ]; do sleep 0.1; done
  echo '0 0 4294967295' | tee "/proc/$emulator"/{uid,gid}_map >/dev/null
  wait "$emulator"
}
# A job in the background ignores Ctrl-C.
trap 'jobs -pr | xargs -r kill -KILL' EXIT

# inside ROOT COMMAND...: runs it in that Debian, which has only a loopback network, and can read this checkout.
inside() {
  emulating unshare --net bash -ec '
    ip link set lo up
    mount -t proc proc "$0/proc"
    mount --rbind /dev "$0/dev"
    mount --bind --mkdir -o ro . "$0$PWD"
    exec env -i QEMU_CPU="$QEMU_CPU" HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$0" env -C "$PWD" "$@"' "$@"
}

# --- The steps -----------------------------------------------------------------------------------

step_debian() {
  local packages=systemd,softhsm2,openssl,ca-certificates,curl,jq,python3,rpm
  if ! grep -qsxF $packages "$clean/complete"; then
    rm -rf --one-file-system "$clean"
    quietly debootstrap --foreign --arch=arm64 --variant=minbase --include=$packages bookworm "$clean"
    # A user namespace cannot make devices. So debootstrap must not try to, and Buildah must find none to copy.
    quietly emulating env container=lxc chroot "$clean" /debootstrap/debootstrap --second-stage
    find "$clean/dev" -type c -delete
    rm "$clean"/var/cache/apt/archives/*.deb
    echo '127.0.0.1 localhost' >"$clean/etc/hosts"
    echo $packages >"$clean/complete"
  fi

  [ "$(inside "$clean" uname -m)" = aarch64 ]
  echo "ok an arm64 Debian 12 runs"
}

step_compile() {
  local how=(--release --locked --config .cargo/quick.toml --target "$triple")
  [ -d "$(rustc --print sysroot)/lib/rustlib/$triple" ] || rustup target add $triple
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc

  # Unlike a release, this builds both programs at once, so that no crate is compiled twice for them.
  cargo build "${how[@]}" --package dta --package authority --bins
  cargo test "${how[@]}" --package mpin --test all --no-run --message-format json-render-diagnostics |
    jq -r '.executable // empty' >"$work/mpin-tests"
}

step_vectors() {
  quietly inside "$clean" env -C crates/mpin "$(cat "$work/mpin-tests")" known_answers:: login_vectors:: encodings::
  sed -n 's/^test result: ok\. \([1-9][0-9]*\) passed.*/ok \1 tests of the vectors of mpin pass/p' "$work/log" | grep .
}

# fresh COMMAND...: runs an installer in a new copy of the Debian, and checks what it has installed.
fresh() {
  rm -rf --one-file-system "$root"
  cp -a "$clean" "$root"
  quietly inside "$root" "$@"

  grep -q ^dta-authority: "$root/etc/passwd"
  has_the_programs "$root"
  quietly inside "$root" dta --version
}

has_the_programs() {
  cmp "$built/dta" "$1/usr/bin/dta"
  cmp "$built/dta-authority" "$1/usr/bin/dta-authority"
  cmp packaging/notices/programs.txt "$1/usr/share/dta/NOTICES.txt"
}

step_packages() {
  # build.sh has the program write its manual pages.
  quietly emulating env QEMU_LD_PREFIX=/usr/aarch64-linux-gnu packaging/build.sh "$built/dta" "$work/deb"
  quietly packaging/rpm.sh "$work/deb/root" "$work/rpm"

  # rpm does not know of Debian's packages. It still checks the architecture.
  fresh rpm --install --nodeps "$work"/rpm/dta-*.aarch64.rpm
  echo "ok rpm installs the RPM"
  fresh dpkg --install "$work"/deb/dta_*_arm64.deb
  echo "ok dpkg installs the Debian package"
}

step_demo() {
  quietly inside "$root" dta demo --dir /root/demo --once
  grep -q 'Every step passed' "$work/log"
  echo "ok the installed program passes every step of the demo"
}

# Restores a D-TA, and the backup folders of two D-TAs and a login. The list of fixtures has the newest last.
step_fixtures() {
  local kind commit
  for kind in '' -folders; do
    commit=$(sed -n "s/^ *(\"\([0-9a-f]*\)\", \"$kind\", [0-9]*),\$/\1/p" tests/system/compat/mod.rs | tail -n 1)
    inside "$root" "tests/compat/open$kind.sh" /usr/bin/dta "tests/compat/$commit$kind.tar.gz"
  done
}

# Builds the last stage of the Dockerfile on the same Debian. Buildah's chroot needs no cgroups.
step_image() {
  local store=$work/image
  local buildah=(env BUILDAH_ISOLATION=chroot buildah --root "$store/root" --runroot "$store/run" --storage-driver vfs)
  rm -rf --one-file-system "$store"
  install -Dt "$store/built/out" "$built"/dta{,-authority}

  quietly "${buildah[@]}" from --name base scratch
  quietly "${buildah[@]}" add base "$clean" /
  quietly "${buildah[@]}" config --arch arm64 --env QEMU_CPU=cortex-a72 base
  quietly "${buildah[@]}" commit --rm base "$(sed -n 's/^FROM \(debian:[^ ]*\).*/\1/p' Dockerfile)"
  quietly emulating "${buildah[@]}" build --arch arm64 --format docker --pull-never --build-context "build=$store/built" --tag dta .

  quietly "${buildah[@]}" from --arch arm64 --pull-never --name trial dta
  has_the_programs "$("${buildah[@]}" mount trial)"
  quietly emulating "${buildah[@]}" run trial dta --version
  rm -rf --one-file-system "$store"
  echo "ok the image builds, and its program starts"
}

[ "$(uname -m)" = x86_64 ] || { echo "not run: only x86-64 needs to emulate arm64"; exit; }
[ $# != 0 ] || set -- "${steps[@]}"
for step; do
  [[ " ${steps[*]} " == *" $step "* ]] || refuse "there is no step '$step'" "one of these: ${steps[*]}"
done
[ "$(id -u)" = 0 ] || refuse "a Debian root can only be made by root" "run this as root"
unshare --map-root-user --mount mount -t binfmt_misc none /proc/sys/fs/binfmt_misc ||
  refuse "a user namespace cannot have its own binfmt_misc here" "Linux 6.7 or newer, outside a container"

packaging/scripts/prerequisites.sh arm64
mkdir -p "$work"
for step; do
  began=$SECONDS
  "step_$step"
  echo "   the step $step took $((SECONDS - began)) s"
done
