#!/bin/sh
# Gives a new cluster mutual TLS and encrypted backups: docker compose run --rm init
set -eu
cd /compose

for used in config/pki /var/lib/e2d/*; do
    if [ -e "$used" ]; then
        echo "$used already exists, and init is only for a new cluster;" \
            "see docs/guide/setup/containers.rst" >&2
        exit 1
    fi
done

if [ -e keep ]; then
    echo "Using the keys in keep/, so that the nodes can restore that cluster's backups."
else
    e2d init --peers etcd-0,etcd-1,etcd-2 --store /var/backups/e2d --out-dir /tmp/new >/dev/null
    chown -R --reference=. /tmp/new/keep
    cp -rp /tmp/new/keep .
fi
cp -rp --backup=numbered keep/node/* config
chown -R e2d: config/pki

echo "Wrote config/pki/ and a new config/e2d.yaml. The old file is beside it: repeat any edits."
echo "A client certificate is in keep/client/."
echo "Move keep/ to a safe place: if this host is lost, only its keys decrypt the backups."
echo "Then run: docker compose up --detach"
