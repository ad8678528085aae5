# The login service on one machine, behind nginx. docs/guide/operations/containers.md has the commands.

# Without a limit, Docker keeps a container's whole log. With `log_events`, the verifier's log has names and addresses.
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
  verifier:
    <<: *server
    user: dta-verifier
    command: [verifier]
    # It listens on no port. It calls the D-TAs, and the applications' back channels.
    networks: [apps]
    volumes:
      - etc:/etc/dta:ro
      - run:/run/dta-login
      - state:/var/lib/dta-login
      - backups:/var/backups:ro

  portal:
    <<: *server
    user: dta-portal
    command: [portal]
    depends_on: [verifier]
    networks:
      front: { ipv4_address: 10.89.6.3 }
      apps: {}
    volumes:
      - ./portal.toml:/etc/dta/login/portal.toml:ro
      - run:/run/dta-login:ro

  nginx:
    image: nginx:stable
    restart: always
    logging: *logging
    security_opt: [no-new-privileges]
    depends_on: [portal]
    # IPv4 alone: Docker would relay all IPv6 callers from one private address.
    ports: ["0.0.0.0:443:443"]
    networks:
      front: { ipv4_address: 10.89.6.2 }
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - ./tls:/etc/nginx/tls:ro

  console:
    <<: *server
    user: dta-console
    command: [console, --config, /etc/dta/login/console.toml]
    depends_on: [verifier]
    # Set CONSOLE_ADDRESS in the file .env to an IPv4 address of this machine that only the help desk reaches.
    ports: ["${CONSOLE_ADDRESS:-127.0.0.1}:8444:8444"]
    # It calls the login service by its public name, and no application needs to reach it.
    network_mode: bridge
    volumes:
      - etc:/etc/dta:ro
      - run:/run/dta-login:ro

  # Runs one command of an operator: `docker compose run --rm tools user list`. It sees this directory as /root.
  tools:
    image: dta
    profiles: [tools]
    logging: *logging
    user: root
    working_dir: /root
    healthcheck: { disable: true }
    environment:
      DTA_START_WITH: docker compose up --detach
      # `dta doctor` looks for the portal here.
      DTA_PORTAL_ADDRESS: portal:8080
    networks: [apps]
    volumes:
      - .:/root
      - etc:/etc/dta
      - run:/run/dta-login
      - state:/var/lib/dta-login
      - backups:/var/backups

# portal.toml and nginx.conf name these addresses too.
networks:
  front:
    ipam:
      config: [{ subnet: 10.89.6.0/29 }]
  # Your applications' containers join this one.
  apps:
    name: dta-login-apps
    ipam:
      config: [{ subnet: 10.89.7.0/24 }]

volumes:
  backups:
  etc:
  run:
  state:
