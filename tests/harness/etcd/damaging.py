"""Damages a real member's files at seeded places, and sees what comes of it."""

from __future__ import annotations

import re
import shutil
from base64 import b64encode
from enum import Enum
from pathlib import Path
from random import Random

from attrs import define, field, frozen

from twisted.internet.defer import TimeoutError as DeferredTimeout

from e2d.archive.bbolt.layout import META_BYTES
from e2d.archive.bbolt.reader import open_database
from e2d.cluster.damage import FAILED_STARTS
from e2d.etcd.data.examination import DirectoryExaminer
from e2d.etcd.process.supervisor import EtcdSupervisor
from e2d.interfaces import EtcdUnavailable
from e2d.model import ChildFailed, HoldsMember, ProblemKind, Serving, Unreadable
from e2d.snapshots.writing.changes.database_check import database_damage
from tests.harness.etcd.supervised import Node
from tests.options import scaled

QUICK_FLAGS = (
    ("snapshot-count", "50"),
    ("heartbeat-interval", "10"),
    ("election-timeout", "100"),
)
_FILLER = re.compile(rb"x{8,}|\0{32,}")
_RECORD_HEAD = re.compile(rb"(?s)..\0{5}[\0\x81-\x87]\x08[\1-\5]\x10.{5,8}")
_EVERYTHING = {"key": "AA==", "range_end": "AA=="}


class Outcome(Enum):
    """What a user gets from damaged data."""

    RIGHT = "etcd serves the right data"
    DAMAGED = "e2d says that the data is damaged"
    WRONG = "the data is taken for other data, which may never be served"
    UNEXPLAINED = "etcd does not work, and e2d does not know why"


@frozen
class Damage:
    """
    Other bytes at an offset of a file.

    :param file: its path below ``member/``.
    """

    file: str
    offset: int
    content: bytes = field(repr=lambda content: f"{len(content)}:{content[:1].hex()}")


def _text(value: str) -> str:
    return b64encode(value.encode()).decode()


