# For a tag such as v1.2.3: runs the gate, builds for x86-64 and arm64, attests every file, and drafts the release.
# With the attestation, a holder can trust the holder's page without trusting whoever handed it over.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/gate.yml

  # No job that builds takes anything from a cache, which another run could have filled.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "error: the tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version" >&2
            exit 1
          fi
      - name: Build
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          make dist
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  # The other files of `make dist` serve every processor.
  packages-arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          make package
          mkdir target/dist
          cp target/deb/*_arm64.deb target/rpm/*.aarch64.rpm target/dist
          cd target/dist
          sha256sum dta* >SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: dist-arm64
          path: target/dist
          if-no-files-found: error

  # This job needs the runner's Docker, so it does not run in a container.
  image:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build
        # Only a shell that is named here gets `pipefail`.
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg DTA_COMMIT="$(packaging/scripts/source.sh commit)" --tag dta --tag "dta:$version" .
          docker run --rm dta --version
          mkdir -p target/dist
          cd target/dist
          docker save dta | gzip -n >"dta-image-$version-${{ matrix.architecture }}.tar.gz"
          sha256sum dta* >SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: dist-image-${{ matrix.architecture }}
          path: target/dist
          if-no-files-found: error

  # Only this job may sign, and it runs no code of the project or of its dependencies.
  attest:
    needs: [gate, build, packages-arm64, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: built
      - name: Gather the files under one list of checksums
        run: |
          mkdir dist
          for job in dist dist-arm64 dist-image-amd64 dist-image-arm64; do
            mv "built/$job"/dta* dist
            cat "built/$job/SHA256SUMS" >>dist/SHA256SUMS
          done
          cd dist
          # `sha256sum --check` would pass a file that no list names.
          diff <(sha256sum dta* | sort) <(sort SHA256SUMS)
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - name: Draft the release
        run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes "docs/releases/${GITHUB_REF_NAME#v}.md says what this release brings."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
