"""Tests of `e2d.api.resources`, through HTTP."""

from __future__ import annotations

from datetime import UTC, datetime

from attrs import evolve

from e2d.cluster.membership.members import MemberReport
from e2d.model import MemberID, Pause
from e2d.status.report import ClusterReport, Decision, PlanReport
from simulation.fake_daemon import serving_report, starting_report
from tests.api.reads import ReadsCase


class ReadsTests(ReadsCase):
    """What HTTP tells of a daemon."""

    def test_status(self) -> None:
        """The status names member, leader and revision as etcd's tools print them."""
        response = self.get("/status")
        self.assertEqual(response.code, 200)
        self.assertEqual(response.headers["content-type"], "application/json")
        member = response.document["cluster"]["member"]
        self.assertEqual(member["member_id"], "8e9e05c52164694d")
        self.assertEqual(member["leader"], "8e9e05c52164694d")
        self.assertEqual(member["cluster_id"], "cdf818194e3a8c32")
        self.assertEqual(member["revision"], 12)

    def test_endpoints_unknown(self) -> None:
        """Without a confirmed list there is no empty one, which clients would use."""
        self.daemon.current = starting_report()
        response = self.get("/endpoints")
        self.assertEqual((response.code, response.document), (503, {"endpoints": None}))

    def test_endpoints_without_a_loop(self) -> None:
        """The last list of a loop that is stuck may be of any age."""
        loop = evolve(self.daemon.current.loop, problem="the next turn is 31 s late")
        self.daemon.current = evolve(self.daemon.current, loop=loop)
        response = self.get("/endpoints")
        self.assertEqual((response.code, response.document), (503, {"endpoints": None}))

    def test_status_whole(self) -> None:
        """The names and forms of the status do not change unnoticed."""
        document = self.get("/status").document
        self.assertEqual(
            {
                key: sorted(value) if isinstance(value, dict) else value
                for key, value in document.items()
            },
            {
                "at": "2026-01-02T03:04:05Z",
                "ready": True,
                "writable": True,
                "safe_to_stop": False,
                "node": [
                    "cluster_name",
                    "config",
                    "data_dir",
                    "e2d_version",
                    "name",
                    "node_id",
                    "pid",
                    "socket",
                    "started_at",
                ],
                "etcd": [
                    "adopted",
                    "binary",
                    "client_url",
                    "failures_in_a_row",
                    "for_seconds",
                    "peer_url",
                    "pid",
                    "problem",
                    "quarantined",
                    "remedy",
                    "retry_in_seconds",
                    "starts",
                    "state",
                    "version",
                    "wanted_line",
                ],
                "cluster": [
                    "alarms",
                    "denied",
                    "last_voters",
                    "member",
                    "members",
                    "paused_nodes",
                    "quorum",
                    "size",
                ],
                "gossip": None,
                "jobs": [],
                "other_nodes": [],
                "agent": None,
                "space": [
                    "defrag_frees_bytes",
                    "defrag_waits_for",
                    "defragmenting",
                    "defrags",
                    "disk_free_bytes",
                    "full_in_seconds",
                    "growing",
                    "members",
                    "quota_bytes",
                ],
                "certificates": [],
                "limits": [],
                "settings": ["changed", "differences", "old_pruners"],
                "discovery": None,
                "restart": None,
                "reserved_by": None,
                "many_keys_deleted": None,
                "ca_rotation": None,
                "recovery": [
                    "as_of",
                    "by",
                    "committed",
                    "damaged_written_at",
                    "generation",
                    "kubernetes_restored",
                    "long_locks",
                    "moved_from",
                    "order",
                    "order_id",
                    "patroni",
                    "problem",
                    "remedy",
                    "restored_recently",
                    "restores",
                    "two_clusters",
                    "waits_for",
                ],
                "data": "holds member 8e9e05c52164694d",
                "data_kind": "holds",
                "plan": [
                    "cancels_recovery",
                    "code",
                    "kind",
                    "look_again_seconds",
                    "reason",
                    "remedy",
                    "steps",
                ],
                "loop": [
                    "failures",
                    "last_success_age_seconds",
                    "last_success_at",
                    "problem",
                    "turns",
                ],
                "pause": None,
                "snapshots": None,
                "warnings": [],
                "warning_details": [],
            },
        )

    def test_unknown_is_null(self) -> None:
        """What etcd did not answer is null, not zero and not an empty list."""
        self.daemon.current = starting_report()
        self.assertEqual(
            self.get("/status").document["cluster"],
            {
                "member": None,
                "members": None,
                "size": None,
                "quorum": False,
                "alarms": None,
                "denied": None,
                "paused_nodes": [],
                "last_voters": [],
            },
        )

    def test_members_unjudged(self) -> None:
        """What e2d does not judge has no standing: it is null."""
        (member,) = self.get("/status").document["cluster"]["members"]
        self.assertEqual(
            member,
            {
                "member_id": "8e9e05c52164694d",
                "name": "n1",
                "role": "voter",
                "started": True,
                "peer_urls": ["http://127.0.0.1:2380"],
                "client_urls": ["http://127.0.0.1:2379"],
                "standing": None,
                "since_seconds": None,
                "node": None,
                "version": "3.5.16",
                "lag_entries": 0,
                "leaving": False,
                "outlook": None,
                "problem": None,
                "problem_seconds": None,
                "remedy": None,
            },
        )
        self.assertIsNone(self.sample("e2d_cluster_size"))
        self.assertIsNone(self.sample('e2d_members{standing="serving"}'))

    def seat(self, number: int, word: str) -> MemberReport:
        """What is thought of a member, on a node of which nothing else is known."""
        return MemberReport(
            member_id=MemberID(number), health=word, since_seconds=7.5, node="n1"
        )

    def test_members_judged(self) -> None:
        """Each member comes with its standing, by its id; metrics count standings."""
        report = self.daemon.current
        seats = (
            self.seat(2, "dead"),
            self.seat(3, "dead"),
            self.seat(0x8E9E05C52164694D, "serving"),
        )
        cluster = evolve(
            report.cluster, size=3, member_reports=seats, changes={"add-learner": 2}
        )
        self.daemon.current = evolve(report, cluster=cluster)
        document = self.get("/status").document["cluster"]
        (member,) = document["members"]
        self.assertEqual(
            (member["standing"], member["since_seconds"], member["node"]),
            ("serving", 7.5, "n1"),
        )
        self.assertEqual(document["size"], 3)
        self.assertEqual(self.sample("e2d_cluster_size"), "3.0")
        self.assertEqual(self.sample('e2d_members{standing="dead"}'), "2.0")
        self.assertEqual(self.sample('e2d_members{standing="serving"}'), "1.0")
        name = 'e2d_membership_changes_total{change="add-learner"}'
        self.assertEqual(self.sample(name), "2.0")

    def test_pause(self) -> None:
        """A pause in force is shown with its end in UTC."""
        pause = Pause(
            until_at=datetime(2026, 1, 2, 4, 0, tzinfo=UTC), by="uid 0", reason="disk"
        )
        self.daemon.current = evolve(self.daemon.current, pause=pause)
        self.assertEqual(
            self.get("/status").document["pause"],
            {"until": "2026-01-02T04:00:00Z", "by": "uid 0", "reason": "disk"},
        )

    def test_expired_pause(self) -> None:
        """A pause that has ended is not shown as one."""
        pause = Pause(until_at=datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC), by="uid 0")
        self.daemon.current = evolve(self.daemon.current, pause=pause)
        self.assertIsNone(self.get("/status").document["pause"])
        self.assertEqual(self.sample("e2d_paused"), "0.0")

    def test_decisions(self) -> None:
        """A decision comes with what it was made from and what came of it."""
        plan = PlanReport(
            kind="acting",
            code=None,
            reason="etcd is to run here",
            remedy=None,
            steps=("start a new cluster as n1",),
            look_again_seconds=5.0,
            cancels_recovery=False,
        )
        decision = Decision(
            at=datetime(2026, 1, 2, 3, 1, 55, tzinfo=UTC),
            plan=plan,
            observation=("data: empty",),
            outcome="done",
        )
        self.daemon.past = (decision,)
        self.assertEqual(
            self.get("/decisions").document,
            {
                "decisions": [
                    {
                        "at": "2026-01-02T03:01:55Z",
                        "plan": {
                            "kind": "acting",
                            "code": None,
                            "reason": "etcd is to run here",
                            "remedy": None,
                            "steps": ["start a new cluster as n1"],
                            "look_again_seconds": 5.0,
                            "cancels_recovery": False,
                        },
                        "observation": ["data: empty"],
                        "outcome": "done",
                    }
                ]
            },
        )

    def test_alive(self) -> None:
        """A loop that turns is healthy, whatever etcd does."""
        self.daemon.current = starting_report()
        response = self.get("/healthz")
        self.assertEqual(response.code, 200)
        self.assertEqual(response.document, {"alive": True, "reason": None})

    def test_not_alive(self) -> None:
        """A loop that is stuck or fails is told by the status code alone, and why."""
        reason = "every turn of the loop has failed for 60 s: OSError"
        loop = evolve(self.daemon.current.loop, problem=reason)
        self.daemon.current = evolve(self.daemon.current, loop=loop)
        response = self.get("/healthz")
        self.assertEqual(response.code, 503)
        self.assertEqual(response.document, {"alive": False, "reason": reason})
        self.assertEqual(self.sample("e2d_alive"), "0.0")

    def test_ready(self) -> None:
        """Readiness also says whether the node may be stopped."""
        response = self.get("/readyz")
        self.assertEqual(response.code, 200)
        self.assertEqual(
            response.document,
            {
                "ready": True,
                "writable": True,
                "alarms": [],
                "safe_to_stop": False,
                "reason": "etcd serves with quorum",
                "code": None,
            },
        )

    def test_full(self) -> None:
        """A full database still reads: traffic stays, and the answer says the rest."""
        self.alarm("NOSPACE")
        response = self.get("/readyz")
        self.assertEqual(response.code, 200)
        document = response.document
        self.assertEqual((document["ready"], document["writable"]), (True, False))
        self.assertEqual(
            document["alarms"], [{"member_id": "8e9e05c52164694d", "alarm": "NOSPACE"}]
        )
        self.assertIs(self.get("/status").document["writable"], False)

    def test_corrupt(self) -> None:
        """Whose data is wrong is not known: no traffic, as etcd itself says."""
        self.alarm("CORRUPT")
        response = self.get("/readyz")
        self.assertEqual(response.code, 503)
        document = response.document
        self.assertEqual((document["ready"], document["writable"]), (False, False))

    def test_alarms_not_known(self) -> None:
        """If etcd did not say, nobody knows whether it takes writes."""
        report = self.daemon.current
        self.daemon.current = evolve(
            report, cluster=evolve(report.cluster, alarms=None)
        )
        document = self.get("/readyz").document
        self.assertEqual(
            (document["ready"], document["writable"], document["alarms"]),
            (True, None, None),
        )

    def test_not_ready(self) -> None:
        """A node that serves nobody says so, and why."""
        self.daemon.current = starting_report()
        response = self.get("/readyz")
        self.assertEqual(response.code, 503)
        self.assertEqual(response.document["code"], "E2D-W01")

    def test_not_ready_without_a_loop(self) -> None:
        """What was true when the loop last turned well is not told as true now."""
        reason = "the next turn of the loop is 31 s late and may be 30 s late"
        loop = evolve(self.daemon.current.loop, problem=reason)
        self.daemon.current = evolve(self.daemon.current, loop=loop)
        response = self.get("/readyz")
        self.assertEqual(response.code, 503)
        self.assertEqual(response.document["reason"], reason)
        self.assertIs(response.document["safe_to_stop"], False)

    def test_not_ready_without_quorum(self) -> None:
        """A member that answers without quorum is not ready."""
        report = serving_report()
        self.daemon.current = evolve(
            report, cluster=ClusterReport(status=None, members=None, alarms=None)
        )
        self.assertEqual(self.get("/readyz").code, 503)

    def test_denied(self) -> None:
        """That e2d may not ask takes no node out of service, and is told."""
        self.deny()
        self.assertEqual(self.get("/readyz").code, 200)
        cluster = self.get("/status").document["cluster"]
        self.assertEqual(
            (cluster["denied"], cluster["quorum"], cluster["members"]),
            ("etcdserver: user name is empty", True, None),
        )

    def test_index(self) -> None:
        """The root lists what there is."""
        body = self.get("/").body.decode()
        self.assertIn("/status", body)
        self.assertIn("/metrics", body)

    def test_not_found(self) -> None:
        """An unknown path is 404, and is not repeated in the answer."""
        response = self.get("/<script>/status")
        self.assertEqual(response.code, 404)
        self.assertIn("no such path", response.document["error"])
        self.assertNotIn("script", response.document["error"])

    def test_below_a_page(self) -> None:
        """Nothing is below a page."""
        self.assertEqual(self.get("/status/x").code, 404)

    def test_headers(self) -> None:
        """A browser neither keeps an answer nor guesses what it is."""
        headers = self.get("/status").headers
        self.assertEqual(headers["cache-control"], "no-store")
        self.assertEqual(headers["x-content-type-options"], "nosniff")