@define(eq=False)
class DamagedMember:
    """A sole voter that is started again and again, each time with other damage."""

    node: Node
    files: dict[str, bytes] = field(factory=dict, init=False)
    _sizes: dict[str, int] = field(factory=dict, init=False)
    _keys: object = field(default=None, init=False)

    @property
    def member(self) -> Path:
        """Etcd's own directory."""
        return Path(self.node.directory, "member")

    async def fill(self) -> None:
        """Let etcd write keys, deletions, a lease, a user and Raft snapshots."""
        supervisor = self.node.supervisor(extra_args=QUICK_FLAGS)
        await supervisor.start(self.node.start())
        await self.node.until(supervisor, Serving)
        post = self.node.post
        await post("lease/grant", {"ID": 7, "TTL": 100_000})
        await post("auth/role/add", {"name": "reader"})
        await post("auth/user/add", {"name": "anna", "options": {"no_password": True}})
        for number in range(80):
            key = _text(f"key-{number % 60}")
            value = _text("x" * (2000 if number % 5 == 0 else 20))
            await post("kv/put", {"key": key, "value": value, "lease": number % 2 * 7})
            if number % 11 == 0:
                await post("kv/deleterange", {"key": key})
        await post("kv/compaction", {"revision": 20, "physical": True})
        self._keys = await self._read_keys()
        await supervisor.stop()
        for path in (self.member / "snap/db", *self.member.glob("*/*.[ws][an][la]*")):
            name = str(path.relative_to(self.member))
            content = path.read_bytes()
            self.files[name] = content.rstrip(b"\0")
            self._sizes[name] = len(content)

    def choose(self, seed: int) -> Damage:
        """A wrong byte outside of long values and free space, or a sector of zeros."""
        random = Random(seed)
        suffix = random.choice([".wal"] * 4 + ["db"] * 5 + [".snap"])
        file = max(name for name in self.files if name.endswith(suffix))
        content = self.files[file]
        places = set(self._used_offsets(file))
        if random.random() < 0.15:
            return Damage(file, random.choice(sorted(places)) // 512 * 512, bytes(512))
        if suffix == ".wal" and random.random() < 0.6:
            heads = _RECORD_HEAD.finditer(content)
            places = {at for head in heads for at in range(*head.span())}
        for filler in _FILLER.finditer(content):
            places -= set(range(filler.start() + 4, filler.end() - 4))
        offset = random.choice(sorted(places))
        change = random.choice([1 << random.randrange(8), random.randrange(1, 256)])
        return Damage(file, offset, bytes([content[offset] ^ change]))

    def has_checksum(self, damage: Damage) -> bool:
        """Whether a checksum covers the place: in a database, only the meta pages."""
        if damage.file != "snap/db":
            return True
        page, offset = divmod(damage.offset, self._database(set()).meta.page_size)
        return page < 2 and offset < META_BYTES

    def _database(self, read_offsets: set[int]):
        content = self.files["snap/db"].ljust(self._sizes["snap/db"], b"\0")

        def read(at: int, size: int) -> bytes:
            read_offsets.update(range(at, min(at + size, len(self.files["snap/db"]))))
            return content[at : at + size]

        return open_database(read, whole=True)

    def _used_offsets(self, file: str) -> set[int]:
        if file != "snap/db":
            return set(range(len(self.files[file])))
        offsets: set[int] = set()
        database = self._database(offsets)
        for bucket in database.buckets():
            list(database.pairs(bucket))
        return offsets

    def write(self, damage: Damage) -> None:
        """Put the files back as `fill` left them, but for the damage."""
        for folder in ("wal", "snap"):
            shutil.rmtree(self.member / folder)
            (self.member / folder).mkdir(mode=0o700)
        for name, content in self.files.items():
            with (self.member / name).open("wb") as file:
                file.write(content)
                if name == damage.file:
                    file.seek(damage.offset)
                    file.write(damage.content)
                file.truncate(self._sizes[name])

    async def outcome(self, damage: Damage) -> tuple[Outcome, str]:
        """Start etcd as e2d would, and return what came of it, with e2d's words."""
        self.write(damage)
        supervisor = self.node.supervisor(extra_args=QUICK_FLAGS)
        try:
            return await self._start(supervisor)
        finally:
            await supervisor.stop()
            self.node.supervisors.remove(supervisor)

    async def _start(self, supervisor: EtcdSupervisor) -> tuple[Outcome, str]:
        state = None
        for _ in range(FAILED_STARTS):
            data = DirectoryExaminer(
                path=self.node.directory, state_directory=None
            ).examine(0.0)
            if isinstance(data, Unreadable):
                is_said = "is damaged" in data.reason
                return Outcome.DAMAGED if is_said else Outcome.UNEXPLAINED, data.reason
            assert isinstance(data, HoldsMember)
            if data.damage:
                return Outcome.DAMAGED, data.damage
            await supervisor.start(self.node.start())
            if outcome := await self._use(supervisor):
                return outcome, ""
            state = supervisor.state()
        assert isinstance(state, ChildFailed)
        problem = state.problem
        if problem.kind in (ProblemKind.VERSION_UNFIT, ProblemKind.DATA_TOO_NEW):
            return Outcome.WRONG, problem.message  # another valid version or member
        is_said = problem.kind is ProblemKind.DATA_CORRUPT and (
            (problem.proves_damage and state.times_alike == FAILED_STARTS)
            or await database_damage(
                str(self.member / "snap/db"), self.node.run_in_pool
            )
        )
        return Outcome.DAMAGED if is_said else Outcome.UNEXPLAINED, problem.message

    async def _use(self, supervisor: EtcdSupervisor) -> Outcome | None:
        """Read and write; None if etcd exits."""
        try:
            state = await self.node.until(supervisor, Serving | ChildFailed, scaled(5))
            if isinstance(state, Serving):
                keys = await self._read_keys()
                put = await self.node.post("kv/put", {"key": "YQ==", "value": "Yg=="})
                if "header" in put and keys == self._keys:
                    return Outcome.RIGHT
                return Outcome.WRONG
        except EtcdUnavailable:
            await self.node.until(supervisor, ChildFailed)
        except DeferredTimeout:
            return Outcome.WRONG
        return None

    async def _read_keys(self) -> object:
        answer = await self.node.post("kv/range", _EVERYTHING)
        return answer.get("kvs"), answer.get("header", {}).get("revision")
