# One D-TA: its HSM process, its authority and its proxy. docs/guide/operations/containers.md has the commands.
#
# The file .env beside this one can set:
#   DTA_NAME        the name that you give to `dta init`
#   DTA_PORT        the port in the D-TA's public name
#   DTA_HSM_IMAGE   the image dta with your HSM's PKCS#11 library added
#   DTA_MEMORY      the memory limit for each server

# Without a limit, Docker keeps a container's whole log.
x-logging: &logging
  driver: json-file
  options: { max-size: 20m, max-file: "5" }

x-server: &server
  image: dta
  restart: always
  logging: *logging
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  # Equal limits forbid swap, which would put secrets on a disk.
  mem_limit: ${DTA_MEMORY:-4g}
  memswap_limit: ${DTA_MEMORY:-4g}

services:
  hsm:
    <<: *server
    image: ${DTA_HSM_IMAGE:-dta-softhsm}
    user: dta-hsm
    command: [hsm, --config, "/etc/dta/${DTA_NAME:-east}/hsm.toml"]
    # For a real HSM, put the variables of hsm.env here. For a network HSM, also remove `network_mode`.
    environment:
      SOFTHSM2_CONF: /etc/dta/${DTA_NAME:-east}/softhsm2.conf
    network_mode: none
    volumes:
      - etc:/etc/dta:ro
      - run:/run/dta
      - tokens:/var/lib/dta-hsm

  authority:
    <<: *server
    user: dta-authority
    entrypoint: [/usr/bin/dta-authority]
    command: [--config, "/etc/dta/${DTA_NAME:-east}/authority.toml"]
    depends_on: [hsm]
    network_mode: none
    volumes:
      - etc:/etc/dta:ro
      - run:/run/dta
      - state:/var/lib/dta
      - anchor:/var/lib/dta-anchor
      - backups:/var/backups:ro

  proxy:
    <<: *server
    user: dta-proxy
    command: [proxy, --config, "/etc/dta/${DTA_NAME:-east}/proxy.toml"]
    depends_on: [authority]
    # Podman keeps the networks of Compose apart, so a login service on this machine could not reach the port on one of those.
    network_mode: bridge
    # IPv4 alone: Docker would relay all IPv6 callers from one private address.
    ports: ["0.0.0.0:${DTA_PORT:-8443}:8443"]
    volumes:
      - etc:/etc/dta:ro
      - run:/run/dta:ro

  # Runs one command of an operator: `docker compose run --rm tools doctor`. It sees this directory as /root.
  tools:
    image: ${DTA_HSM_IMAGE:-dta-softhsm}
    profiles: [tools]
    logging: *logging
    user: root
    working_dir: /root
    healthcheck: { disable: true }
    environment:
      DTA_START_WITH: docker compose up --detach
      # `dta init` checks that the published port is free, and `dta doctor` looks for the proxy there.
      DTA_PROXY_ADDRESS: "127.0.0.1:${DTA_PORT:-8443}"
    network_mode: host
    volumes:
      - .:/root
      - etc:/etc/dta
      - run:/run/dta
      - state:/var/lib/dta
      - anchor:/var/lib/dta-anchor
      - tokens:/var/lib/dta-hsm
      - backups:/var/backups

volumes:
  backups:
  etc:
  run:
  state:
  # A real D-TA needs this volume on another disk than `state`.
  anchor:
  tokens:
