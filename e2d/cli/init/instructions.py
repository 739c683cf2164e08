"""What ``e2d init`` tells the operator to do: now, and in ``keep/README``."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from textwrap import wrap

from e2d.advice import Command, quoted
from e2d.advice.target import LOAD_VARIABLES
from e2d.cli.etcdctl import default_etcdctl
from e2d.cli.init.distributions import Distribution
from e2d.cli.init.service_needs import SECRET, ServiceNeeds
from e2d.config import Configuration
from e2d.config.endpoints import CLIENT_PORT
from e2d.config.portable import SERVICE_DATA, SERVICE_DIRECTORY
from e2d.model import Address
from e2d.pki.certificates import certificates_in
from e2d.status.text import format_time, printable

COPY = "cp -r --backup=numbered"
_VERIFY = "e2d snapshot verify -c node/e2d.yaml"
_CONTAINERS = "docs/guide/setup/containers.rst"


def pasted(fixed: str, *values: str) -> str:
    """An indented command: text for the shell, and then values that it quotes."""
    return " " * 5 + f"{fixed} {quoted(*values)}".strip()


def wrapped(text: str) -> list[str]:
    """Break a paragraph into lines, but no path or flag."""
    return wrap(text, 80, break_long_words=False, break_on_hyphens=False)


def in_image() -> bool:
    """Whether this is e2d's container image. Other containers may have the service."""
    return "E2D_IN_IMAGE" in os.environ


def _used_by_service() -> str | None:
    """
    A directory in which e2d's systemd service already has keys or data; None if this
    user can see none.
    """
    # The image's working directory is the data volume.
    written = ("node", "keep") if in_image() else ()
    for path in (f"{SERVICE_DIRECTORY}/pki", SERVICE_DATA):
        with suppress(OSError):
            names = set(os.listdir(path)) - {"lost+found", *written}
            if any(not name.startswith("e2d-temporary-") for name in names):
                return path
    return None


def about_needs(needs: ServiceNeeds) -> Iterator[str]:
    """Say what the service needs to reach the store."""
    runner, place = "The service", "/etc/e2d.conf (mode 600, without `export`)"
    if in_image():
        runner, place = "A container", "its environment"
    text = f"{runner} has neither your variables nor your home. {needs.credentials}"
    if needs.variables:
        text += f" Before you start it, put this into {place}"
        has_secret = any(SECRET in value for value in needs.variables.values())
        text += f", and fill in each {SECRET}:" if has_secret else ":"
    yield from wrapped(text)
    for name, value in needs.variables.items():
        yield pasted(f"{name}={quoted(value)}")
    if needs.variables:
        yield "Commands that open the store, such as `e2d snapshot`, need them too."
        if not in_image():
            yield f"Root can load them with `{LOAD_VARIABLES}`."
            yield "For that, put single quotes around a secret with & or other symbols."


def needs_in_readme(needs: ServiceNeeds) -> str:
    """The end of ``keep/README``, since new machines have the same needs."""
    return "".join(f"\n{printable(line)}" for line in about_needs(needs)) + "\n"


def next_steps(
    directory: Path,
    configuration: Configuration,
    needs: ServiceNeeds | None,
    kubernetes: Distribution | None,
) -> Iterator[str]:
    """How to install the new files, start e2d and check it."""
    node = directory / "node"
    keep = directory / "keep"
    yield f"Wrote {node}/ and {keep}/. Both contain secret keys."
    yield ""
    if used := _used_by_service():
        yield f"WARNING: {used} is not empty, so this machine may have a cluster."
        yield "The new keys fit neither its members nor its backups: do not copy them"
        yield "over its files. To secure it, see `e2d explain E2D-W53` and E2D-W54."
        yield ""
    if needs is not None:
        yield from about_needs(needs)
        yield ""
    if kubernetes is not None:
        yield from wrapped(kubernetes.not_in_backups)
        yield f"Add a copy to {keep}/ now, and another after each rotation."
        if kubernetes.kept:
            kept = kubernetes.root + kubernetes.kept
            yield pasted("cp -pRL --backup=numbered", kept, f"{keep}/")
        yield ""
    yield f"1. Move {keep}/ to a safe place, away from these machines and the store."
    yield "   You need it to add a machine, and to restore if all are lost."
    if in_image():
        yield from _container_steps(node, configuration)
    else:
        yield from _machine_steps(node, configuration)
    yield "   Then delete unused copies of node/, but never the one in keep/."
    yield "3. Check it, in the running container:" if in_image() else "3. Check it:"
    yield pasted("e2d status")


def _container_steps(node: Path, configuration: Configuration) -> Iterator[str]:
    is_single = not (configuration.gossip_ring.enabled or configuration.is_agent)
    which = "ONE" if is_single else "each"
    yield "   Removing this container deletes node/ and keep/,"
    yield "   unless they are in a volume or a directory of the host."
    yield f"2. Mount {node}/ at {SERVICE_DIRECTORY} in {which} container."
    yield "   Its user must be able to read the files. For the volume, Compose and"
    yield f"   Kubernetes, see the manual: {_CONTAINERS}"


