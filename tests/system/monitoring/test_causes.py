"""After an everyday fault, ``e2d status`` names its cause, and alerts fire."""

import re
from collections.abc import Callable, Mapping, Sequence

from attrs import field, frozen

from tests.harness.cases import SynchronousTestCase
from tests.harness.faults import cluster, node, store
from tests.harness.faults.scene import Scene, first_lines
from tests.harness.watching import get, until
from tests.options import long, scaled

SECONDS = scaled(90)

MINUTES = 75
"""For how long a fault lasts in promtool's time."""

MAX_ALERTS = 3
"""How many alerts one fault may raise, from its beginning on."""

REMOVAL = (
    r"\bretire|member remove|members? (remove|forget)"
    r"|(remove|delete|wipe) (the|this|that|its|their) (member|node|data)|damaged"
)
HARM = rf"{REMOVAL}|e2d recover|(?<!do not )\brestor(e|ing)\b"
"""Advice that cures none of these faults, and loses data or members."""

SECRETS = r"s3cret|AAECAwQF|EBESExQV"
"""The beginnings of the passwords and keys that the faults use."""

IN_USE = "in use"
NO_SPACE = "no space|disk is full| 0 MiB free"
UNRESOLVED = "not resolve"
UNTRUSTED = "not trusted"
SILENT = "timed out|unreachable"

DOWN = "E2dNoQuorum!"
HALTED = f"{DOWN} E2dHalted"
STOPPED = "E2dUnhealthy:W90!"
NO_WRITES = f"{STOPPED} E2dUnhealthy:W38 E2dSnapshotsFailing"
NO_STORE = f"{STOPPED} E2dBackupUnusable E2dSnapshotsFailing"
NO_ETCD = f"{STOPPED} E2dBackupsAtRisk"


@frozen
class Row:
    """
    A fault, and the words for it. Words are regular expressions, and ignore case.

    :param says: for each node that is asked, all that its first lines must have.
        ``{n1.client}`` is an attribute of that node.
    :param never: what no first lines may have, at any time after the fault.
    :param healthy: whether the cluster may be called healthy beside the cause.
    :param alerts: the names of all alerts that fire if the fault lasts for `MINUTES`,
        with spaces between them, and ``!`` after a critical one. None fires for a fault
        that e2d mends. ``|`` separates the courses that a fault can take.
    """

    fault: Callable[[Scene], None]
    says: Mapping[str, Sequence[str]]
    never: str = field(default=HARM, kw_only=True)
    healthy: bool = field(default=False, kw_only=True)
    alerts: str = field(kw_only=True)


def alone(fault, *words, **options) -> Row:
    """The row of a fault of the only node."""
    return Row(fault, {"n1": words}, **options)


def beside(fault, *words, **options) -> Row:
    """The row of a fault of the only node that leaves etcd unharmed."""
    return alone(fault, *words, healthy=True, **options)


def relayed(fault, *words, **options) -> Row:
    """The row of a fault of ``n3``, whose cause ``n1`` must give too."""
    return Row(fault, {"n3": words, "n1": ("n3", *words)}, **options)


