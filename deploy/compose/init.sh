#!/bin/sh
# Gives a new cluster mutual TLS and encrypted backups: docker compose run --rm init
set -eu
cd /compose

for used in keep config/pki /var/lib/e2d/*; do
    if [ -e "$used" ]; then
        echo "$used already exists, and init is only for a new cluster;" \
            "see docs/guide/setup/containers.rst" >&2
        exit 1
    fi
done

e2d init --peers etcd-0,etcd-1,etcd-2 --store /var/backups/e2d --out-dir /tmp/new >/dev/null
chown -R --reference=. /tmp/new/keep
cp -rp /tmp/new/keep .
cp -rp --backup=numbered keep/node/* config
chown -R e2d: config/pki

echo "Wrote config/e2d.yaml, config/pki/ and keep/. A client certificate is in keep/client/."
echo "Move keep/ to a safe place: if this host is lost, only its keys decrypt the backups."
echo "Then run: docker compose up --detach"
