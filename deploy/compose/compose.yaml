# Three nodes with backups. It needs Compose 2.24, and Docker's plugin buildx for the image.
# See docs/guide/setup/containers.rst.
#
#   docker compose run --rm init    once, before the first start: TLS and encrypted backups
#   docker compose up --detach
#
# Without init, the nodes halt and create no cluster. The ports are published on loopback only.
# Before Docker 28, other machines of the local network can reach them even so.
name: e2d

x-node: &node
  image: localhost/e2d
  # It is built once, for etcd-0.
  pull_policy: never
  # init writes this file. Compose then stops with a message if .env is lost.
  env_file: [{path: node/compose.env, required: false}]
  command: [run, -c, /etc/e2d/e2d.yaml, --listen, all]
  restart: unless-stopped
  # A node hands over its leadership and stores the last writes before it stops.
  stop_grace_period: 2m
  logging: {driver: json-file, options: {max-size: 10m, max-file: "5"}}
  read_only: true
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  # Healthy means that etcd serves, for `up --wait` and for `condition: service_healthy`.
  healthcheck:
    test: [CMD, curl, -sS, --fail-with-body, --max-time, "8", --unix-socket, /tmp/e2d.sock,
           --noproxy, localhost, "http://localhost/readyz"]
    interval: 5s
    timeout: 10s
    start_period: 5m

x-mounts:
  # A directory, since a mounted file misses the edits of programs that save by renaming.
  - &configuration ${E2D_CONFIG:-./config}:/etc/e2d:ro,z
  - &backups ${E2D_BACKUPS:-backups}:/var/backups/e2d

services:
  etcd-0:
    <<: *node
    build: &build {context: ../.., dockerfile: packaging/Containerfile}
    hostname: etcd-0
    ports: ["127.0.0.1:${E2D_PORT_0:-2379}:2379"]
    volumes: [*configuration, *backups, "etcd-0:/var/lib/e2d"]
  etcd-1:
    <<: *node
    hostname: etcd-1
    ports: ["127.0.0.1:${E2D_PORT_1:-12379}:2379"]
    volumes: [*configuration, *backups, "etcd-1:/var/lib/e2d"]
  etcd-2:
    <<: *node
    hostname: etcd-2
    ports: ["127.0.0.1:${E2D_PORT_2:-22379}:2379"]
    volumes: [*configuration, *backups, "etcd-2:/var/lib/e2d"]
  init:
    # With a profile, `up` leaves it out.
    profiles: [init]
    image: localhost/e2d
    pull_policy: never
    build: *build
    # Only root can give the keys to the nodes' user, and keep/ to you.
    user: "0"
    network_mode: none
    environment: {E2D_COMPOSE_PROJECT: "${COMPOSE_PROJECT_NAME}"}
    entrypoint: [sh, /compose/init.sh]
    volumes: [".:/compose:z", *backups, "etcd-0:/var/lib/e2d", "etcd-1:/volumes/1", "etcd-2:/volumes/2"]

volumes:
  etcd-0:
  etcd-1:
  etcd-2:
  backups:
