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
    echo "keep/ is incomplete, or belongs to a cluster that this script did not set up." \
        "Put the right keep/ here, or move it away to create a new cluster." >&2
    exit 1
fi

# The files are finished aside, so that an interrupt leaves none half-made in config/.
staged=config/node.new
rm -rf $staged
cp -rpH keep/node $staged
if ! $is_new; then
    grep -q '^recovery:' $staged/e2d.yaml || sed -i '$a recovery:' $staged/e2d.yaml
    sed -i '/^  requireSnapshot:/d; s/^recovery:$/&\n  requireSnapshot: true/' $staged/e2d.yaml
    if ! grep -q '^  requireSnapshot: true' $staged/e2d.yaml; then
        rm -r $staged
        echo "Put 'recovery:' on a line of its own in keep/node/e2d.yaml, and run init again." >&2
        exit 1
    fi
fi
chown -R e2d: $staged/pki
# pki/ follows e2d.yaml: until it is there, init can be run again.
mv --backup=numbered $staged/* config
rm -r $staged

echo "Wrote config/pki/ and a new config/e2d.yaml. The old file is beside it, with a number."
echo "If you had changed settings in the old file, copy them to the new one."
echo "A client certificate is in keep/client/."
echo "Move keep/ to a safe place: if this host is lost, only its keys decrypt the backups."
if ! $is_new; then
    echo "The keys are those of your earlier cluster, so the nodes wait for its backups."
    echo "Name its store again, in config/e2d.yaml or as E2D_BACKUPS in .env."
fi
echo "Then run: docker compose up --detach"
