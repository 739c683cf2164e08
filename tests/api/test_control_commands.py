"""Tests of `e2d.api.control_commands`, through the pages of the control socket."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer
from zope.interface.verify import verifyObject

from e2d.api.control_commands import (
    key_commands,
    member_commands,
    snapshot_commands,
)
from e2d.api.http_server import ApiSite
from e2d.api.resources import PathResource, command_pages
from e2d.interfaces import (
    IClusterControl,
    IRingKeys,
    ISnapshotControl,
    KeyChangeRefused,
)
from e2d.model import (
    KeyChange,
    KeyName,
    KeySurvey,
    NodeKeys,
    NodeName,
    name_key,
)
from simulation.fake_daemon import FakeClusterControl, FakeSnapshotControl
from tests.api.exchange import Response, ask

KEY = bytes(range(32))
NAME = name_key(KEY)
OTHER = KeyName("0badcafe")


@implementer(IRingKeys)
class KnownKeys:
    """The keys of a ring in which one node does not answer."""

    def __init__(self) -> None:
        self.done: list[tuple[object, ...]] = []
        self.refusal: KeyChangeRefused | None = None

    async def survey(self) -> KeySurvey:
        """Answer which keys there are."""
        keys = NodeKeys(
            names=(NAME, OTHER),
            change=KeyChange(new=OTHER, old=NAME),
            retiring=((OTHER, datetime(2026, 1, 8, tzinfo=UTC)),),
        )
        return KeySurvey(answers={NodeName("n1"): keys, NodeName("n2"): None})

    async def add(self, key: bytes, by: str) -> KeyName:
        """Note it."""
        self._note("add", key, by)
        return name_key(key)

    async def use(self, name: KeyName, by: str) -> None:
        """Note it."""
        self._note("use", name, by)

    async def remove(self, name: KeyName, by: str) -> None:
        """Note it."""
        self._note("remove", name, by)

    async def rotate(self, key: bytes, by: str) -> KeyName:
        """Note it."""
        self._note("rotate", key, by)
        return name_key(key)

    async def abort(self, by: str) -> KeyName:
        """Note it."""
        self._note("abort", by)
        return NAME

    def _note(self, *what: object) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.done.append(what)


class KeyCommandsTests(SynchronousTestCase):
    """Commands about gossip keys."""

    def setUp(self) -> None:
        """Make a ring."""
        self.keys = KnownKeys()

    def post(
        self, path: str, body: bytes = b"", keys: IRingKeys | None = None
    ) -> Response:
        """Send a command."""
        pages: Mapping[str, object] = command_pages(key_commands(keys or self.keys))
        site = ApiSite(PathResource(pages), Clock())  # type: ignore[arg-type]
        return ask(site, "POST", f"/gossip/keys{path}", body)

    def test_survey(self) -> None:
        """The answer has the names of each node's keys, or null without an answer."""
        self.assertEqual(
            self.post("").document,
            {
                "nodes": {
                    "n1": {
                        "primary": NAME,
                        "accepted": [NAME, OTHER],
                        "changing": {"new": OTHER, "old": NAME},
                        "retiring": {OTHER: "2026-01-08T00:00:00+00:00"},
                    },
                    "n2": None,
                }
            },
        )

    def test_changes(self) -> None:
        """Each change is made on behalf of the peer, and the answer names the key."""
        key = b'{"key": "%b"}' % KEY.hex().encode()
        name = b'{"name": "%b"}' % NAME.encode()
        self.assertEqual(self.post("/add", key).document, {"added": NAME})
        self.assertEqual(self.post("/rotate", key).document, {"used": NAME})
        self.assertEqual(self.post("/use", name).document, {"used": NAME})
        self.assertEqual(self.post("/remove", name).document, {"removed": NAME})
        self.assertEqual(self.post("/abort").document, {"used": NAME})
        self.assertEqual(
            self.keys.done,
            [
                ("add", KEY, "uid 1000"),
                ("rotate", KEY, "uid 1000"),
                ("use", NAME, "uid 1000"),
                ("remove", NAME, "uid 1000"),
                ("abort", "uid 1000"),
            ],
        )

    def test_wrong_requests(self) -> None:
        """Wrong requests are refused in one line that repeats no key."""
        for path, body in (
            ("/add", b""),
            ("/add", b'{"key": 7}'),
            ("/add", b'{"key": "secretsecret"}'),
            ("/rotate", b'{"key": "AA=="}'),
            ("/use", b'{"name": "x"}'),
            ("/remove", b"{}"),
            ("/abort", b'{"key": "x"}'),
        ):
            answer = self.post(path, body)
            self.assertEqual(answer.code, 400, path)
            self.assertNotIn(b"secretsecret", answer.body)
        self.assertEqual(self.keys.done, [])

    def test_refused(self) -> None:
        """Refusals of the ring are passed on."""
        self.keys.refusal = KeyChangeRefused("n3 does not answer")
        answer = self.post("/abort")
        self.assertEqual(answer.code, 409)
        self.assertEqual(answer.document, {"error": "n3 does not answer"})

    def test_no_ring(self) -> None:
        """A node without a ring says so."""
        site = ApiSite(PathResource(command_pages(key_commands(None))), Clock())
        answer = ask(site, "POST", "/gossip/keys")
        self.assertEqual(answer.code, 409)
        self.assertIn("no gossip ring", answer.document["error"])