ROWS = (
    alone(node.little_memory, "memory", alerts=DOWN),
    alone(node.few_descriptors, "file descriptor", alerts=DOWN),
    alone(node.data_read_only, "read-only", never=f"{HARM}|extraArgs", alerts=DOWN),
    alone(node.data_disk_full, NO_SPACE, alerts=DOWN),
    alone(node.log_files_deleted, "write-ahead log", alerts="E2dHalted!"),
    alone(node.auth_enabled_by_hand, "authentication is on", alerts="E2dDenied"),
    alone(node.reload_rejected, "configuration", "errors", alerts="E2dUnhealthy:W57"),
    alone(node.data_without_permission, "permission", "{n1.data}", alerts=DOWN),
    alone(
        node.binary_missing,
        "{n1.root}/etcd",
        "no such file|not exist|not found",
        alerts=DOWN,
    ),
    alone(
        node.binary_on_noexec_mount,
        "{n1.root}/bin/own-etcd",
        "noexec",
        never=f"{HARM}|install",
        alerts=DOWN,
    ),
    alone(
        node.binary_not_executable, "{n1.root}/etcd", "not an executable", alerts=DOWN
    ),
    alone(
        node.binary_of_other_architecture,
        "{n1.root}/etcd",
        "exec format",
        "for this machine",
        alerts=DOWN,
    ),
    alone(node.bad_flag, "max-txn-ops", "extraArgs", alerts=DOWN),
    alone(node.etcd_stopped, "SIGSTOP", never=f"{HARM}|check the disk", alerts=DOWN),
    alone(node.etcd_killed_repeatedly, "SIGKILL", alerts=""),
    alone(node.etcd_crashes_often, "5 times", "SIGKILL", alerts="E2dUnhealthy:W93"),
    alone(
        node.container_killed_often,
        "5 times",
        "container",
        "memory",
        alerts="E2dUnhealthy:W93",
    ),
    alone(node.client_port_taken, IN_USE, "{n1.client}", alerts=DOWN),
    alone(node.peer_port_taken, IN_USE, "{n1.peer}", alerts=DOWN),
    beside(
        node.status_port_taken,
        IN_USE,
        "{n1.api}",
        alerts="E2dAllNodesDown!",
    ),
    alone(
        node.certificate_expired,
        "expired",
        "leaf.crt",
        alerts=f"{DOWN} E2dCertificateEndsSoon",
    ),
    alone(
        node.key_unreadable,
        "permission",
        "leaf.key",
        alerts=f"{DOWN} E2dCertificateEndsSoon",
    ),
    alone(
        node.ca_unreadable, "permission", "ca.crt", never=f"{HARM}|chown", alerts=DOWN
    ),
    alone(
        node.password_changed, "password", "{n1.root}/root.secret", alerts="E2dDenied"
    ),
    alone(
        node.password_changed_and_unreadable,
        "^serving",
        "permission",
        "{n1.root}/root.secret",
        never=f"{HARM}|NOT serving|MTU",
        alerts="E2dDenied",
    ),
    alone(
        node.discovery_file_missing,
        "peers.txt",
        "no such file|not exist",
        alerts=f"{DOWN} E2dDiscoveryFails",
    ),
    beside(
        node.hook_missing,
        "{n1.root}/notify",
        "no such file|not exist|not found",
        alerts="E2dHookFailing",
    ),
    beside(
        node.hook_on_noexec_mount, "{n1.root}/notify", "noexec", alerts="E2dHookFailing"
    ),
    Row(
        node.agent_reload_rejected,
        {"agent": ("configuration", "errors")},
        healthy=True,
        alerts="E2dUnhealthy:W57",
    ),
    Row(node.agent_refused, {"agent": ("refused", "{agent.client}")}, alerts=NO_ETCD),
    Row(
        node.agent_wrong_password,
        {"agent": ("password", "{agent.root}/root.secret")},
        alerts=NO_ETCD,
    ),
    Row(
        node.agent_password_changed_and_missing,
        {"agent": ("{agent.root}/root.secret", "not exist")},
        never=f"{HARM}|role root",
        alerts=NO_ETCD,
    ),
    Row(
        node.agent_wrong_ca,
        {"agent": (UNTRUSTED,)},
        alerts=f"{NO_ETCD} E2dCertificateEndsSoon",
    ),
    beside(store.store_read_only, "read-only", "do:", alerts=NO_WRITES),
    beside(store.store_disk_full, NO_SPACE, "do:", alerts=NO_WRITES),
    beside(store.store_without_permission, "permission", "do:", alerts=NO_WRITES),
    alone(
        store.restore_tool_missing,
        "etcdutl",
        "install",
        never=REMOVAL,
        alerts="E2dUnhealthy:W92",
    ),
    # Here the data is lost, so a restore is the right advice until it has failed.
    alone(
        store.wrong_backup_key, "decrypt", "passphrase", never=REMOVAL, alerts=HALTED
    ),
    alone(
        store.data_lost_and_store_unreadable,
        "is gone",
        "permission",
        "chown",
        never=REMOVAL,
        alerts=HALTED,
    ),
    alone(
        store.required_store_unreadable,
        "H07",
        "permission",
        "do: .*chown",
        never=REMOVAL,
        alerts=HALTED,
    ),
    alone(
        store.required_store_name_unknown,
        "H07",
        UNRESOLVED,
        "do: .*DNS",
        never=REMOVAL,
        alerts=HALTED,
    ),
    beside(store.store_name_unknown, UNRESOLVED, "s3.example.test", alerts=NO_STORE),
    alone(
        store.store_name_unknown_at_first, UNRESOLVED, "s3.example.test", alerts=HALTED
    ),
    beside(store.store_wrong_secret, "secret", "do:", alerts=NO_STORE),
    beside(store.store_without_credentials, "credentials", "do:", alerts=NO_STORE),
    beside(
        store.bucket_missing, "bakcups", "not exist|no such bucket", alerts=NO_STORE
    ),
    beside(store.store_refuses_connections, "refused", "127.0.0.1", alerts=NO_STORE),
    beside(
        store.store_hangs,
        "timed out",
        "store",
        alerts=f"{STOPPED} E2dBackupUnusable",
    ),
    alone(
        store.store_keeps_nothing,
        "does not keep",
        "do: .*proxy",
        never=REMOVAL,
        alerts=f"{STOPPED} E2dBackupUnusable",
    ),
    beside(store.store_not_trusted, UNTRUSTED, "certificate", alerts=NO_STORE),
    relayed(
        cluster.peer_little_memory,
        "memory",
        alerts="E2dNodeNotServing E2dUnhealthy:W03",
    ),
    relayed(
        cluster.peer_data_read_only,
        "read-only",
        never=f"{HARM}|extraArgs",
        alerts="E2dNodeNotServing E2dUnhealthy:W03 E2dUnhealthy:W57",
    ),
    relayed(
        cluster.peer_etcd_stopped,
        "SIGSTOP",
        never=f"{HARM}|check the disk",
        alerts="E2dNodeNotServing E2dUnhealthy:W04",
    ),
    relayed(
        cluster.peer_crashes_often, "5 times", "SIGKILL", alerts="E2dUnhealthy:W93"
    ),
    Row(
        cluster.restore_killed,
        dict.fromkeys(("n1", "n2", "n3"), ("earlier attempt", "memory")),
        never=REMOVAL,
        alerts=DOWN,
    ),
    Row(cluster.stray_member, {"n1": ("never started", "member add")}, alerts=""),
    # etcd's own words, which follow, call the data damaged.
    Row(
        cluster.data_copied,
        {"n3": ("^[^;]*a copy",)},
        never="e2d recover",
        alerts="E2dHalted! E2dSeedUnmet E2dUnhealthy:W85",
    ),
    Row(
        cluster.store_not_mounted,
        {"n3": ("mount",)},
        never=REMOVAL,
        # It depends on whether n3 comes to write a snapshot to the wrong place.
        alerts="E2dUnhealthy:W38 | E2dBackupsVanished",
    ),
    Row(cluster.shared_store_read_only, {"n1": ("read-only",)}, alerts=NO_WRITES),
    Row(
        cluster.store_dropped,
        {"n1": ("no longer backed up", "snapshot.file")},
        alerts="E2dUnhealthy:W91 E2dUnhealthy:W91!",
    ),
    Row(
        cluster.gossip_port_taken,
        {"n3": (IN_USE, "{n3.places.gossip}")},
        alerts="E2dUnhealthy:W36 E2dUnhealthy:W85",
    ),
    relayed(cluster.clock_ahead, "clock", alerts="E2dUnhealthy:W81"),
    Row(
        cluster.other_gossip_key,
        {"n3": ("gossip key",), "n1": ("gossip key",)},
        alerts="E2dSeedUnmet E2dUnhealthy:W85",
    ),
    Row(
        cluster.other_gossip_label,
        {"n3": ("gossip.label",)},
        alerts="E2dSeedUnmet E2dUnhealthy:W85",
    ),
    Row(
        cluster.client_port_dropped,
        {"n1": ("n3", "timed out", "2379"), "n3": ("not answer n",)},
        alerts="E2dUnhealthy:W80 E2dUnhealthy:W85",
    ),
    Row(
        cluster.all_client_ports_dropped,
        {"n1": ("timed out", "2379")},
        alerts="E2dUnhealthy:W80 E2dUnhealthy:W85 E2dUnhealthy:W87!",
    ),
    relayed(
        cluster.unscraped_peer_port_dropped,
        "timed out",
        "2380",
        alerts="E2dUnhealthy:W05 E2dUnhealthy:W72 E2dUnhealthy:W85",
    ),
    Row(
        cluster.replacement_with_other_ca,
        {"n4": (r"\bCA\b", "decrypt")},
        alerts="E2dHalted! E2dNodeDown E2dSeedUnmet",
    ),
    Row(cluster.no_name_resolves, {"n1": (UNRESOLVED, "example.test")}, alerts=DOWN),
    relayed(
        cluster.advertise_typo,
        "advertise",
        "n3.exmaple.test",
        alerts="E2dUnhealthy:W80 E2dUnhealthy:W85",
    ),
    relayed(
        cluster.peer_port_dropped,
        "timed out",
        "2380",
        alerts="E2dNodeNotServing E2dUnhealthy:W05 E2dUnhealthy:W72",
    ),
    relayed(
        cluster.gossip_dropped,
        "timed out",
        "7980",
        alerts="E2dSeedUnmet E2dUnhealthy:W85",
    ),
    Row(
        cluster.gossip_rejected,
        {"n1": ("n3", "refused|unreachable", "7980")},
        alerts="E2dSeedUnmet E2dUnhealthy:W85",
    ),
    Row(
        cluster.address_removed,
        {"n3": ("10.77.0.3", "interface|cannot assign"), "n1": ("10.77.0.3", SILENT)},
        never=f"{HARM}|start the other members",
        alerts="E2dNodeNotServing E2dSeedUnmet E2dUnhealthy:W63",
    ),
    Row(
        cluster.machine_off,
        {"n1": ("n3", "10.77.0.3", SILENT)},
        alerts="E2dNodeDown E2dSeedUnmet",
    ),
    Row(cluster.all_machines_vanish, {}, alerts="E2dAllNodesDown!"),
)


