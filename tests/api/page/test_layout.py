"""The members, the bottom of the page, and text from the network."""

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.status.rendering import status_lines
from e2d.model import Address, CertificateExpiry, GossipState, MemberID, Pause, Voter
from e2d.model.summary import JobSummary, Paused
from e2d.status.document import Status, status_of
from e2d.status.events import Event
from e2d.status.json_form import from_json, to_json
from e2d.status.report import AgentReport, MemberSpace, SpaceReport
from simulation.fake_daemon import MEMBER, gossiping_report, ring_member, serving_report
from tests.api.page.samples import HEALTHY, waiting
from tests.api.page.shown import NOW, Shown, before, beside
from tests.status.samples import three


def printed(report):
    """What ``e2d status`` prints of it, in one line."""
    lines = status_lines(from_json(Status, to_json(status_of(report))))
    return " ".join(" ".join(each.text for each in lines).split())


class MemberTests(SynchronousTestCase):
    """The cards, and what one more loss would mean."""

    def test_one_more_loss(self):
        """Learners do not count."""
        for report, words in (
            (serving_report(), "This is the only voter: if it fails, etcd stops."),
            (HEALTHY, "3 of 3 voters up. The cluster would survive one loss."),
            (
                three(*["well"] * 4),
                "5 of 5 voters up. The cluster would survive 2 losses.",
            ),
            (three("well", "silent"), "2 of 3 voters up. One more loss would stop"),
            (three("well", "learner"), "2 of 2 voters up. One more loss would stop"),
        ):
            self.assertIn(words, Shown(report)["members"])

    def test_card(self):
        """A member that answered has its figures, and another one has none."""
        ahead = evolve(
            HEALTHY.cluster.status,
            member_id=MemberID(2),
            leader=MemberID(2),
            raft_index=1215,
        )
        sizes = MemberSpace(
            member_id="8e9e05c52164694d",
            name="n1",
            size_bytes=10**9,
            in_use_bytes=4 * 10**8,
            quota_bytes=2 * 10**9,
        )
        report = evolve(
            three("well", "silent", answers=(ahead,)),
            space=SpaceReport(members=(sizes,)),
        )
        members = Shown(report)["members"]
        self.assertIn(
            "up Database 1 GB of 2 GB, 400 MB in use"
            " Lag 1,200 entries behind Versions etcd 3.5.16",
            members,
        )
        self.assertIn("n2 leader", members)
        self.assertIn(
            "unreachable Database not known Lag not known Versions not known", members
        )

    def test_address_and_uptime(self):
        """An adopted etcd has run for longer than its e2d knows."""
        said = {"serving_since": before(70)}
        page = Shown(beside(HEALTHY, n2=said, n3={**said, "adopted": True}))
        self.assertIn(
            f"Address {MEMBER.client_urls[0]} Uptime 1 m 10 s", page["members"]
        )
        self.assertIn("Uptime at least 1 m 10 s", page["members"])

    def test_uptime_with_clock_ahead(self):
        """It does not look like a restart."""
        page = Shown(beside(HEALTHY, n2={"serving_since": before(-70)}))
        self.assertIn("Uptime unknown: the clocks differ", page["members"])

    def test_links(self):
        """Only a page that other machines can reach gets one."""
        for listens, gossips, links in (
            ("10.1.0.2", "10.0.0.2:7980", ["http://10.1.0.2:81/"]),
            ("0.0.0.0", "10.0.0.2:7980", ["http://10.0.0.2:81/"]),  # noqa: S104 - not bound
            ("::", "[fd00::2]:7980", ["http://[fd00::2]:81/"]),
            ("0.0.0.0", "[fd00::2]:7980", []),  # noqa: S104 - not bound
            ("127.0.0.1", "10.0.0.2:7980", []),
        ):
            report = gossiping_report(evolve(ring_member("n2"), address=gossips))
            page = Shown(beside(report, n2={"api": Address(listens, 81)}))
            self.assertEqual([a["href"] for e, a in page.elements if e == "a"], links)

    def test_outlook(self):
        """The coordinator's words are shown, unless the member answers here."""
        said = {"outlooks": (("3", "due for removal"), ("8e9e05c52164694d", "stale"))}
        report = beside(three("well", "silent"), n2=said)
        self.assertIn("unreachable due for removal", Shown(report)["members"])
        self.assertNotIn("stale", Shown(report)["members"])
        self.assertIn("n3: due for removal", printed(report))

    def test_pause_elsewhere(self):
        """Who has paused another node, why, and until when."""
        pause = Paused(until=before(-60), by="uid 7", reason="new switch")
        report = beside(
            three("well", "well", paused_nodes=("n2",)), n2={"pause": pause}
        )
        words = r"on n2 until \S+Z \(1 m left\) by uid 7: new switch"
        self.assertRegex(Shown(report)["verdict"], words)
        self.assertRegex(printed(report), words)

    def test_without_quorum(self):
        """The last voters are shown as the ring sees them, and none as the leader."""
        voters = [
            Voter(member_id=MemberID(number), name=name, peer_urls=())
            for number, name in ((MEMBER.member_id, "n1"), (2, "n2"), (3, "n3"))
        ]
        dead = evolve(ring_member("n2", GossipState.DEAD, 70), member_id="2")
        report = waiting("E2D-W05")
        report = evolve(
            report,
            ring=gossiping_report(dead).ring,
            cluster=evolve(report.cluster, last_voters=tuple(voters)),
        )
        members = Shown(report)["members"]
        self.assertIn("1 of 3 voters reachable by gossip. Quorum needs 2.", members)
        self.assertIn("n2 voter unreachable for at least 1 m 10 s", members)
        self.assertIn("No member is replaced without it.", members)
        self.assertIn("n3 voter unreachable", members)
        self.assertNotIn("leader", members)

    def test_other_nodes(self):
        """A spare has a card; nodes of other clusters, and dead ones, have none."""
        foreign = evolve(ring_member("n5"), own_cluster=False)
        report = gossiping_report(
            ring_member("n4"), foreign, ring_member("n6", GossipState.DEAD)
        )
        page = Shown(report)
        self.assertEqual(page["h3"], "n1 n4")
        self.assertIn("n4 not a member", page["members"])

    def test_joining_and_leaving(self):
        """A node without data has one card, and a member that is to go says so."""
        node = ring_member("n2")
        report = three("learner", leaving=frozenset({MEMBER.member_id}))
        own, learner = report.cluster.members
        members = (own, evolve(learner, peer_urls=(node.peer_url,)))
        cluster = evolve(report.cluster, members=members)
        page = Shown(evolve(report, cluster=cluster, ring=gossiping_report(node).ring))
        self.assertEqual(page["h3"], "n1 n2")
        self.assertIn("up; to be removed", page["members"])

    def test_flooded_ring(self):
        """The page stays small."""
        page = Shown(gossiping_report(*(ring_member(f"n{n}") for n in range(2, 513))))
        self.assertEqual(len(page["h3"].split()), 18)
        self.assertIn("and 494 more", page["members"])


