"""
How long writes fail while the instances of ``deploy/aws`` are replaced or lost.

OpenTofu applies the module to moto, and containers boot from its user data; see
``tests/harness/clouds/fleet``. One client writes 50 times a second through the
balancer, and gives each write two seconds. An outage is the time between two
acknowledged writes.

Where the cluster has to be restored, the outage's end is measured from the power-on of
the first new machine, and from the first start of e2d's service on one. The aim is held
against both. All machines unpack the package at once, on the same cores.

It needs root, and builds the package; ``E2D_DIST=build`` takes that of ``make dist``.

``python benchmarks/fleet.py [--event NAME]...``. The last line is JSON.
"""

from __future__ import annotations

import argparse
import gc
import json
import sys
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent))

from tests.harness.clouds.fleet.deployment import Fleet, fleet_missing
from tests.harness.clouds.fleet.events import EVENTS, Outcome, play

AIM_SECONDS = {
    "refresh": 3.0,
    "broken-install": 3.0,
    "broken-etcd": 3.0,
    "two-lost": 60.0,
    "zero": 45.0,
}
RESTORES = {"two-lost", "three-lost", "zero"}


def measure(event: str, outcome: Outcome) -> dict[str, float]:
    """The seconds that an event has cost, by the moment from which they count."""
    began, ended = outcome.longest_outage()
    if event not in RESTORES:
        return {"last write": ended - began}
    new = outcome.launched
    return {
        "start of e2d": ended - min(instance.service_started() for instance in new),
        "power-on": ended - min(instance.powered_on for instance in new),
    }


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--event", action="append", choices=EVENTS, help="instead of those with an aim"
    )
    events = parser.parse_args().event or AIM_SECONDS
    if missing := fleet_missing():
        print(f"nothing was measured: {missing}")
        return
    results = []
    with closing(Fleet()) as fleet:
        # A collection among moto's many objects would hold the writer up.
        gc.freeze()
        for event in events:
            outcome = play(fleet, event)
            print(f"{event}: {len(outcome.lost)} of {len(outcome.writes)} writes lost")
            aim = AIM_SECONDS.get(event)
            for since, seconds in measure(event, outcome).items():
                met = aim is None or seconds <= aim
                verdict = (
                    f"; aim: {aim:.0f} s, {'met' if met else 'MISSED'}" if aim else ""
                )
                print(
                    f"  no write for {seconds:.1f} s after the {since}{verdict}",
                    flush=True,
                )
                results.append(
                    {
                        "event": event,
                        "since": since,
                        "seconds": round(seconds, 1),
                        "aim_met": met,
                    }
                )
    all_met = all(result["aim_met"] for result in results)
    print(json.dumps({"benchmark": "fleet", "outages": results, "aim_met": all_met}))


if __name__ == "__main__":
    main()
