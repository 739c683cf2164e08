"""
The steps with which k3s or RKE2 restores a snapshot.

Note [Cluster reset]: these servers name their members themselves, and keep their CAs in
etcd. Only their own restore writes those back to disk. But it does not raise the
revision (``Restore`` in k3s's ``pkg/etcd/etcd.go``, which RKE2 shares), so it gets a
snapshot whose revision is raised already.
"""

from __future__ import annotations

from e2d.advice import quoted
from e2d.cli.backups.applications import KUBERNETES_WARNING, wait_lines
from e2d.cli.init.distributions import KUBERNETES, Distribution
from e2d.cli.init.instructions import wrapped
from e2d.status.restore_notes import RESTART_CACHES

# ``pkg/cli/server/server.go`` refuses a reset with ``server``, or without a token.
# With ``etcd-s3`` in the configuration, the path would be looked up in the bucket.
_STEPS = """
{warning}

{needs}
On a fresh machine, install {name} without starting it, and put that file and the old
configuration back. If the token was rotated, use the one from the time of the backup.

1. Run this on ALL servers. It kills their containers too. So that no pod runs twice,
also run it on every worker that has pods with volumes, or others that must run only
once. Power off such a machine if you cannot reach it.
  {stop}
{wait}\
2. On this server only, remove any "server:" from {config}.
Then run this, adding any flags of the service except --server. It keeps the old data:
  {reset}
3. When it says to restart without --cluster-reset, put "server:" back, and run:
  {start}
4. Each OTHER server needs the token, and a "server:" or --server that leads to this
one, or it would create an empty cluster. Then run there, on one at a time:
  (test ! -e {data} || {move}) && {start}
5. On ALL workers, since their caches are newer than the data:
  {restart}
Also restart any controller that kept running, and delete the Nodes of lost machines.
{clients}.
Delete {snapshot}: it is not encrypted.
Running backup agents continue by themselves; on a fresh machine, start e2d-agent."""


def reset_steps(
    distribution: Distribution, snapshot: str, label: str, wait_seconds: int = 0
) -> list[str]:
    """
    Instructions for restoring a snapshot file. Shell commands are indented.

    :param label: the suffix for the other servers' old data.
    """
    program = distribution.program
    assert program is not None
    stop = distribution.stop
    reset = [program, "server", "--cluster-reset", "--etcd-s3=false"]
    if distribution not in KUBERNETES:
        stop = f"{program.upper()}_DATA_DIR={quoted(distribution.root)} {stop}"
        reset += ["--data-dir", distribution.root]
    data = f"{distribution.root}/server/db"
    return _STEPS.format(
        warning=KUBERNETES_WARNING,
        needs="\n".join(wrapped(distribution.not_in_backups)),
        name=distribution.name,
        restart=quoted("systemctl", "restart", f"{program}-agent"),
        config=f"/etc/rancher/{program}/config.yaml",
        stop=stop,
        wait="".join(f"{line}\n" for line in wait_lines(wait_seconds)),
        reset=quoted(*reset, "--cluster-reset-restore-path", snapshot),
        start=distribution.start,
        data=quoted(data),
        move=quoted("mv", "-T", data, f"{data}-old-{label}"),
        snapshot=snapshot,
        clients=RESTART_CACHES,
    ).splitlines()
