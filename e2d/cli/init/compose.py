"""What ``e2d init`` does differently as the service ``init`` of ``deploy/compose``."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from e2d.advice import Command, quoted
from e2d.archive.names import PERMIT
from e2d.cli.init import files, settings
from e2d.cli.terminal import Failed, WrongUsage, aborting_on_interrupt
from e2d.config import Configuration
from e2d.config.sections.certificates import issued_directory
from e2d.etcd.certs.pem_files import CertificateError, read_certificates
from e2d.pki.chains import issuer_of
from e2d.support.temporary import temporary_directory

REUSED = (
    "keep/ was already here, so its settings apply, whatever the options say.",
    "Nodes with empty volumes wait for the backups of its cluster. Name its store",
    "again, in node/e2d.yaml or as E2D_BACKUPS in .env. If that cluster never ran,",
    "start the nodes, and run `e2d recover --new-cluster` in one of them.",
)

_UNFIT = "Put the right keep/ here, or move it away to create a new cluster"

_SIGNS_OF_DATA = ("member", "e2d/member", "e2d/joining")
"""etcd's files, and e2d's records of a member. A node that only halted has none."""


def project() -> str | None:
    """The name of the Compose project; None if the command runs elsewhere."""
    return os.environ.get("E2D_COMPOSE_PROJECT")


def _compose(project: str) -> str:
    return "     docker compose" + (
        "" if project == "e2d" else f" -p {quoted(project)}"
    )


def reuse_keys(directory: Path, peers: str | None) -> None:
    """
    Make ``node/`` from ``keep/``, for nodes that restore and never start empty.

    :param peers: the option ``--peers``. The kept cluster must have one of them.
    :raises Failed: ``keep/`` is unfit, or ``node/`` exists. Nothing was written.
    """
    kept = directory / "keep/node"
    try:
        text = _requiring_snapshot((kept / "e2d.yaml").read_text(encoding="utf-8"))
        (kept / files.CA_KEY).stat()
        configuration = settings.checked(text)
    except (OSError, ValueError, WrongUsage) as error:
        raise Failed(f"cannot use keep/: {error}. {_UNFIT}") from None
    hosts = {peer.host for peer in configuration.discovery.initial_peers}
    if not hosts & settings.members(peers, None, None).host_names:
        raise Failed(f"keep/ is for other nodes than those of --peers. {_UNFIT}")
    if not all(_is_signed(data, kept / files.CA_CERT) for data in _used_directories()):
        raise Failed(
            "the volumes have the data of a cluster that does not use the CA in keep/."
            " Put that cluster's keep/ here, with its present CA. To run the cluster of"
            " this keep/ beside it, put another COMPOSE_PROJECT_NAME and other ports"
            " into .env"
        )
    try:
        _remove_permit(configuration)
        with aborting_on_interrupt(), temporary_directory(str(directory)) as work:
            node = shutil.copytree(kept, Path(work, "node"))
            for name, mode in ((".", 0o755), ("e2d.yaml", 0o600), ("pki", 0o700)):
                (node / name).chmod(mode)
            (node / "e2d.yaml").write_text(text, encoding="utf-8")
            node.rename(directory / "node")
    except OSError as error:
        raise Failed(f"cannot copy keep/node to node/: {error}") from None


def _used_directories() -> Iterator[Path]:
    """The data directories of members, in the volumes that ``init.sh`` has named."""
    for volume in os.environ.get("E2D_COMPOSE_VOLUMES", "").split():
        for data in (Path(volume), Path(volume, "data")):  # with node/, or config/
            if any((data / name).exists() for name in _SIGNS_OF_DATA):
                yield data


def _is_signed(data: Path, ca_cert: Path) -> bool:
    """Whether a CA has issued the certificate of a node, which may have expired."""
    with suppress(CertificateError):
        chain = read_certificates(f"{issued_directory(str(data))}/peer.crt")
        return issuer_of(chain, read_certificates(str(ca_cert))) is not None
    return False


def _remove_permit(configuration: Configuration) -> None:
    """Remove the first ``init``'s permit, which stays if another store was named."""
    url = configuration.snapshot.file or ""
    if url.startswith("file://"):
        Path(url.removeprefix("file://"), PERMIT).unlink(missing_ok=True)


def _requiring_snapshot(text: str) -> str:
    """Set ``recovery.requireSnapshot`` in a configuration, and keep its comments."""
    text = re.sub(r"(?m)^ +requireSnapshot:.*\n?", "", text)
    if not re.search(r"(?m)^recovery:", text):
        text += "\nrecovery:\n"
    section = r"(?m)^recovery: *(?:#.*)?\n(?=(?:\s*#.*\n)*\n*( +)|)"
    text, count = re.subn(
        section, lambda at: f"{at[0]}{at[1] or '  '}requireSnapshot: true\n", text
    )
    if not count:
        raise Failed("put `recovery:` on a line of its own in keep/node/e2d.yaml")
    return text


def readme(project: str, configuration: Configuration) -> str:
    """The part of ``keep/README`` on testing and restoring the backups."""
    compose = _compose(project)
    peers = [peer.host for peer in configuration.discovery.initial_peers] or ["etcd-0"]
    verify, status = Command("e2d snapshot verify").line, Command("e2d status").line
    with_key = f'k=$(mktemp); trap "rm $k" EXIT; cat >$k; {verify} --key $k'
    return f"""
Any command above needs e2d on this machine. Run those below beside compose.yaml.

To test the backups, and then that escrow.key decrypts them:
{compose} exec {peers[0]} {verify} --drill
{compose} exec -T {peers[0]} sh -c {quoted(with_key)} <keep/escrow.key

If the host is lost, copy this directory to keep/ beside compose.yaml on a new one.
Then run init, which uses these keys:
{compose} run --rm init --peers {quoted(",".join(peers))}
Name the same store again, in node/e2d.yaml or as E2D_BACKUPS in .env, and run:
{compose} up --detach
The nodes restore the cluster, or this says what they need:
{compose} exec {peers[0]} {status}
"""


def next_steps(project: str) -> Iterator[str]:
    """What was written, and how to start the nodes."""
    yield "Wrote node/. The nodes read node/e2d.yaml, and nothing in config/."
    yield "keep/README says what clients need, and how to test the backups."
    yield "Move keep/ to a safe place: only its keys decrypt the backups. Then run:"
    yield f"{_compose(project)} up --detach"
