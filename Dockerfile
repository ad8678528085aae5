# syntax=docker/dockerfile:1
# One image for every role, each with its own user: `docker run --user dta-proxy IMAGE proxy --config FILE`.
# docs/guide/operations/containers.md explains how to build it, and how to run it with the files in packaging/containers.
#
# The image contains no PKCS#11 library. For the role `hsm`, mount the vendor's library or add it to an
# image built FROM this one. Configuration, PIN file and state are mounted, never copied in.

FROM rust:1.100-bookworm AS build
# The image has the C compiler that aws-lc, blst and SQLite need; nothing else is installed.
WORKDIR /src
COPY . .
# For `dta --version` from a checkout: --build-arg DTA_COMMIT=$(packaging/scripts/source.sh commit)
ARG DTA_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin dta \
 && cargo build --release --locked --package authority \
 && packaging/scripts/no-test-build.sh target/release/dta \
 && install -D -m 0755 -t /out target/release/dta target/release/dta-authority

FROM debian:12-slim
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/* \
 && groupadd --gid 10001 dta \
 && for user in 10001:dta-authority 10002:dta-hsm 10003:dta-proxy; do \
      useradd --uid "${user%:*}" --gid dta --home-dir /nonexistent --no-create-home \
              --shell /usr/sbin/nologin "${user#*:}" || exit; \
    done \
 && useradd --non-unique --uid 10001 --gid dta --home-dir /nonexistent --no-create-home --shell /usr/sbin/nologin dta \
 && for user in 10004:dta-verifier 10005:dta-portal 10006:dta-console; do \
      groupadd --gid "${user%:*}" "${user#*:}" \
      && useradd --uid "${user%:*}" --gid "${user#*:}" --home-dir /nonexistent --no-create-home \
                 --shell /usr/sbin/nologin "${user#*:}" || exit; \
    done \
 && install -d /var/lib/dta-login /run/dta-login \
 && install -d -o dta-verifier -g dta-verifier -m 0700 /var/lib/dta-login/login \
 && install -d -o dta-verifier -g dta-verifier /run/dta-login/login \
 && install -d -o dta-authority -g dta -m 0700 /var/lib/dta /var/lib/dta-anchor \
 && install -d -o root -g dta -m 1771 /run/dta
COPY --from=build /out/dta /out/dta-authority /usr/bin/
COPY packaging/healthcheck /usr/lib/dta/healthcheck
COPY LICENSE /usr/share/dta/LICENSE
COPY packaging/notices/programs.txt /usr/share/dta/NOTICES.txt
USER 10001:10001
# A sealed authority counts as healthy, because a restart would not unlock it.
HEALTHCHECK --interval=30s --timeout=10s --start-period=5m CMD ["/usr/lib/dta/healthcheck"]
VOLUME ["/var/lib/dta"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/dta"]
CMD ["--help"]