def post_member(
    cluster: IClusterControl | None, path: str, body: bytes = b""
) -> Response:
    """Send a command about members."""
    return ask(
        ApiSite(PathResource(command_pages(member_commands(cluster))), Clock()),
        "POST",
        path,
        body,
    )


class MemberCommandsTests(SynchronousTestCase):
    """Commands about members of etcd."""

    def setUp(self) -> None:
        """Given a cluster of n1 and n2."""
        self.cluster = FakeClusterControl(members=("n1", "n2"))

    def refused(self, path: str, body: bytes) -> str:
        """The message for a bad request, which changes nothing."""
        answer = post_member(self.cluster, path, body)
        self.assertEqual(answer.code, 400)
        self.assertEqual(self.cluster.told, [])
        error: str = answer.document["error"]
        return error

    def test_the_fake_is_what_it_stands_for(self) -> None:
        """The fake provides the interface."""
        self.assertTrue(verifyObject(IClusterControl, self.cluster))

    def test_remove(self) -> None:
        """A removal is requested on behalf of the peer."""
        answer = post_member(self.cluster, "/member/remove", b'{"member": "n2"}')
        self.assertEqual(answer.code, 200)
        self.assertEqual(answer.document, {"member": "n2", "message": "n2 is removed"})
        self.assertEqual(self.cluster.told, [("remove", "n2", "uid 1000")])

    def test_cancel(self) -> None:
        """A removal is withdrawn on behalf of the peer."""
        answer = post_member(self.cluster, "/member/cancel", b'{"member": "n2"}')
        self.assertEqual(answer.document, {"member": "n2", "message": "n2 stays"})
        self.assertEqual(self.cluster.told, [("cancel", "n2", "uid 1000")])

    def test_replace(self) -> None:
        """A replacement is requested on behalf of the peer."""
        answer = post_member(self.cluster, "/member/replace", b'{"member": "n1"}')
        self.assertEqual(answer.document["member"], "n1")
        self.assertIn("another node", answer.document["message"])
        self.assertEqual(self.cluster.told, [("replace", "n1", "uid 1000")])

    def test_scale(self) -> None:
        """A new size is requested on behalf of the peer."""
        answer = post_member(self.cluster, "/scale", b'{"size": 5}')
        self.assertEqual(
            answer.document,
            {"size": 5, "message": "the cluster is to have 5 members"},
        )
        self.assertEqual(self.cluster.told, [("scale", 5, "uid 1000")])

    def test_scale_down(self) -> None:
        """The members to remove can be chosen, and listed before."""
        body = b'{"size": 1, "remove": ["n1"]}'
        answer = post_member(self.cluster, "/scale/leaving", body)
        self.assertEqual(
            answer.document, {"size": 1, "leaving": [{"member_id": "1", "name": "n1"}]}
        )
        self.assertEqual(self.cluster.told, [])
        self.assertEqual(post_member(self.cluster, "/scale", body).code, 200)
        self.assertEqual(self.cluster.chosen, ("n1",))

    def test_no_such_member(self) -> None:
        """Refusals of the cluster are passed on as conflicts."""
        answer = post_member(self.cluster, "/member/remove", b'{"member": "n9"}')
        self.assertEqual(answer.code, 409)
        self.assertEqual(
            answer.document, {"error": "no member is called n9: see `e2d status`"}
        )

    def test_no_quorum(self) -> None:
        """A request that can't be recorded is refused."""
        self.cluster.refusal = "etcd has no quorum: start the other members"
        for path, body in (
            ("/member/replace", b'{"member": "n1"}'),
            ("/scale", b'{"size": 5}'),
        ):
            answer = post_member(self.cluster, path, body)
            self.assertEqual(answer.code, 409)
            self.assertIn("no quorum", answer.document["error"])
        self.assertEqual(self.cluster.told, [])

    def test_bad_members(self) -> None:
        """A member must be named by one printable line."""
        for body in (b"", b"{}", b'{"member": ""}', b'{"member": 7}', b"[]"):
            self.refused("/member/remove", body)
        self.assertIn(
            "printable", self.refused("/member/replace", b'{"member": "n\\u001b[2J"}')
        )
        self.assertIn(
            "255", self.refused("/member/replace", b'{"member": "%s"}' % (b"n" * 256))
        )
        self.assertIn(
            "unknown key 'force'",
            self.refused("/member/remove", b'{"member": "n1", "force": true}'),
        )

    def test_bad_sizes(self) -> None:
        """A size must be an odd number that etcd supports."""
        for size in (b"0", b"2", b"4", b"11", b"-1", b"1e1", b"3.0", b"true", b'"3"'):
            self.assertIn("size", self.refused("/scale", b'{"size": %s}' % size))
        self.assertIn("size", self.refused("/scale", b""))

    def test_bad_choices(self) -> None:
        """Each member to remove must be named by one printable line."""
        for remove in (b'"n1"', b'[""]', b"[7]", b"{}", b'["n1"' + b', "n"' * 9 + b"]"):
            body = b'{"size": 3, "remove": %s}' % remove
            self.assertIn("remove", self.refused("/scale", body))

    def test_only_posted(self) -> None:
        """GET requests change nothing."""
        site = ApiSite(
            PathResource(command_pages(member_commands(self.cluster))), Clock()
        )
        self.assertEqual(ask(site, "GET", "/scale").code, 405)
        self.assertEqual(self.cluster.told, [])


def post_snapshot(snapshots: ISnapshotControl | None, body: bytes = b"") -> Response:
    """Send the command to take a snapshot."""
    site = ApiSite(PathResource(command_pages(snapshot_commands(snapshots))), Clock())
    return ask(site, "POST", "/snapshot", body)


class SnapshotCommandsTests(SynchronousTestCase):
    """``POST /snapshot``."""

    def test_taken(self) -> None:
        """The answer has the newest snapshot, and whether it was just taken."""
        snapshots = FakeSnapshotControl()
        self.assertTrue(verifyObject(ISnapshotControl, snapshots))
        newest = {
            "version": "0badf00d",
            "revision": 12,
            "taken_at": "2026-01-02T03:04:05Z",
            "stored_bytes": 4096,
        }
        for taken in (True, False):
            answer = post_snapshot(snapshots)
            self.assertEqual(answer.document, {"taken": taken, "newest": newest})

    def test_failed(self) -> None:
        """If there is no snapshot, the answer says why."""
        answer = post_snapshot(FakeSnapshotControl(refusal="the disk is full"))
        self.assertEqual(
            (answer.code, answer.document["error"]), (500, "the disk is full")
        )

    def test_outvoted(self) -> None:
        """A node takes no snapshot while most members have another store."""
        commands = snapshot_commands(FakeSnapshotControl(), lambda: True)
        site = ApiSite(PathResource(command_pages(commands)), Clock())
        answer = ask(site, "POST", "/snapshot", b"")
        self.assertIn("most members have another one", answer.document["error"])

    def test_no_store(self) -> None:
        """Without a store, the command does nothing and succeeds."""
        self.assertEqual(post_snapshot(None).document, {"taken": False, "newest": None})

    def test_a_body(self) -> None:
        """The command takes no options."""
        self.assertEqual(post_snapshot(FakeSnapshotControl(), b'{"now": 1}').code, 400)
