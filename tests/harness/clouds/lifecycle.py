"""Runs ``deploy/aws/files/lifecycle`` with shell functions in place of its machine."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.options import scaled

SCRIPT = Path(__file__).parents[3] / "deploy/aws/files/lifecycle"

_MACHINE = r"""
note() { echo "$(date +%s) $*" >>calls; }
target() { echo InService; }
notice() { false; }
group() { echo 3 3 Pending:Wait 0; }
aws_works() { true; }
proxy() { true; }
journalctl() { echo "journal of $6"; }
timeout() { limit=$3; shift 3; "$@"; }
curl() {
    case $* in
    */api/token*) echo token ;;
    */instance-id*) echo i-1 ;;
    */target-lifecycle-state*) target ;;
    */spot/instance-action*) notice ;;
    *:7982/healthz) proxy ;;
    esac
}
aws() {
    aws_works || return 254
    case $2 in
    describe*) group ;;
    record*) note heartbeat "$8" ;;
    complete*) note "${10}" "$8" ;;
    esac
}
systemctl() {
    case $1 in
    is-enabled) [ -e masked ] && echo masked ;;
    mask) : >masked ;;
    *) note "$1" ;;
    esac
}
"""


def run_lifecycle(
    directory: Path, functions: str, environment: dict[str, str]
) -> list[tuple[int, str]]:
    """Run the script to its end, and return what it has done, with the times."""
    calls = directory / "calls"
    calls.write_text("")
    done = subprocess.run(
        ["/bin/sh", "-c", f'{_MACHINE}\n{functions}\n. "$0"', SCRIPT],
        cwd=directory,
        env={
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://metadata.invalid",
            "GROUP": "e2d-test",
            "DATA_DIR": str(directory),
            **environment,
            "CONSOLE": str(directory / "console"),
            "STATE_DIRECTORY": str(directory),
        },
        capture_output=True,
        text=True,
        timeout=scaled(180),
        check=False,
    )
    assert done.returncode == 0, done
    lines = (line.partition(" ") for line in calls.read_text().splitlines())
    return [(int(at), call) for at, _, call in lines]