def _machine_steps(node: Path, configuration: Configuration) -> Iterator[str]:
    if configuration.gossip_ring.enabled:
        yield f"2. Copy {node}/ to each new machine. Beside that copy, run as root:"
        node = Path("node")
    elif configuration.is_agent:
        yield "2. Run as root:"
    else:
        yield "2. Run as root, on ONE machine (`e2d scale 3` says how to add more):"
    yield pasted(COPY, f"{node}/.", SERVICE_DIRECTORY)
    unit = ["e2d-agent"] if configuration.is_agent else ["--no-block", "e2d"]
    yield pasted("systemctl enable --now", *unit)
    yield "   Or, without the service:"
    yield pasted("e2d run -c", f"{node}/e2d.yaml")


def about_clients(client: bytes | None) -> list[str]:
    """
    Say what a first client needs.

    :param client: its certificate; None if clients need passwords.
    """
    if client is None:
        return [
            "Clients need keep/client/ca.crt. Root's password is in keep/node/pki/."
        ]
    return ["keep/client/ has the certificate for a first client.", *_expiry(client)]


def client_step(hosts: Sequence[str], *, passwords: bool = False) -> Iterator[str]:
    """The last step for a cluster: how to connect to etcd at these hosts."""
    program = "etcdctl" if shutil.which("etcdctl") else default_etcdctl(None)
    urls = ",".join(f"https://{Address(host, CLIENT_PORT)}" for host in hosts)
    variables = "NO_PROXY='*'"
    login: Sequence[str] = ("--cert", "client.crt", "--key", "client.key")
    if passwords:
        variables += ' ETCDCTL_PASSWORD="$(cat ../node/pki/password)"'
        login = ("--user", "root")
    yield "4. Connect as a client, in keep/client/:"
    yield pasted(
        variables,
        *(program, "--cacert", "ca.crt", *login),
        *("--endpoints", urls, "member", "list"),
    )


def _expiry(certificate: bytes) -> list[str]:
    """Say when the first client's certificate, given as PEM, must be replaced."""
    end = certificates_in(certificate)[0].not_valid_after_utc
    return [
        f"The client's certificate is valid until {format_time(end)}.",
        "e2d will not renew it. A timer can check it, in its directory:",
        pasted(Command("e2d certs show --cert-dir . --valid-for 30d").line),
    ]


def _about_certificates(client: bytes) -> str:
    issue = Command("e2d certs generate client --cert-dir node/pki").line
    expiry = "\n".join(_expiry(client))
    return f"""\
client/     A certificate for the user "admin".

{expiry}

To issue a certificate for another client:
{pasted(issue, "--out-dir", "shop", "--client-cn", "shop")}"""


_ABOUT_PASSWORDS = """\
client/     The CA's certificate, which every client needs.

The password of the user "root" is in node/pki/password. Give each application a
user of its own: see docs/guide/security/passwords.rst in the manual."""


def cluster_readme(client: bytes | None) -> str:
    """
    The start of the ``keep/README`` that ``e2d init`` writes for a cluster.

    :param client: the first client's certificate; None if clients need passwords.
    """
    return f"""\
Keep this directory secret, and away from the machines and the store.

node/       What every machine has in /etc/e2d. If you change the configuration
            or the CA there, bring this copy up to date.
escrow.key  Decrypts the backups without the CA's key. No node needs it.
{_ABOUT_PASSWORDS if client is None else _about_certificates(client)}
"""


def about_backups(configuration: Configuration) -> str:
    """The part of a cluster's ``keep/README`` on testing and restoring the backups."""
    start = f"""copy node/ to each new machine, and run there:
{pasted(COPY, "node/.", SERVICE_DIRECTORY)}
{pasted("systemctl enable --now --no-block", "e2d")}"""
    if in_image():
        start = f"and start new containers with node/ at {SERVICE_DIRECTORY}."
    text = f"""
To test the backups:
{pasted(_VERIFY, "--drill")}
{pasted(_VERIFY, "--key", "escrow.key")}

If all machines are lost, do not run `e2d init` again. Correct the addresses in
node/e2d.yaml, {start}
They restore the cluster, or `e2d status` says what they need.
"""
    if not configuration.gossip_ring.enabled:
        text += """\
As long as node/e2d.yaml has `requiredClusterSize: 1`, use only ONE machine. To add
more, run `e2d scale 3` on that one: it prints the steps.
"""
    if configuration.snapshot.file is None:
        text += """\
As long as node/e2d.yaml has no section `snapshot`, there is nothing to restore:
these steps then create an EMPTY cluster.
"""
    return text


def agent_readme(kubernetes: Distribution | None) -> str:
    """The text of the ``keep/README`` that ``e2d init`` writes for a backup agent."""
    missing = "The backups lack them."
    if kubernetes is not None:
        missing = kubernetes.not_in_backups
    missing = "\n".join(wrapped(f"{missing} Keep a copy here."))
    restore = "e2d snapshot restore -c node/e2d.yaml"
    return f"""\
Keep this directory secret, and away from the machines and the store.

node/ is what every agent has in /etc/e2d, with the key of the backups. If you
change the configuration or the key there, bring this copy up to date.

To test the backups:
{pasted(_VERIFY, "--drill")}

If all machines are lost, do not run `e2d init` again. This prints the steps:
{pasted(restore)}

These commands do not need etcd's certificates, and only warn if those are gone.
{missing}
"""
