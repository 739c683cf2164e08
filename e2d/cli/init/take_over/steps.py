"""What ``e2d init --take-over`` tells the operator to do: now, and in the README."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from attrs import frozen

from e2d.advice import quoted
from e2d.cli.etcdctl import default_etcdctl
from e2d.cli.init.instructions import COPY, pasted, wrapped
from e2d.cli.init.take_over.machine import access_commands
from e2d.config import Configuration
from e2d.config.portable import SERVICE_DIRECTORY
from e2d.etcd.client.access import client_tls
from e2d.support.files import database_in

_FILE = f"{SERVICE_DIRECTORY}/e2d.yaml"
_OWN_KEYS = pasted("chown -R", "e2d:", f"{SERVICE_DIRECTORY}/pki")
_DRILL = pasted("e2d snapshot verify -c node/e2d.yaml --drill")
_OF_AGENT = """\
If agent/ is here, it is from before the takeover. Its README says what the store
needs and what the backups lack, but its steps no longer apply.
"""
_START = pasted("systemctl enable --now --no-block e2d")


@frozen(kw_only=True)
class Handover:
    """
    The facts that the steps of a takeover depend on.

    :param configuration: as the service will read it.
    :param data: etcd's present data directory.
    :param unit: etcd's service in systemd; None if something else runs it.
    :param needed: the files outside ``node/`` that e2d's user must be able to read.
    :param is_first: whether this run has made the keys.
    :param had_agent: whether the store is an agent's.
    """

    configuration: Configuration
    version: str
    pid: int
    data: str
    unit: str | None
    needed: Sequence[str]
    is_first: bool
    had_agent: bool

    def steps(self, node: Path, keep: Path) -> Iterator[str]:
        """The numbered steps, with their commands indented."""
        steps = [*self._before(keep), self._hand_over(node), *self._after(node)]
        for number, (text, *commands) in enumerate(steps, start=1):
            first, *rest = wrapped(text)
            yield f"{number}. {first}"
            yield from (f"   {line}" for line in rest)
            yield from commands

    def _before(self, keep: Path) -> Iterator[list[str]]:
        if not self.is_first:
            return
        text = f"Move {keep}/ to a safe place, away from these machines and the store."
        if not self.had_agent:
            yield [f"{text} The backups are useless without its key."]
            return
        yield [
            f"{text} If the agent's keep/ is there already, move it into this one as"
            " agent/. The steps in its README will be wrong, but keep its files."
        ]
        yield [
            "On EVERY machine with an agent, stop it, and install the package e2d in"
            " the place of e2d-agent. Backups pause until e2d runs.",
            pasted("systemctl disable --now e2d-agent"),
        ]

    def _hand_over(self, node: Path) -> list[str]:
        text = "Hand this member over, as root, one line at a time. STOP at an error."
        if not self.configuration.gossip_ring.enabled:
            text += " It is the only member, so clients fail meanwhile."
        if self.unit is None:
            text += " First make sure that nothing starts this etcd again."
            stop = [pasted("kill", str(self.pid))]
        else:
            stop = [pasted("systemctl disable --now", self.unit)]
            # Only the unit of a package can be masked; an upgrade would start it.
            if not Path(f"/etc/systemd/system/{self.unit}.service").exists():
                stop.append(pasted("systemctl mask", self.unit))
        target = self.configuration.data_dir
        lock = ("flock", database_in(self.data))
        needed = sorted(set(self.needed))
        if target == self.data:
            move = pasted(quoted(*lock, "true"))
            access = access_commands([*needed, str(Path(target).parent)])
        else:
            move = pasted(
                quoted(*lock, "mv", "-T", f"{self.data}/member"), f"{target}/member"
            )
            access = access_commands(needed)
            text += (
                f" Without the service, move member/ into {node}-data/, and use"
                f" `{quoted('e2d', 'run', '-c', f'{node}/e2d.yaml')}`."
            )
        readable = f"runuser -u e2d -- cat {quoted(*needed)} >/dev/null"
        return [
            text,
            pasted(COPY, f"{node}/.", SERVICE_DIRECTORY),
            _OWN_KEYS,
            *map(pasted, access),
            *([pasted(readable)] if needed else []),
            self._etcdctl("endpoint", "health", "--cluster"),
            *(
                [self._etcdctl("snapshot", "save", "before-e2d.db")]
                if self.is_first
                else []
            ),
            *stop,
            move,
            pasted("chown -R", "e2d:", target),
            _START,
            pasted("e2d wait --for serving --timeout 5m"),
        ]

    def _after(self, node: Path) -> Iterator[list[str]]:
        if self.is_first and self.configuration.gossip_ring.enabled:
            yield [
                f"On one further machine after the other, copy this {node}/ to"
                " first/, run this, and follow its steps. Without --keys-from, it"
                " would make other keys. Then delete unused copies.",
                pasted("e2d init --take-over --keys-from first"),
            ]
        yield [
            "When `e2d status --full` shows ALL members as well, end the pause on each"
            " machine. e2d then replaces and defragments members: remove your own"
            " jobs for that. Delete before-e2d.db, which is not encrypted.",
            pasted("e2d resume"),
            pasted("sed -i '/observe: true/d'", _FILE),
        ]

    def _etcdctl(self, *words: str) -> str:
        """A command for the old etcd, which works once ``node/`` is installed."""
        node = self.configuration
        variables = "NO_PROXY='*'"
        flags = {"endpoints": node.etcd_url(node.client.advertise)}
        if tls := client_tls(node):
            flags |= {"cacert": tls.ca, "cert": str(tls.cert), "key": str(tls.key)}
        if auth := node.etcd.auth:
            file = quoted(str(auth.password_file or auth.root_password_file))
            variables += f' ETCDCTL_PASSWORD="$(cat {file})"'
            flags["user"] = auth.user
        # As flags, these would conflict with variables that the operator has set.
        variables += "".join(
            f" ETCDCTL_{name.upper()}={quoted(value)}" for name, value in flags.items()
        )
        return pasted(variables, default_etcdctl(self.version), *words)

    def readme(self) -> str:
        """The text of ``keep/README``."""
        needed = "".join(f"\n     {path}" for path in sorted(set(self.needed)))
        if needed:
            needed = (
                "The backups lack these files. Keep copies here. A new machine needs\n"
                f"them, for its own address, and readable by the user e2d:{needed}\n"
            )
        return f"""\
Keep this directory secret, and away from the machines and the store.

e2d runs this cluster's etcd. node/ is what one machine has in {SERVICE_DIRECTORY},
with the key of the backups. The others differ in addresses and certificates.
If you change the configuration or a key there, bring this copy up to date.
{_OF_AGENT if self.had_agent else ""}{needed}
To test the backups:
{_DRILL}

If all machines are lost, do not run `e2d init` again. Copy node/ to each new
machine, correct the addresses in node/e2d.yaml, and run there:
{pasted("sed -i '/observe: true/d'", "node/e2d.yaml")}
{pasted(COPY, "node/.", SERVICE_DIRECTORY)}
{_OWN_KEYS}
{_START}
They restore the cluster, or `e2d status` says what they need.
"""
