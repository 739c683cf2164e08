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

is_new=false
if [ ! -e keep ]; then
    is_new=true
    e2d init --peers etcd-0,etcd-1,etcd-2 --store /var/backups/e2d --out-dir /tmp/new >/dev/null
    chown -R --reference=. /tmp/new/keep
    cp -rpT /tmp/new/keep config/keep.new
    mv config/keep.new keep
elif ! grep -qs etcd-0 keep/node/e2d.yaml || [ ! -f keep/node/pki/ca.key ]; then
    echo "keep/ is incomplete, or not of a cluster in Compose: move it away" >&2
    exit 1
fi
cp -rp --backup=numbered keep/node/* config
chown -R e2d: config/pki

echo "Wrote config/pki/ and a new config/e2d.yaml. The old file is beside it: repeat any edits."
echo "A client certificate is in keep/client/."
echo "Move keep/ to a safe place: if this host is lost, only its keys decrypt the backups."
if ! $is_new; then
    sed -i 's/^recovery:$/&\n  requireSnapshot: true/' config/e2d.yaml
    echo "The keys are those of your earlier cluster, so the nodes wait for its backups."
    echo "Name its store again, in config/e2d.yaml or as E2D_BACKUPS in .env."
fi
echo "Then run: docker compose up --detach"
