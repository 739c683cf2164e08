"""Compares counts with the record. As a program, it writes the record anew."""

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping

from tests.harness.counts.modules import count_modules
from tests.options import scaled
from tests.packaging.tree import ROOT

RECORD = ROOT / "tests/fixtures/counts.json"
REWRITE = ".venv/bin/python -m tests.harness.counts.record"

RISE_PERCENT = 10
FALL_PERCENT = 15
"""A record that is too high would hide the next rise."""

Counts = Mapping[str, Mapping[str, int]]


def count_minutes(mutation: str = "") -> Counts:
    """
    Run `tests.harness.counts.minutes`.

    :param mutation: Python statements to execute before.
    """
    program = f"from tests.harness.counts.minutes import main\n{mutation}\nmain()"
    done = subprocess.run(
        [sys.executable, "-c", program],
        env={"PYTHONHASHSEED": "0", "AWS_EC2_METADATA_DISABLED": "true"},
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=scaled(300),
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def recorded() -> Counts:
    """Read the record."""
    return json.loads(RECORD.read_text())


def differences(record: Counts, counts: Counts) -> Iterator[str]:
    """Describe each count that is too far from the record."""
    for section, found in counts.items():
        expected = record.get(section, {})
        for name in sorted({*expected, *found}):
            old, new = expected.get(name, 0), found.get(name, 0)
            way, limit = ("rose", RISE_PERCENT) if new > old else ("fell", FALL_PERCENT)
            if new != old and 100 * abs(new - old) >= limit * old:
                yield f"{section}: {name} {way} from {old} to {new}"


if __name__ == "__main__":
    fresh = {**count_minutes(), **count_modules()}
    RECORD.write_text(json.dumps(fresh, indent=2, sort_keys=True) + "\n")
