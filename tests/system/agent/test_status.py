"""What a real backup agent tells operators, systemd, hooks and Prometheus."""

import contextlib

from e2d.cluster.etcd_keys import DrillReason, DrillRecord, encode_drill
from e2d.support.machine.clock import wall_clock
from tests.harness.clients.load import Gateway
from tests.harness.monitoring.hooks import appending_to, events_in
from tests.harness.monitoring.prometheus import PROMETHEUS, Prometheus
from tests.harness.nodes.agents import SECONDS, restore, wipe
from tests.harness.stores import s3_proxy
from tests.harness.stores.s3_server import CREDENTIALS, s3_missing, shared_s3
from tests.harness.watching import until
from tests.options import long
from tests.system.agent.cases import StatusCase


class Case(StatusCase):
    """Also reads what a hook was sent."""

    def hooks(self):
        """The same hook for all agents."""
        return [{"command": appending_to(self.etcds.directory / "events")}]

    def hears(self, *kinds):
        """Wait until the hook has had exactly these events, and return them."""
        path = self.etcds.directory / "events"
        until(f"{kinds} came", lambda: len(events_in(path)) >= len(kinds), SECONDS, 0.5)
        self.assertEqual(tuple(each["event"] for each in events_in(path)), kinds)
        return events_in(path)


@long
class EtcdTests(Case):
    """Trouble with etcd."""

    def test_without_quorum(self) -> None:
        """An outage that lasts is an event, and the backup's age stays visible."""
        member, other = self.plain(size=2)
        (agent,) = self.guarded(member, hooks=self.hooks())
        self.says(agent, "writes", current=True)
        other.kill()
        text = self.says(agent, "member has no leader", current=False)
        self.assertRegex(text, r"newest .*\d+ s old")
        self.assertNotIn("total loss", text)
        member.freeze()
        self.says(agent, "not-answering", current=False)
        self.assertEqual(self.hears("backup-failed")[0]["code"], "E2D-W49")
        member.thaw()
        other.start()
        self.hears("backup-failed", "backup-recovered")

    def test_alarms_and_denial(self) -> None:
        """A full database is only a warning."""
        (member,) = self.plain()
        (agent,) = self.guarded(member)
        own = int(agent.status()["cluster"]["member"]["member_id"], 16)
        for alarm in ("NOSPACE", "CORRUPT"):
            with contextlib.closing(Gateway(member.client.port)) as gateway:
                body = {"action": "ACTIVATE", "memberID": str(own), "alarm": alarm}
                gateway.call("/v3/maintenance/alarm", **body)
            self.says(agent, f"{alarm}: backups go on", current=alarm == "NOSPACE")
            self.ctl("alarm", "disarm")
        self.ctl("user", "add", "root:secret")
        self.ctl("user", "grant-role", "root", "root")
        self.ctl("auth", "enable")
        self.says(agent, "set etcd.auth", current=False)

    def test_alerts(self) -> None:
        """Healthy agents raise none. A wipe raises two, and is an event."""
        if PROMETHEUS is None:
            self.skipTest("no Prometheus: run make programs")
        (member,) = self.plain()
        snapshot = {"drill": {"delay": "1s"}}
        (agent,) = self.guarded(member, hooks=self.hooks(), snapshot=snapshot)
        self.says(agent, "keys_compared", current=True)
        prometheus = Prometheus(self, {"e2d": [agent.api]})

        def ask(query):
            found = prometheus.ask("query", {"query": query})["result"]
            return {each["metric"].get("alertname") for each in found}

        until("it has scraped", lambda: ask("count_over_time(e2d_alive[1m]) > 3"))
        self.assertEqual(ask("ALERTS"), set())
        agent.stop()
        wipe(member)
        member.start()
        agent.start()
        self.assertRegex(self.says(agent, "H27", current=False), r"store is \d+ s old")
        expected = {"E2dHalted", "E2dBackupsAtRisk"}
        until("they are due", lambda: ask("ALERTS") >= expected)
        restore(member, self.fetch(agent))
        self.hears("halt-began", "halt-ended")


@long
class SeveralTests(Case):
    """A writer and a standby."""

    def test_drill_once(self) -> None:
        """One agent sends a drill's result, also if the first has just died."""
        members = self.plain(size=2)
        (first,) = self.guarded(members[0], hooks=self.hooks())
        second = self.agent(members[1], hooks=self.hooks())
        second.start()
        self.says(second, "stands by", current=True)
        self.drilled(store_problem=DrillReason("damaged"))
        self.says(second, "drill failed", current=False)
        until("both have it", lambda: "drill-" in second.get("/events")[1], SECONDS)
        self.hears("drill-failed")
        first.kill()
        self.drilled(verified="0badf00d")
        self.hears("drill-failed", "drill-recovered")

    def drilled(self, **result) -> None:
        """Record a drill in etcd."""
        record = DrillRecord(generation=1, ended_at=wall_clock(), **result)
        self.put("/.e2d/drill", encode_drill(record).decode())

    def test_store(self) -> None:
        """It hangs from the start, works, and then hangs for the writer alone."""
        if why := s3_missing():
            self.skipTest(why)
        members, server = self.plain(size=2), shared_s3()
        proxy = s3_proxy.FaultyProxy.to(server.endpoint)
        self.addCleanup(proxy.stop)
        direct = {"file": f"s3://{server.bucket()}/b/", "s3": server.keys()}
        faulty = {**direct, "s3": {**server.keys(), "endpoint": proxy.endpoint}}
        first = self.agent(members[0], snapshot=faulty, hooks=self.hooks())
        second = self.agent(members[1], snapshot=direct)
        proxy.otherwise = s3_proxy.hang
        first.start(env=CREDENTIALS)
        self.says(first, "E2D-W32", current=False)
        self.hears("backup-failed")
        proxy.otherwise = s3_proxy.refuse(403, "AccessDenied")
        self.says(first, "cannot read the snapshot store", current=False)
        proxy.otherwise = s3_proxy.forward
        self.hears("backup-failed", "backup-recovered")
        second.start(env=CREDENTIALS)
        self.says(second, "stands by", current=True)
        proxy.otherwise = s3_proxy.hang
        self.put("second", "2")
        self.says(first, "E2D-W38", current=False)
        self.stored(self.put("third", "3"), second)
        self.says(second, "cannot write backups", current=True)