IN_CI = (
    node.little_memory,
    node.binary_on_noexec_mount,
    node.password_changed_and_unreadable,
    node.password_changed,
    cluster.advertise_typo,
    store.store_read_only,
)
"""The faults of the short run. The others are long tests."""


class Case(Scene):
    """Does a row's fault, and reads the status."""

    def check(self, row: Row) -> None:
        """The nodes come to name the cause together, and never advise harm."""
        row.fault(self)
        lacking = {}

        def is_named() -> bool:
            lacking.update({name: self.lacks(row, name) for name in row.says})
            return not any(lacking.values())

        try:
            until("the status names the cause", is_named, SECONDS, 1)
        except AssertionError as error:
            self.fail("\n".join([str(error), *filter(None, lacking.values())]))
        self.check_alerts(row)

    def check_alerts(self, row: Row) -> None:
        """Exactly the row's alerts fire in time: three at most, one critical."""
        fired = []

        def are_raised() -> bool:
            scrapes = self.scrapes.copy()
            scrapes.add(self.targets(), MINUTES, failing=True)
            fired[:] = scrapes.alerts()
            names = {alert.name + "!" * alert.is_critical for alert in fired}
            return names in (set(course.split()) for course in row.alerts.split("|"))

        try:
            until(f"the alerts are {row.alerts}", are_raised, SECONDS, 2)
        except AssertionError as error:
            self.fail("\n".join(map(str, [error, *fired])))
        # One file can hold several kinds of certificate, and each has an alert.
        apart = {(e.name, e.is_critical, e.labels.get("instance")) for e in fired}
        self.assertLessEqual(len(apart), MAX_ALERTS, fired)
        self.assertLessEqual(sum(alert.is_critical for alert in fired), 1, fired)
        if fired:  # ten minutes, and the evaluations that confirm them
            self.assertLessEqual(fired[0].first, 11, fired)

    def lacks(self, row: Row, name: str) -> str | None:
        """What is wrong with a node's first lines now. Harm fails the test at once."""
        text = first_lines(self.nodes[name])
        harm = re.search(f"{row.never}|{SECRETS}|Traceback", text, re.IGNORECASE)
        assert not harm, f"{name} says {harm[0]!r}: {text}"
        words = (word.format_map(self.nodes) for word in row.says[name])
        if missing := [e for e in words if not re.search(e, text, re.IGNORECASE)]:
            return f"{name} does not say {missing}: {text}"
        if not row.healthy and re.search(r"\bhealthy", text):
            return f"{name} still says 'healthy': {text}"
        return None


def row_of(fault) -> Row:
    """The row of a fault."""
    return next(row for row in ROWS if row.fault is fault)


def page_of(daemon) -> str:
    """The status page, as a browser gets it."""
    return get(daemon.api, "/", Accept="text/html")[1]


class SameCauseTests(Case):
    """The other outputs give the cause that the status gives."""

    def test_own_node(self) -> None:
        """They are the page, ``/readyz``, ``e2d wait`` and the log."""
        self.check(row_of(node.etcd_stopped))
        only = self.nodes["n1"]
        self.assertIn("SIGSTOP", page_of(only))
        self.assertIn("SIGSTOP", only.get("/readyz")[1])
        self.assertIn("SIGSTOP", only.e2d("wait", "--for=serving", "--timeout=10s").err)
        until("the log has it", lambda: "SIGSTOP" in only.log())

    def test_other_node(self) -> None:
        """They are the page and the events."""
        self.check(row_of(cluster.peer_little_memory))
        first = self.nodes["n1"]
        self.assertIn("not enough memory", page_of(first))
        event = r"n3 does not answer; .*not enough memory"
        until("the event has it", lambda: re.search(event, first.get("/events")[1]))


class RowTests(SynchronousTestCase):
    """What all rows expect, also those that only the long run checks."""

    def test_few_alerts(self) -> None:
        """No fault raises more than three alerts, and most raise one or two."""
        counts = [max(len(e.split()) for e in row.alerts.split("|")) for row in ROWS]
        self.assertLessEqual(max(counts), MAX_ALERTS)
        self.assertLess(counts.count(MAX_ALERTS), len(ROWS) / 3)


class CauseTests(Case):
    """One test for each row, named after its fault."""


def _add_test(row: Row) -> None:
    def test(self) -> None:
        self.check(row)

    test.__name__ = f"test_{row.fault.__name__}"
    test.__doc__ = f"The status names the cause. {row.fault.__doc__}"
    setattr(CauseTests, test.__name__, test if row.fault in IN_CI else long(test))


for _row in ROWS:
    _add_test(_row)
