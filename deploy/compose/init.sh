#!/bin/sh
# Gives a new cluster mutual TLS and encrypted backups: docker compose run --rm init
# Options are passed on to `e2d init`, such as --passwords.
set -eu
cd /compose
project=$E2D_COMPOSE_PROJECT
# The project that Compose takes here without -p.
usual=$(sed -n 's/^[^#]*COMPOSE_PROJECT_NAME *=[ "'\'']*\([a-z0-9_-]*\).*/\1/p' .env 2>/dev/null | tail -n 1)
usual=${usual:-e2d}
# Docker creates a directory that it is told to mount.
rmdir node 2>/dev/null || true
# A new volume gets the owner of its place in the image, and these places are not there.
for volume in /volumes/*; do
    if [ -d "$volume" ] && [ -z "$(ls -A "$volume")" ]; then
        chown --reference=/var/lib/e2d "$volume"
        chmod --reference=/var/lib/e2d "$volume"
    fi
done

# Whether a data directory has only the records of a node that halted before it had a member.
never_served() {
    [ "$(ls -A "$1")" = e2d ] && [ ! -e "$1/e2d/member" ] && [ ! -e "$1/e2d/joining" ]
}

# Up to e2d 1.5, init put the keys into config/.
for used in node config/pki /var/lib/e2d/* /volumes/*/*; do
    [ -e "$used" ] || continue
    if never_served "$used"; then continue; fi # left by `up` without init
    case $used in
        */e2d-temporary-*) continue ;; # left by a killed command
        /*) if [ -e keep ]; then continue; fi ;; # `e2d init` compares it with the data
    esac
    echo "$used already exists, and init is only for a new cluster."
    owner=$(sed -n 's/^# project: //p' node/compose.env 2>/dev/null || echo "$usual")
    if [ -e "./$used" ] && [ "$owner" != "$project" ]; then
        echo "The project $owner may use these keys. To add a second cluster, run init in"
        echo "another checkout, with other ports: see docs/guide/setup/containers.rst."
        exit 1
    fi
    if [ "$used" = config/pki ]; then
        echo "Another project may use these keys. Keep them if 'docker compose ls --all' lists"
        echo "one for this directory, or if you will start one again."
    elif [ ! -e "./$used" ]; then
        echo "That is a volume of the project $project, which may belong to another checkout:"
        echo "see 'docker compose ls --all'. To add a second cluster, put another"
        echo "COMPOSE_PROJECT_NAME and other ports into .env, and run init again."
        echo "If you have lost its checkout, put its keep/ here, and run init again."
    fi
    echo "To keep the cluster, see docs/guide/setup/containers.rst."
    echo "To start over, DELETING ALL ITS DATA, its keys and the volume of backups, run:"
    echo "     docker compose -p $project down --volumes"
    [ ! -e "./$used" ] || echo "     docker compose -p $project run --rm --entrypoint rm init -r /compose/$used"
    echo "Then move keep/ away if it is here, and run init again."
    echo "If the backups are in another store, give the new cluster an empty one."
    exit 1
done >&2

if [ "$project" != "$usual" ]; then
    echo "init would change .env, which the project $usual uses too. If that project has a"
    echo "cluster from this directory, run init in another checkout. Otherwise put the line"
    echo "COMPOSE_PROJECT_NAME=$project into .env, and run init again."
    exit 1
fi >&2

# An interrupt may stop `e2d init`, but not what has to follow it.
trap : INT TERM
yours=node
for name in keep .env; do [ -e $name ] || yours="$yours $name"; done
code=0
E2D_COMPOSE_VOLUMES=$(echo /var/lib/e2d /volumes/*)
export E2D_COMPOSE_VOLUMES
e2d init --peers etcd-0,etcd-1,etcd-2 --store /var/backups/e2d "$@" --out-dir . || code=$?
trap '' INT TERM
[ -e node ] || exit $code
cat >node/compose.env <<END
# project: $project
# Without .env, Compose would start the nodes with config/e2d.yaml, which has no TLS.
SELECTED=\${E2D_CONFIG:?put the line E2D_CONFIG=./node back into .env, with your other settings}
END
selected=$(grep -s E2D_CONFIG= .env | tail -n 1)
[ "$selected" = E2D_CONFIG=./node ] || printf '\nE2D_CONFIG=./node\n' >>.env
chmod go= .env # it may get the store's credentials
# shellcheck disable=SC2086 # a list of names
chown -R --reference=. $yours
chown -R e2d: node/pki
# Only you and the nodes may read node/. New files there get its group, also an editor's copies.
chown :e2d node node/e2d.yaml
chmod 2750 node
chmod 640 node/e2d.yaml
exit $code