class ActivityTests(SynchronousTestCase):
    """Certificates, jobs and events."""

    def test_certificates(self):
        """Those of this node, and the first to expire on each other one."""
        own = tuple(
            CertificateExpiry(kind=kind, path="", expires_at=NOW + timedelta(days=days))
            for kind, days in (("ca", 900), ("server", 80), ("peer", 80))
        )
        report = beside(
            evolve(HEALTHY, certificates=own),
            n2={"certificates_expire_at": before(1)},
            n3=None,
        )
        self.assertEqual(
            Shown(report)["certificates"],
            "Certificates CA 900 days left server, peer 80 days left"
            " on n2 EXPIRED on n3 not known",
        )

    def test_certificates_of_agent(self):
        """They stand beside the agent's own section."""
        own = CertificateExpiry(kind="client", path="", expires_at=before(-86400))
        page = Shown(evolve(HEALTHY, agent=AgentReport(), certificates=(own,)))
        self.assertEqual(page["certificates"], "Certificates client 1 day left")
        self.assertIn("n1 (this one)", page["agent"])
        self.assertEqual(page["history"], "")  # it takes no samples

    def test_events(self):
        """The newest six, the newest first."""
        events = tuple(
            Event(at=before(9 - n), event="e", text=f"E{n}.") for n in range(9)
        )
        self.assertRegex(
            Shown(evolve(HEALTHY, events=events))["events"],
            r"^Events 1 s ago ?E8\..*E3\.$",
        )


class TextTests(SynchronousTestCase):
    """Whatever others have chosen stays text."""

    def everywhere(self, text):
        """A page that has it in each place where text comes from outside."""
        report = gossiping_report(
            evolve(ring_member("n2"), name=text, e2d_version=text)
        )
        said = {
            "warnings": (f"E2D-W38: {text}",),
            "jobs": (JobSummary(text, text, 1),),
            "certificates_expire_at": NOW,
        }
        return Shown(
            evolve(
                beside(report, **{text: said}),
                node=evolve(report.node, name=text, cluster_name=text),
                cluster=evolve(report.cluster, members=(evolve(MEMBER, name=text),)),
                plan=evolve(report.plan, code="E2D-W07", reason=text, remedy=text),
                pause=Pause(until_at=before(-60), by=text, reason=text),
                events=(Event(at=NOW, event="e", text=text),),
            )
        )

    def test_markup(self):
        """The page has the same elements as with a harmless name."""
        name = "\"'></title></bdi><script>alert(1)</script><style><!--&amp;"
        page = self.everywhere(name)
        self.assertEqual(page.elements, self.everywhere("harmless").elements)
        for section in (
            "title",
            "top",
            "findings",
            "members",
            "certificates",
            "jobs",
            "events",
        ):
            self.assertIn(name, page[section])

    def test_invisible_characters(self):
        """They could reverse a line, or fail to be encoded."""
        page = self.everywhere("a\u202eb\x00\udc80")
        self.assertIn("a?b??", page["members"])
        self.assertTrue(page["body"].isprintable())
