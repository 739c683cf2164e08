#!/bin/sh
# Gives a new cluster mutual TLS and encrypted backups: docker compose run --rm init
set -eu
cd /compose

for used in config/pki /var/lib/e2d/*; do
    if [ -e "$used" ]; then
        echo "$used already exists, and init is only for a new cluster."
        echo "To keep the cluster, see docs/guide/setup/containers.rst."
        echo "To start over, DELETING ALL ITS DATA, its keys and the volume of backups, run:"
        echo "     docker compose down --volumes"
        if [ -e config/pki ]; then
            echo "     docker compose run --rm --entrypoint rm init -r /compose/config/pki"
        fi
        echo "Then move keep/ away if it is here, and run init again."
        echo "If the backups are in another store, give the new cluster an empty one."
        exit 1
    fi
done >&2

is_new=false
if [ ! -e keep ]; then
    is_new=true
    e2d init --peers etcd-0,etcd-1,etcd-2 --store /var/backups/e2d --out-dir /tmp/new >/dev/null
    sed -i '/^To test the backups:/,$d' /tmp/new/keep/README
    cat >>/tmp/new/keep/README <<'EOF'
The commands above need e2d on this machine. Run those below in deploy/compose.

To test the backups, and then that escrow.key decrypts them:
     docker compose exec etcd-0 e2d snapshot verify --drill
     docker compose exec -T etcd-0 sh -c 'k=$(mktemp); trap "rm $k" EXIT; cat >$k; e2d snapshot verify --key $k' <keep/escrow.key

If the host is lost, copy this directory to deploy/compose/keep on a new one.
Then run init, which uses these keys:
     docker compose run --rm init
Name the same store again, in config/e2d.yaml or as E2D_BACKUPS in .env, and run:
     docker compose up --detach
The nodes restore the cluster, or this says what they need:
     docker compose exec etcd-0 e2d status
EOF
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

echo "Wrote config/pki/ and a new config/e2d.yaml. The old file is now config/e2d.yaml.~NUMBER~."
echo "If you had changed settings in the old file, copy them to the new one."
echo "A client certificate is in keep/client/."
echo "Move keep/ to a safe place: if this host is lost, only its keys decrypt the backups."
if ! $is_new; then
    echo "keep/ was already here, so the nodes wait for the backups of its cluster."
    echo "Name its store again, in config/e2d.yaml or as E2D_BACKUPS in .env."
    echo "If that cluster never ran, as after an interrupted init, it has no backups:"
    echo "delete the line 'requireSnapshot: true' from config/e2d.yaml to start empty."
fi
echo "Then run: docker compose up --detach"
