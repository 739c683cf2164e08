"""Examines this machine's etcd, and writes the directories of its takeover."""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from attrs import define, field, frozen

from e2d.agent.client import AgentClient
from e2d.cli.backups.access import store_threads
from e2d.cli.init import files, instructions, settings, store
from e2d.cli.init.etcd_processes import EtcdProcesses, LocalEtcd, is_on
from e2d.cli.init.etcd_routes import InitRefused, Route, find_routes
from e2d.cli.init.local_etcd import first_working, given_login, read_in
from e2d.cli.init.service_needs import service_needs
from e2d.cli.init.take_over import flags
from e2d.cli.init.take_over.earlier import (
    EarlierFile,
    NodeFiles,
    connect_as,
    is_agents,
    read_earlier,
)
from e2d.cli.init.take_over.machine import Machine, require_plain
from e2d.cli.init.take_over.steps import Handover
from e2d.cli.terminal import Failed, WrongUsage, print_plain, run_with_reactor
from e2d.cluster.etcd_keys import LINEAGE
from e2d.config import Configuration, ConfigurationError, load
from e2d.config.portable import SERVICE_DIRECTORY
from e2d.config.sections.etcd import ROOT
from e2d.config.writing import revealed
from e2d.etcd.client.access import etcd_login, usable_passwords
from e2d.etcd.client.certificates import examine_certificates
from e2d.etcd.client.session import Login
from e2d.etcd.process.versions import password_refusal, version_refusal
from e2d.host.facts import host_facts
from e2d.interfaces import EtcdError, IDaemonReactor
from e2d.model import Address, EtcdMember, EtcdRole, EtcdVersion
from e2d.support.machine.clock import wall_clock

_GOSSIP_KEY = "pki/gossip.key"
_CONNECT_SECONDS = 2.0


def write_take_over(
    name: str | None, url: str | None, keys_from: str | None, out_dir: Path
) -> None:
    """
    Write ``node/`` and ``keep/`` for this machine's etcd, and print the steps.

    :param keys_from: the ``node/`` of an earlier run, or of an agent.
    :raises Failed: e2d cannot run that etcd as it is.
    """
    kept = out_dir / "keep/node/e2d.yaml"
    directory = out_dir / "take-over" if is_agents(kept) else out_dir
    files.refuse_existing(directory)
    own = filter(is_agents, (Path(SERVICE_DIRECTORY, "e2d.yaml"), kept))
    agent = next(map(read_earlier, own), None)
    earlier = read_earlier(Path(keys_from, "e2d.yaml")) if keys_from else agent
    draft = _Draft(agent, earlier)
    draft.add_backups(name, url, directory)
    text, handover = run_with_reactor(draft.complete)
    configuration = handover.configuration
    contents = {f"node/{path}": data for path, data in draft.files.contents.items()}
    needs: list[str] = []
    if earlier is None and (found := service_needs(configuration)):
        needs += instructions.about_needs(found)
        contents |= found.files
    elif not str(configuration.snapshot.file).startswith("file://"):
        needs.append("Each machine needs the store's variables in /etc/e2d.conf.")
    contents["keep/README"] = "\n".join([handover.readme(), *needs, ""]).encode()
    files.write(directory, text, contents)
    if directory != out_dir:
        _renew_keep(directory / "keep", out_dir / "keep")
    notes = [*draft.result.notes, *settings.peer_notes(configuration)]
    notes += store.prepare(configuration)
    node, keep = directory / "node", out_dir / "keep"
    print_plain(*(f"Note: {note}." for note in dict.fromkeys(notes)), "")
    print_plain(f"Wrote {node}/ and {keep}/. Both contain secret keys.", *needs, "")
    print_plain(*handover.steps(node, keep))


def _renew_keep(new: Path, agents: Path) -> None:
    """Renew an agent's ``keep/``. Its ``node/`` and README move to ``agent/`` there."""
    try:
        (agents / "node").rename(agents / "agent")
        with suppress(FileNotFoundError):
            (agents / "README").rename(agents / "agent/README")
        for name in ("node", "README"):
            (new / name).rename(agents / name)
        new.rmdir()
    except OSError as error:
        raise Failed(f"cannot move {new} into {agents}: {error.strerror}") from None


@frozen(kw_only=True)
class _Cluster:
    """What etcd itself says."""

    version: str
    members: Sequence[EtcdMember]
    own: EtcdMember
    has_auth: bool
    has_lineage: bool
    refusals: Sequence[str]


async def _ask(client: AgentClient, _notes: list[str]) -> _Cluster:
    status = await client.status()
    members = await client.members()
    refusals = [f"etcd reports {error.strip()}" for error in status.errors]
    if any(one.role is not EtcdRole.VOTER or not one.started for one in members):
        refusals.append("a member is a learner, or has never run: promote or remove it")
    if len(members) not in range(1, 10, 2):
        refusals.append(f"e2d runs 1, 3, 5, 7 or 9 members, not {len(members)}")
    return _Cluster(
        version=status.version,
        members=members,
        own=next(one for one in members if one.member_id == status.member_id),
        has_auth=await client.auth_enabled(),
        has_lineage=await client.get(LINEAGE) is not None,
        refusals=refusals,
    )


@define
class _Draft:
    """
    The contents of ``node/``, while they are put together.

    :param agent: the file of this machine's agent.
    :param earlier: the file whose store and keys go on.
    """

    _agent: EarlierFile | None
    _earlier: EarlierFile | None
    result: flags.Translation = field(factory=flags.Translation, init=False)
    files: NodeFiles = field(factory=NodeFiles, init=False)
    _backups: dict[str, object] = field(factory=dict, init=False)

    @property
    def _is_first(self) -> bool:
        return self._earlier is None or self._earlier.configuration.is_agent

    def add_backups(self, name: str | None, url: str | None, directory: Path) -> None:
        """Choose the cluster's name, its store and the keys of its backups."""
        if self._earlier is None:
            if url is None or url == "none":
                raise WrongUsage(
                    "--take-over needs --store, such as --store s3://bucket/path/, or"
                    " --keys-from with the node/ of the first machine or of an agent"
                )
            snapshot = store.settings_for(url, directory)
            key_file = self.files.add(files.BACKUP_KEY, files.random_key())
            snapshot |= {"encryption": True, "keyFiles": key_file}
            self._backups = {"cluster.name": name or "e2d", "snapshot": snapshot}
            return
        path, given = self._earlier.path, self._earlier.configuration
        if name is not None or url is not None:
            raise WrongUsage(f"{path} has the store and the name: give neither option")
        if self._agent is not None:
            own = self._agent.configuration
            if (own.cluster_name, own.snapshot.file) != (
                given.cluster_name,
                given.snapshot.file,
            ):
                raise Failed(
                    f"{path} has another store or name than this machine's agent"
                )
            self._backups = {
                key: revealed(key, value)
                for key, value in self._agent.values.items()
                if key.startswith(("api.", "hooks"))
            }
        self._backups |= self._earlier.carried_over(self.files)

    async def complete(self, reactor: IDaemonReactor) -> tuple[str, Handover]:
        """Add etcd's settings, check everything, and return the text of the file."""
        sources = (one.configuration for one in (self._agent, self._earlier) if one)
        login = given_login() or next(filter(None, map(etcd_login, sources)), None)
        if self._agent is not None:
            connect_as(self._agent.configuration)
        with store_threads(reactor) as pool:
            member, routes = await read_in(pool, find_routes)
            require_plain(member)
            route, lines, cluster = await first_working(
                pool, member, routes, login, _ask
            )
            print_plain(*lines)
            translate = partial(self._translate, member, route, login, cluster)
            text, handover = await read_in(pool, translate)
        if self._earlier is None:
            print_plain(await store.try_store(reactor, handover.configuration))
        return text, handover

    def _translate(
        self, member: LocalEtcd, route: Route, login: Login | None, cluster: _Cluster
    ) -> tuple[str, Handover]:
        result, pid = self.result, require_plain(member)
        result.refusals += cluster.refusals
        machine = Machine(pid, member.flags, result, self.files)
        data = machine.add_data()
        try:
            flags.add_addresses(result, member.flags, cluster.own)
            flags.add_members(result, cluster.members, cluster.own)
        except ValueError as error:
            result.refusals.append(f"a URL of etcd or of another member {error}")
        machine.add_tls(route, has_auth=cluster.has_auth)
        binary, version = machine.add_program(cluster.version)
        size = len(cluster.members)
        if problem := version_refusal(version, cluster_size=size, allowed=()):
            result.refusals.append(f"{problem.message}: upgrade etcd")
        others = flags.add_owned_flags(result, member.flags)
        machine.add_extra_args(others, binary, cluster.version)
        if route.tls and "trusted-ca-file" not in member.flags:
            self._add_password_clients(member, login, version, cluster)
        self._add_login(login)
        self._add_gossip_key(cluster)
        text = settings.take_over_text(result.keys | self._backups)
        configuration = None if result.refusals else self._checked(text)
        if result.refusals or configuration is None:
            message = "e2d cannot take over this etcd as it is. Nothing was written"
            raise InitRefused(message, *result.refusals)
        if cluster.has_lineage and self._earlier is None:
            result.notes.append(
                "an agent has backed up this cluster. Stop it first. To continue its"
                " backups instead, begin again with --keys-from and its node/"
            )
        unit = EtcdProcesses().unit_of(pid)
        if unit is not None:
            result.notes.append(
                f"limits and priorities of {unit}.service, such as Nice, are not"
                " copied: `systemctl edit e2d` sets them"
            )
        return text, Handover(
            configuration=configuration,
            version=cluster.version,
            pid=pid,
            data=data,
            unit=unit,
            needed=machine.needed,
            is_first=self._is_first,
            had_agent=self._earlier is not None,
        )

    def _add_password_clients(
        self,
        member: LocalEtcd,
        login: Login | None,
        version: EtcdVersion,
        cluster: _Cluster,
    ) -> None:
        """Keep serving clients that have no certificate, if they need a password."""
        if is_on(member.flags, "client-cert-auth"):
            refusal: str | None = (
                "e2d cannot verify clients with the system's CAs: restart etcd with"
                " --trusted-ca-file"
            )
        elif not (cluster.has_auth and login):
            refusal = (
                "with TLS, e2d needs a certificate or a password from each client:"
                " enable authentication, or restart etcd with --trusted-ca-file"
            )
        elif login.user != ROOT:
            refusal = "clients have no certificates, so e2d needs root's own password"
        else:
            refusal = password_refusal(version)
        self.result.refusals += filter(None, [refusal])
        self.result.keys |= {"certs.clientAuth": "password", "etcd.auth.enable": True}

    def _add_login(self, login: Login | None) -> None:
        if login is None:
            return
        try:
            password = usable_passwords(login)[0]
        except EtcdError as error:
            raise Failed(str(error)) from None
        path = self.files.add(files.PASSWORD, os.fsencode(f"{password}\n"))
        keys = self.result.keys
        file = "rootPasswordFile" if "etcd.auth.enable" in keys else "passwordFile"
        keys |= {"etcd.auth.user": login.user, f"etcd.auth.{file}": path}

    def _add_gossip_key(self, cluster: _Cluster) -> None:
        peers = self.result.keys.get("discovery.initialPeers")
        if self._earlier is not None and not self._is_first:
            theirs = self._earlier.configuration.discovery.initial_peers
            if peers != list(map(str, theirs)):
                self.result.refusals.append(
                    f"{self._earlier.path} lists other members than this etcd has"
                )
        if not (self._is_first and peers):
            return
        key_file = self.files.add(_GOSSIP_KEY, files.random_key())
        self.result.keys["gossip.keysFile"] = key_file
        for address in flags.gossip_addresses(cluster.members).values():
            if _is_open(address):
                self.result.refusals.append(
                    f"{address} is in use. If e2d runs there, a new gossip key would"
                    " not fit: give --keys-from with the node/ of that machine"
                )

    def _checked(self, text: str) -> Configuration | None:
        """Read the file as the service will, and examine the certificates."""
        host = host_facts("192.0.2.1")
        try:
            loaded = load(text, source="", host=host, directory=SERVICE_DIRECTORY)
        except ConfigurationError as error:
            self.result.refusals += [problem.message for problem in error.problems]
            return None
        coming = {f"{SERVICE_DIRECTORY}/{path}" for path in self.files.contents}
        for finding in examine_certificates(loaded.configuration, wall_clock()):
            if finding.path not in coming:
                found = self.result.refusals if finding.stops else self.result.notes
                found.append(f"{finding.path} {finding.problem}")
        return loaded.configuration


def _is_open(address: Address) -> bool:
    place = (address.host, address.port)
    with suppress(OSError), socket.create_connection(place, _CONNECT_SECONDS):
        return True
    return False
