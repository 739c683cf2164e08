"""What can happen to a fleet. Each event begins and ends with three voters."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import pairwise

from attrs import frozen

from tests.harness.clouds.fleet.deployment import SIZE, Fleet
from tests.harness.clouds.fleet.group import GroupInstance
from tests.harness.clouds.opentofu import publish_image
from tests.harness.packaging.bundle import HOST
from tests.harness.snapshots.steady_writes import Write
from tests.options import scaled

Instances = Sequence[GroupInstance]

_DPKG = "/etc/dpkg/dpkg.cfg.d/broken"
_CANNOT_INSTALL = {_DPKG: "pre-invoke=false\n"}

_ETCD_CRASHES = {
    _DPKG: 'post-invoke="sh /etc/break-etcd"\n',
    "/etc/break-etcd": """
        for etcd in $(find /opt/e2d -name etcd -type f -size +1M); do
            mv "$etcd" "$etcd.real"
            install /etc/broken-etcd "$etcd"
        done
    """,
    "/etc/broken-etcd": """#!/bin/sh
        case $1 in --version | --help) exec "$(readlink -f "$0").real" "$1" ;; esac
        kill -ILL $$
    """,
    # Otherwise the instance tries for ten minutes.
    "/etc/systemd/system/e2d-lifecycle.service.d/sooner.conf": (
        f"[Service]\nEnvironment=PATIENCE={scaled(30):.0f}\n"
    ),
}
"""Its etcd tells its version, so only a real start shows the fault."""


@frozen(kw_only=True)
class Outcome:
    """
    What an event did. Times are of ``time.perf_counter``.

    :param before: the voters, the leader first.
    :param promised_seconds: the least loss that a status had announced before.
    :param writes: all that etcd acknowledged, from just before the event to its end.
    :param lost: the writes that it has cost, earlier ones included.
    """

    began: float
    before: Instances
    launched: Instances
    after: Instances
    promised_seconds: float
    writes: Sequence[Write]
    lost: Sequence[Write]

    def longest_outage(self) -> tuple[float, float]:
        """The two successive writes that were furthest apart: their times."""
        times = pairwise(write.answered for write in self.writes)
        return max(times, key=lambda pair: pair[1] - pair[0])


def play(fleet: Fleet, event: str) -> Outcome:
    """Let one of `EVENTS` happen, and wait until the fleet has dealt with it."""
    before = fleet.settle()
    promised = min(
        fleet.wait("the status names a loss", partial(_loss_seconds, instance))
        for instance in before
    )
    first_instance = len(fleet.group.instances)
    first_write = len(fleet.writer.writes) - 1
    older = fleet.writer.keys()
    fleet.log(f"=== {event}")
    began = time.perf_counter()
    EVENTS[event](fleet, before)
    after = fleet.settle()
    fleet.writer.next_write()
    writes = fleet.writer.writes[first_write:]
    missing = (older | {write.key for write in writes}) - fleet.writer.keys()
    outcome = Outcome(
        began=began,
        before=before,
        launched=fleet.group.instances[first_instance:],
        after=after,
        promised_seconds=promised,
        writes=writes,
        lost=[write for write in fleet.writer.writes if write.key in missing],
    )
    last, first = outcome.longest_outage()
    fleet.log(f"longest outage: {first - last:.1f} s, from second {last - began:.1f}")
    return outcome


def _loss_seconds(instance: GroupInstance) -> float | None:
    return instance.status()["snapshots"]["loss_seconds"]


def _refresh(files: Mapping[str, str], fleet: Fleet, _voters: Instances) -> None:
    image = publish_image(HOST)
    fleet.group.images[image] = files
    known = len(fleet.group.refreshes)
    fleet.tofu.apply(image_id=image)
    fleet.wait("the refresh ends", lambda: fleet.group.refreshes[known:])
    # Later events apply this image_id again.
    del fleet.group.images[image]


def _lose_two(fleet: Fleet, voters: Instances) -> None:
    fleet.group.lose(*voters[:2])


def _lose_three(fleet: Fleet, voters: Instances) -> None:
    """The old instances are still shutting down when the new nodes look for them."""

    def have_looked() -> bool:
        plans = [instance.status().get("plan") for instance in fleet.group.wanted()]
        # Only the backups can have told them these names.
        return len(plans) == SIZE and any(
            voter.name in str(plans) or voter.id in str(plans) for voter in voters
        )

    fleet.group.holds_shutdowns = True
    fleet.group.lose(*voters)
    fleet.wait("the new nodes wait for the old ones", have_looked)
    fleet.group.holds_shutdowns = False


def _scale_to_zero(fleet: Fleet, voters: Instances) -> None:
    fleet.tofu.apply(running=False)
    fleet.wait("all have ended", lambda: all(v.state == "Terminated" for v in voters))
    # An hour passes, in which the hooks of instances that were lost earlier time out.
    fleet.group.expire_hooks()
    instances = fleet.group.instances
    fleet.wait(
        "none is listed", lambda: all(i.state == "Terminated" for i in instances)
    )
    fleet.group.forget()
    fleet.tofu.apply(running=True)


def _interrupt(fleet: Fleet, voters: Instances) -> None:
    """The group learns of it late, so the node has to act on the notice itself."""
    fleet.group.give_spot_notice(voters[0])
    fleet.wait(
        "the cluster waits for a successor",
        lambda: any(v.status()["plan"]["code"] == "E2D-W20" for v in voters),
    )
    fleet.group.recommend_rebalance(voters[0])
    fleet.wait("the instance ends", lambda: not voters[0].has_power)


def _reboot(_fleet: Fleet, voters: Instances) -> None:
    voters[0].host.reboot()


EVENTS: dict[str, Callable[[Fleet, Instances], None]] = {
    "refresh": partial(_refresh, {}),
    "broken-install": partial(_refresh, _CANNOT_INSTALL),
    "broken-etcd": partial(_refresh, _ETCD_CRASHES),
    "two-lost": _lose_two,
    "zero": _scale_to_zero,
    "three-lost": _lose_three,
    "spot": _interrupt,
    "reboot": _reboot,
}
"""An event that does not hit all instances hits the leader."""
