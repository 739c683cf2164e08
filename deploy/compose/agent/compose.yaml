# Backups for the etcd of your own Compose file. Paste each section into that file, and
# check the lines marked "yours". It needs Compose 2.24, the image from `make image`, and a
# passphrase for the backups: see docs/guide/setup/agent-compose.rst.
services:
  e2d-agent:
    image: localhost/e2d
    pull_policy: never
    hostname: e2d-agent
    # Compose then stops the agent first, and it stores etcd's last writes.
    depends_on: [etcd] # yours: etcd's service
    networks: [default] # yours: a network of that service
    restart: unless-stopped
    stop_grace_period: 2m
    mem_limit: 512m
    logging: {driver: json-file, options: {max-size: 10m, max-file: "5"}}
    # Not read_only, since Compose copies the configuration into the container.
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    configs: [{source: e2d, target: /etc/e2d/e2d.yaml}]
    secrets: [e2d-passphrase]
    volumes: ["e2d-agent:/var/lib/e2d", "e2d-backups:/var/backups/e2d"]
    # Healthy means that the backups are current.
    healthcheck:
      test: [CMD, curl, -sS, --fail-with-body, --max-time, "8", --unix-socket, /tmp/e2d.sock,
             --noproxy, localhost, "http://localhost/readyz"]
      interval: 5s
      timeout: 10s
      start_period: 5m

  # A shell for restores. Only this service has etcd's volume, and `up` leaves it out.
  e2d-restore:
    profiles: [e2d-restore]
    image: localhost/e2d
    pull_policy: never
    entrypoint: [bash]
    # Only root can both read the backups and give files to etcd's user.
    user: "0"
    configs: [{source: e2d, target: /etc/e2d/e2d.yaml}]
    secrets: [e2d-passphrase]
    environment:
      ETCD_DATA_DIR: /etcd-data # yours: etcd's --data-dir
    volumes:
      - etcd-data:/etcd-data # yours: as in etcd's service
      - e2d-backups:/var/backups/e2d:ro

configs:
  e2d:
    content: |
      apiVersion: e2d.crit.sh/v1beta1
      kind: BackupAgent
      # Not the service's name, which other projects on the network may have too.
      clientAddr: ${COMPOSE_PROJECT_NAME}-etcd-1:2379 # yours: one member's container
      dataDir: /var/lib/e2d
      snapshot:
        file: file:///var/backups/e2d/
        encryption: true
        passphraseFile: /run/secrets/e2d-passphrase
      # Every user of the container can read these files, but it has only one.
      acknowledged: [E2D-W55 /run/secrets]

secrets:
  # Not a variable in .env, which git may track, and other services may read.
  e2d-passphrase: {file: e2d-secrets/passphrase}

volumes:
  e2d-agent:
  e2d-backups:
