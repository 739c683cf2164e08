"""
``e2d snapshot restore --to-dir``: builds one member's data directory from a backup, for
an agent's etcd. With ``--cluster-reset``, it builds a snapshot instead: see
Note [Cluster reset].

Note [One attempt]: the command is run once for each member, at different times, while
the store changes. So the first run decides everything, and prints the arguments for the
other runs. Among them is ``--attempt``, which holds a random label, the revision that
etcd's revision bump starts from, the first Raft index, and a checksum of these, the
backup and the member list. That value is also etcd's cluster token. So members only
accept each other if they were built from the same arguments.
"""

from __future__ import annotations

import hashlib
import os
import re
import secrets
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, closing
from datetime import UTC, datetime
from functools import partial
from glob import glob
from pathlib import Path

from attrs import evolve, frozen

from e2d.advice import Command
from e2d.archive.manifest import ClusterHeartbeat
from e2d.cli.backups.agent import initial_cluster, last_heartbeat
from e2d.cli.backups.applications import (
    KUBERNETES,
    PATRONI,
    Applications,
)
from e2d.cli.backups.cluster_reset import reset_steps
from e2d.cli.backups.logins import read_users
from e2d.cli.backups.restore_by_hand import fetch_given
from e2d.cli.backups.swapping import EtcdSetup, SetupFinder
from e2d.cli.backups.users import chosen_keys_warning
from e2d.cli.daemon.following import Progress
from e2d.cli.init.distributions import Distribution
from e2d.cli.init.etcd_processes import is_on, number_in
from e2d.cli.terminal import Failed, WrongUsage, echo, print_note
from e2d.cluster.quota import DEFAULT_QUOTA_BYTES, why_too_large
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import own_etcd_address
from e2d.etcd.data.database import read_applied_index, read_stored_line
from e2d.etcd.data.first_index import choose_first_index
from e2d.etcd.data.layout import require_plain_tree
from e2d.etcd.data.membership import read_v2_content
from e2d.etcd.process.versions import LINES, RELEASES_URL
from e2d.formats.peer_urls import usual_spellings
from e2d.interfaces import (
    SCRATCH_MEMBER,
    DataDirectoryError,
    FirstMember,
    IEtcdTools,
    JobFailed,
)
from e2d.model import GIVEN_FILE, NodeName, RestoredData, RestoreRequest, SnapshotSource
from e2d.model.etcd import MinorVersion, line_text, parse_line
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.restoring.fetching import SnapshotFetcher, append_checksum
from e2d.snapshots.restoring.restorer import Restorer
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.status.json_form import Document
from e2d.status.restore_notes import lock_notes
from e2d.status.text import format_size, printable
from e2d.support.files import (
    RunInPool,
    database_in,
    explain_error,
    require_room,
    sync_directory,
)
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.temporary import temporary_directory
from e2d.support.thread_calls import ThreadCalls
from e2d.tap.backups.tools import make_tools

_LIST_MEMBERS = "list all new members with --initial-cluster NAME=PEER_URL,..."

_V2_KEYS = (
    "WARNING: this etcd may have keys in its v2 API. No backup contains those, so they"
    " will be missing after the steps below. Only the old data will have them: keep it."
)

_LABEL_DIGITS = 10
_ATTEMPT = re.compile(rf"[0-9a-f]{{{_LABEL_DIGITS}}}-[0-9]+-[0-9]+-[0-9a-f]+")
"""The form of ``--attempt``; see Note [One attempt]."""


@frozen(kw_only=True)
class RestoreToDirectory:
    """
    One run of ``e2d snapshot restore --to-dir``, which builds a member's data
    directory.

    :param file: the backup's path, unless it is in the store.
    :param options: the arguments that name the configuration and the keys.
    """

    _configuration: Configuration
    _pool: SnapshotThreads
    _fetcher: SnapshotFetcher
    _backup: Backup
    _file: str | None
    _options: list[str]
    _distribution: Distribution
    _directory: str
    _cluster_reset: bool
    _dry_run: bool

    async def run(
        self, member: str | None, cluster: str | None, attempt: str | None
    ) -> Document:
        """
        Build one etcd member's data directory from a backup. The result's ``steps`` are
        instructions for the operator.

        :param member: the member's name, if the operator gave it.
        :param cluster: ``--initial-cluster``; None for the members recorded in the
            store.
        :param attempt: the ID that was printed when the first member was restored; None
            for the first member.
        """
        heartbeat = await last_heartbeat(self._fetcher.store, self._backup)
        if heartbeat is None and attempt is None:
            print_note(
                "cannot check that the new revisions are above the old cluster's"
            )
        try:
            _require_unused(Path(os.path.realpath(self._directory)))
            if self._cluster_reset:
                built = await self._build_snapshot(heartbeat)
                return {"member": None, "initial_cluster": None, "steps": []} | built
            if self._distribution.program and not attempt:
                print_note(
                    "a data directory only suits servers that still have their other"
                    f" files: add --cluster-reset for {self._distribution.name}'s own"
                    " restore"
                )
            return await self._for_member(heartbeat, member, cluster, attempt)
        except (DataDirectoryError, JobFailed) as error:
            raise Failed(str(error)) from None
        except OSError as error:
            raise Failed(explain_error(error, self._directory, "restore")) from None

    async def _for_member(
        self,
        heartbeat: ClusterHeartbeat | None,
        member: str | None,
        cluster: str | None,
        attempt: str | None,
    ) -> Document:
        members = cluster or initial_cluster(heartbeat)
        setup = await self._find_setup(member, _peer_urls(members))
        own = _own_member(members, member, setup)
        if data_dir := setup.flags.get("data-dir"):  # the steps rename its member/
            await self._pool.run(partial(require_plain_tree, data_dir, "etcd"))
        problem = _other_address(own, setup)
        if problem and cluster is None:
            raise Failed(f"{problem}: {_LIST_MEMBERS}")
        if problem:
            echo(f"WARNING: {problem}", err=True)
        attempt = attempt and attempt.replace("-s", "-")  # e2d 1.6 marks the checksum
        token = attempt or _new_attempt(heartbeat)
        state = await self._pool.run(self._name_state)
        own = evolve(own, token=_with_checksum(token, state, own))
        if attempt is not None and (
            attempt != own.token or not _ATTEMPT.fullmatch(attempt)
        ):
            raise WrongUsage(
                "--attempt is for another state or other members: type the command"
                " as it was printed, or begin again for all members without it"
            )
        echo(f"Member {own.name} of {members}.", err=True)
        if cluster is None:
            echo(f"If those addresses change, {_LIST_MEMBERS}", err=True)
        document = {"member": own.name, "initial_cluster": members, "steps": []}
        return document | await self._build(own, setup, attempt, state)

    async def _find_setup(
        self, member: str | None, members: Collection[str]
    ) -> EtcdSetup:
        port = own_etcd_address(self._configuration).port
        setup = await self._pool.run(partial(SetupFinder().find, port, member, members))
        return setup.within(self._distribution)

    def _name_state(self) -> str:
        """The name of the backup in the store, or the hash of its file. Blocks."""
        if self._file is None:
            return self._backup.source.name
        with open(self._file, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()

    async def _check(self) -> Document:
        unchecked = "the data, the free space and etcd's quota"
        if line := parse_line(self._backup.etcd_version):
            await self._tools_for(line, self._configuration, self._pool.run)
        else:
            unchecked = f"etcd's version, {unchecked}"
        return {"message": f"Nothing was built, so {unchecked} were not checked."}

    async def _build(
        self, own: FirstMember, setup: EtcdSetup, attempt: str | None, state: str
    ) -> Document:
        if self._dry_run:
            return await self._check()
        directory = os.path.realpath(self._directory)
        label, above, index, _ = str(own.token).split("-")
        first_index = int(index)
        async with self._fetched(directory) as work:
            if attempt is None:
                old_index = read_applied_index(work.given_snapshot)
                first_index = max(first_index, _index_above(old_index))
                token = f"{label}-{above}-{first_index}-"
                own = evolve(own, token=_with_checksum(token, state, own))
            own = evolve(own, first_index=first_index)
            line, data = await self._prepare(work, own, int(above), setup)
            with open(database_in(work.path), "rb") as file:
                auth = read_users(file).auth
            os.rename(f"{work.path}/member", f"{directory}/member")
        sync_directory(directory)
        assert data.key_endings is not None
        found = Applications(
            kubernetes=KUBERNETES in data.key_endings,
            patroni=PATRONI in data.key_endings,
        )
        setup = evolve(setup, applications=found, wait_seconds=data.wait_seconds)
        steps = [
            *_summary(directory, line, data),
            *(chosen_keys_warning(auth) if self._file else []),
            f"Authentication is {'on' if auth.enabled else 'off'}, as in the snapshot."
            " TLS is not affected.",
            *([_V2_KEYS] if await self._pool.run(partial(may_use_v2, setup)) else []),
            *(() if attempt else self._for_others(own, data)),
            *setup.steps(directory, label, line),
        ]
        return {"first_revision": data.first_revision, "steps": steps}

    async def _build_snapshot(self, heartbeat: ClusterHeartbeat | None) -> Document:
        if self._dry_run:
            return await self._check()
        setup = await self._find_setup(None, ())
        directory = os.path.realpath(self._directory)
        snapshot = f"{directory}/snapshot.db"
        above = heartbeat.revision if heartbeat else 0
        async with self._fetched(directory) as work:
            own = evolve(SCRATCH_MEMBER, first_index=0)
            line, data = await self._prepare(work, own, above, setup)
            database = database_in(work.path)
            await self._pool.run(partial(_make_snapshot, database))
            os.rename(database, snapshot)
        sync_directory(directory)
        steps = _summary(snapshot, line, data)
        label = secrets.token_hex(4)
        steps += reset_steps(self._distribution, snapshot, label, data.wait_seconds)
        return {"first_revision": data.first_revision, "steps": steps}

    @asynccontextmanager
    async def _fetched(self, directory: str) -> AsyncIterator[WorkDirectory]:
        """Fetch the backup into a temporary work directory within ``directory``."""
        os.makedirs(directory, 0o700, exist_ok=True)
        # A member in another container has its own limit.
        is_shared = bool(await self._pool.run(SetupFinder().members))
        with temporary_directory(directory) as temporary:
            work = WorkDirectory(temporary, beside_etcd=True, shares_memory=is_shared)
            with work.locked():
                await fetch_given(self._fetcher, self._backup, work, for_daemon=False)
            yield work

    async def _prepare(
        self, work: WorkDirectory, own: FirstMember, above: int, setup: EtcdSetup
    ) -> tuple[MinorVersion, RestoredData]:
        """Turn the fetched backup into a member's data, above that revision."""
        request = RestoreRequest(
            source=SnapshotSource(GIVEN_FILE),
            name=SCRATCH_MEMBER.name,
            peer_url=SCRATCH_MEMBER.peer_url,
            generation=0,
            above_revision=above,
            old_serves=True,
        )
        line = read_stored_line(work.given_snapshot)
        line = line or parse_line(self._backup.etcd_version)
        settings = self._configuration
        if (quota := self._quota(setup)) is not None and quota > 0:
            etcd = evolve(settings.etcd, quota_backend_bytes=quota)
            settings = evolve(settings, etcd=etcd)
        threads = ThreadCalls(self._pool.run)
        restorer = Restorer(
            clock=self._pool.reactor,
            threads=threads,
            tools=await self._tools_for(line, settings, threads.run),
            work=work,
            stored=None,
            quota_bytes=settings.etcd.quota_backend_bytes or DEFAULT_QUOTA_BYTES,
            member=own,
            given_version=self._backup.etcd_version,
            old_directory=setup.flags.get("data-dir"),
        )
        assert line is not None
        with closing(Progress()) as stages:
            data = await restorer.prepare(request, stages.report)
        self._require_fit(data.database_bytes, setup)
        return line, data

    async def _tools_for(
        self, line: MinorVersion | None, settings: Configuration, run_in_pool: RunInPool
    ) -> IEtcdTools:
        """
        The programs of the minor version that wrote the backup, since a newer etcd
        would upgrade the data. Fails if they are not installed.
        """
        if line is None or line not in LINES:
            raise Failed("the snapshot names no version of etcd that e2d supports")
        version = line_text(line)
        tools = make_tools(settings, self._pool, run_in_pool=run_in_pool)
        try:
            binary = await tools.check(version)
        except JobFailed as error:
            raise Failed(f"the backup needs etcd {version}: " + str(error)) from None
        if binary.line != line:
            raise Failed(
                f"the backup needs etcd {version}, but found {binary}: unpack it from"
                f" {RELEASES_URL}, and name it in etcd.binary"
            )
        return tools

    def _quota(self, setup: EtcdSetup) -> int | None:
        """The member's quota in bytes: negative for none, None if it is not known."""
        is_known = setup.owner or setup.is_pod
        quota = 0 if is_known else self._configuration.etcd.quota_backend_bytes
        if "quota-backend-bytes" in setup.flags:
            quota = number_in(setup.flags["quota-backend-bytes"])
        return DEFAULT_QUOTA_BYTES if quota == 0 else quota

    def _require_fit(self, size_bytes: int, setup: EtcdSetup) -> None:
        """
        Check that the restored database fits in etcd's quota, if that is known, and on
        any other disks to which the operator will move the data.
        """
        size = f"the database is {format_size(size_bytes)}"
        quota = self._quota(setup)
        if quota is None:
            print_note(f"{size}; cannot check that etcd's quota is larger")
        elif quota > 0 and why_too_large(size_bytes, quota):
            raise Failed(
                f"{size}, so etcd would accept no writes: raise"
                f" --quota-backend-bytes from {quota} on all members, and"
                " etcd.quotaBackendBytes if it is set"
            )
        for flag, needed in (("data-dir", size_bytes), ("wal-dir", 0)):
            path = setup.flags.get(flag, "")
            if not os.path.isdir(path):
                if path:
                    print_note(f"{path} is missing: check that its disk is mounted")
            elif os.stat(path).st_dev != os.stat(self._directory).st_dev:
                require_room(path, needed)

    def _for_others(self, own: FirstMember, data: RestoredData) -> Iterator[str]:
        command = Command("e2d snapshot restore", self._file or self._backup.title)
        if self._backup.manifest and not self._file:
            revision = self._backup.up_to or self._backup.manifest.revision
            command = command.with_options("--revision", str(revision))
        command = command.with_options(
            *(*self._options, "--to-dir", self._directory),
            *("--initial-cluster", str(own.cluster), "--attempt", str(own.token)),
        )
        names = _peer_urls(str(own.cluster))
        for name in sorted(names.keys() - {own.name}):
            yield f"On {name}, run this once, with copies of the files that it names:"
            yield f"  {command.with_options('--member', name).line}"
        former = {old.name for old in data.old_members if old.started} - names.keys()
        add = "needs `etcdctl member add` and an empty directory"
        if len(names) > 1:
            yield "Each prints its own steps. Never use these commands again later:"
            yield f"a member that has run and lost its data {add}."
        for name in sorted(former):
            yield f"The former member {name} {add} afterwards."


def _summary(path: str, line: MinorVersion, data: RestoredData) -> list[str]:
    lines = [
        f"Built {path} for etcd {line_text(line)}, and tried its data.",
        f"Revision {data.revision} becomes {data.first_revision}.",
    ]
    if data.revoked_leases:
        lines.append(
            "The leases of locks, and those without a key, are revoked:"
            f" {data.revoked_leases:,}. Each lock's key stays for one more TTL."
        )
    locks = lock_notes(data.long_locks, "env NO_PROXY=* etcdctl")
    return [*lines, *(note.text for note in locks)]


def may_use_v2(setup: EtcdSetup) -> bool:
    """Whether the member serves the v2 API, or its data has traces of it. Blocks."""
    if is_on(setup.flags, "enable-v2"):
        return True
    if not (data_dir := setup.flags.get("data-dir")):
        return False
    found = read_v2_content(f"{data_dir}/member/wal", read_log=True)
    return found.keys or found.client_requests


def _make_snapshot(database: str) -> None:
    with open(database, "r+b") as file:
        append_checksum(file)
        file.flush()
        os.fsync(file.fileno())


def _new_attempt(heartbeat: ClusterHeartbeat | None) -> str:
    """A value for ``--attempt``, without its checksum; see Note [One attempt]."""
    revision = heartbeat.revision if heartbeat else 0
    index = _index_above(heartbeat.raft_index if heartbeat else 0)
    return f"{secrets.token_hex(_LABEL_DIGITS // 2)}-{revision}-{index}-"


def _with_checksum(token: str, state: str, own: FirstMember) -> str:
    """
    Replace the last part of a value for ``--attempt`` by a checksum.

    The checksum covers the rest of the value, the backup, and the member list in
    ``own``. So etcd members accept each other only if they were restored alike. See
    Note [One attempt].
    """
    start = token.rpartition("-")[0]
    checksum = hashlib.sha256(ascii((start, state, own.cluster)).encode())
    return f"{start}-{checksum.hexdigest()[:10]}"


def _index_above(known: int) -> int:
    return choose_first_index(datetime.now(UTC), known)  # noqa: TID251 - a command


def _require_unused(directory: Path) -> None:
    """
    Check that a directory is empty or new, and is not inside a directory of etcd.

    etcd's directories are recognized by their files, since its process may be hidden.
    """
    for parent in directory.parents:
        if os.path.exists(parent / "member/snap") or glob("0*-*.wal", root_dir=parent):
            raise Failed(f"{parent} has data of etcd: choose a --to-dir outside of it")
    for name in os.listdir(directory) if directory.exists() else ():
        if not name.startswith(("lost+found", "e2d-temporary-")):
            raise Failed(f"{directory} is not empty: choose a new --to-dir")


def _peer_urls(cluster: str) -> dict[str, list[str]]:
    urls: dict[str, list[str]] = {}
    for entry in cluster.split(","):
        if not (match := re.fullmatch(r"([^=]+)=(\w+://[^/\s]+:\d+)", entry)):
            problem = (
                f"{entry!a} is no member" if cluster else "the members are not known"
            )
            raise WrongUsage(f"{problem}: {_LIST_MEMBERS}")
        urls.setdefault(match[1], []).append(match[2])
    return urls


def _own_member(cluster: str, name: str | None, setup: EtcdSetup) -> FirstMember:
    urls = _peer_urls(cluster)
    name = name or setup.flags.get("name") or (min(urls) if len(urls) == 1 else None)
    if name is None or name not in urls:
        problem = f"{name} is no voter" if name else "cannot tell this machine's member"
        remedy = f"choose one of {', '.join(urls)} with --member, or {_LIST_MEMBERS}"
        raise WrongUsage(printable(f"{problem}: {remedy}"))
    if is_on(setup.flags, "force-new-cluster"):
        raise Failed(f"{setup.source} has --force-new-cluster: remove that flag first")
    print_note(
        f"etcd's flags are from {setup.source}"
        if setup.source
        else "cannot check etcd's flags: found no process of this member, no manifest"
        " of kubeadm, and neither ETCD_CONFIG_FILE nor ETCD_DATA_DIR"
    )
    own = ",".join(urls[name])
    return FirstMember(name=NodeName(name), peer_url=own, cluster=cluster)


def _other_address(own: FirstMember, setup: EtcdSetup) -> str | None:
    here = setup.flags.get("initial-advertise-peer-urls", own.peer_url)
    listed = usual_spellings(own.peer_url.split(","))
    if set(usual_spellings(here.split(","))) == set(listed):
        return None
    return f"{own.name} is listed at {own.peer_url}, but {setup.source} has {here}"
