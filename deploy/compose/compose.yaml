# Three nodes with backups. Building the image needs Docker's plugin buildx.
# See docs/guide/setup/containers.rst.
#
#   docker compose run --rm init    once, before the first start: TLS and encrypted backups
#   docker compose up --detach
#
# Without init there is no TLS and no password, so the ports are published on loopback only.
# Before Docker 28, other machines of the local network can reach them even so.
name: e2d

x-node: &node
  image: localhost/e2d
  # It is built once, for etcd-0.
  pull_policy: never
  # With init's e2d.yaml the data is in /var/lib/e2d, and with the one in git it is in data/
  # below that. If git puts its file back, a node must not take its volume for empty.
  entrypoint:
    - sh
    - -c
    - |
      if [ "$$*" = "run -c /etc/e2d/e2d.yaml" ] && [ -d /var/lib/e2d/e2d ] &&
          ! grep -Eq '^[^#]*(portable|dataDir)' /etc/e2d/e2d.yaml; then
        echo "config/e2d.yaml is not the file that init wrote for this cluster; git may have" \
          "replaced it. The data is unchanged. Put the file back with 'git stash pop'," \
          "or copy keep/node/e2d.yaml and add the settings that you had changed." >&2
        exit 2
      fi
      exec tini -s -- e2d "$$@"
    - sh
  command: [run, -c, /etc/e2d/e2d.yaml]
  restart: unless-stopped
  # A node hands over its leadership and stores the last writes before it stops.
  stop_grace_period: 2m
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
  - &configuration ./config:/etc/e2d:ro,z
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
    entrypoint: [sh, /compose/init.sh]
    volumes: [".:/compose:z", *backups, "etcd-0:/var/lib/e2d"]

volumes:
  etcd-0:
  etcd-1:
  etcd-2:
  backups:
