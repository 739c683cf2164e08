"""
For each configuration key: a value, and how its effect shows in a running daemon.

A key has one row for each part that it must reach. `tests.tap.test_wiring` runs them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import timedelta

from attrs import evolve, field, frozen
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from e2d.config.sections.gossip import GossipCompatibility
from e2d.model import name_key
from e2d.model.maintenance import DefragMode
from e2d.support.machine.clock import wall_clock
from e2d.swim.settings import WAN
from tests.tap import effects as see
from tests.tap.daemons import HOST, SECOND_ADDRESS, RunningDaemon
from tests.tap.effects import flag, held, policy, shown


@frozen
class Row:
    """
    With ``value`` for ``key``, ``effect`` returns ``expected``, and otherwise not.

    :param others: the other settings. One for ``key`` is replaced by ``value``.
    :param is_once: whether a daemon shows the effect only once.
    """

    key: str
    value: object
    effect: Callable[[RunningDaemon], object]
    expected: object
    others: Mapping[str, object] = field(factory=dict)
    is_once: bool = False


GOSSIP_KEY = bytes(range(32))
FILES = {
    "password": "from-file",
    "secret": "correct horse battery staple, twice over",
    "gossip-keys": GOSSIP_KEY.hex(),
    "peers": "192.0.2.7:7001",
}
"""What each daemon finds in its directory, beside a CA and ``own.crt``."""

STORE = {"snapshot.file": "file://store/"}
AGENT_BASE = STORE | {"clientAddr": "127.0.0.1:2379"}
COPY = STORE | {"snapshot.copy.file": "file://copy/"}
RING = {"gossipAddr": ":7980"}
SEEDS = {"discovery.initialPeers": ["192.0.2.8"]}
CA = {"caCert": "ca.crt"}
TLS = CA | {"caKey": "ca.key"}
DNS = {
    "discovery.type": "dns",
    "discovery.name": "old.test",
    "discovery.nameservers": ["192.0.2.53:53"],
}
PEERS_FILE = {"discovery.type": "file", "discovery.file": "peers"}
DROPLETS = {"discovery.type": "digitalocean/tags", "discovery.matches": {"old": ""}}
LOGIN = {"etcd.auth.user": "old", "etcd.auth.password": "old"}
ROOT = {"etcd.auth.rootPasswordFile": "secret"}
METRICS = {"metrics.addr": "127.0.0.1:2381"}
GIB = 1 << 30
_IN_TWELVE_HOURS = "{0:%H}:00-{0:%H}:30".format(
    wall_clock().astimezone() + timedelta(hours=12)
)


def _pair(kind: str) -> dict[str, str]:
    return CA | {f"certs.{kind}.cert": "old.crt", f"certs.{kind}.key": "old.key"}


_PAIRS = _pair("server") | _pair("peer")


def _lifetime_days(leaf: x509.Certificate) -> int:
    return (leaf.not_valid_after_utc - leaf.not_valid_before_utc).days


def _s3(prefix: str, name: str) -> list[Row]:
    stores = {"snapshot.file": "s3://main/", "snapshot.copy.file": "s3://copy/"}
    role = "arn:aws:iam::123456789012:role/backups"
    return [
        Row(f"{prefix}.{key}", value, see.bucket(name, f"s3.{seen}"), value, others)
        for key, seen, value, others in (
            ("endpoint", "endpoint", "https://s3.test", stores),
            ("region", "region", "eu-north-1", stores),
            ("pathStyle", "path_style", True, stores),
            ("profile", "profile", "backups", stores),
            ("role", "role", role, stores),
            ("sse", "sse", "AES256", stores),
            ("kmsKeyId", "kms_key_id", "k", stores | {f"{prefix}.sse": "aws:kms"}),
        )
    ]


def _retention(prefix: str, pruner, others: Mapping[str, object]) -> list[Row]:
    return [
        Row(
            f"{prefix}.{rule}",
            17,
            lambda daemon, rule=rule: getattr(pruner(daemon).policy, rule),
            17,
            others,
        )
        for rule in ("last", "hourly", "daily", "weekly", "monthly", "yearly")
    ]


def _logins(effect) -> list[Row]:
    from_file = {"etcd.auth.user": "old", "etcd.auth.passwordFile": "secret"}
    return [
        Row("etcd.auth.user", "new", effect, "new:old", LOGIN),
        Row("etcd.auth.password", "new", effect, "old:new", LOGIN),
        Row("etcd.auth.passwordFile", "password", effect, "old:from-file", from_file),
    ]


BOTH = [
    Row("dataDir", "elsewhere", shown("node.data_dir"), "elsewhere"),
    Row("dataDir", "elsewhere", see.locks("elsewhere"), True),
    Row("portable", True, see.data_dir_suffix, "-data"),
    Row("overrideName", "db1", shown("node.name"), "db1"),
    Row("cluster.name", "blue", policy("cluster_name"), "blue"),
    Row("acknowledged", ["E2D-W54"], see.warns("E2D-W54"), False, STORE),
    Row("clientAddr", "127.0.0.1:2399", see.own_call("address"), "127.0.0.1:2399"),
    Row("api.addr", "127.0.0.1:7999", see.listens_at, {"127.0.0.1:7999"}),
    Row("api.socket", "/run/my.sock", see.socket_path, "/run/my.sock"),
    *_logins(see.login),
]

BACKUPS = [
    Row("snapshot.file", "file://copy/", shown("snapshots.store"), "file://copy/"),
    Row(
        "cluster.name",
        "blue",
        held("snapshots", "taker._settings.cluster_name"),
        "blue",
    ),
    Row(
        "cluster.name",
        "blue",
        held("snapshots/heartbeats", "_writer._cluster_name"),
        "blue",
    ),
    Row("snapshot.interval", "7m", shown("snapshots.interval"), 420),
    Row(
        "snapshot.compression",
        "gzip",
        held("snapshots", "taker._settings.compression.value"),
        "gzip",
    ),
    Row(
        "snapshot.limitRate",
        "1Mi",
        held("snapshots", "taker._settings.limit_rate"),
        1 << 20,
    ),
    Row(
        "snapshot.encryption",
        True,
        see.backup_keys(lambda keys: len(keys.recipients)),
        1,
        {"snapshot.passphraseFile": "secret"},
    ),
    Row(
        "snapshot.keyFiles",
        ["own.crt"],
        see.backup_keys(lambda keys: len(keys.opening_keys.keys)),
        1,
    ),
    Row(
        "snapshot.passphraseFile",
        "secret",
        see.backup_keys(lambda keys: len(keys.passphrases)),
        1,
    ),
    Row(
        "snapshot.signingKey",
        FILES["secret"],
        see.backup_keys(lambda keys: keys.signing_keys),
        (FILES["secret"].encode(),),
    ),
    Row(
        "snapshot.signingKeyFile",
        "secret",
        see.backup_keys(lambda keys: keys.signing_keys),
        (FILES["secret"].encode(),),
    ),
    Row(
        "snapshot.extraArgs",
        {"RoleSessionName": "me"},
        see.bucket("main", "role_session_name"),
        "me",
        {"snapshot.file": "s3://main/"},
    ),
    *_retention(
        "snapshot.retention", held("snapshots/scheduler", "_pruning._pruner"), {}
    ),
    Row(
        "snapshot.continuous.enabled",
        False,
        see.has_service("snapshots", "change-log"),
        False,
    ),
    Row(
        "snapshot.continuous.interval",
        "7s",
        held("snapshots/change-log", "_interval"),
        7,
    ),
    Row(
        "snapshot.continuous.keep",
        "7h",
        held("snapshots/change-log", "_upkeep._keep"),
        25200,
    ),
    Row("snapshot.drill.enabled", False, see.has_service("snapshots", "drill"), False),
    Row(
        "snapshot.drill.interval",
        "7h",
        held("snapshots/drill", "_schedule.interval"),
        25200,
    ),
    Row("snapshot.drill.every", 7, held("snapshots/drill", "_schedule.every"), 7),
    Row("snapshot.drill.delay", "7m", held("snapshots/drill", "_schedule.delay"), 420),
    Row("snapshot.drill.timeout", "7m", see.drill("_timeout"), 420),
    Row(
        "etcd.binary", "etcd-other", see.drill("_tools._settings.binary"), "etcd-other"
    ),
    Row("etcd.quotaBackendBytes", "3Gi", see.drill("_quota_bytes"), 3 * GIB),
    *_s3("snapshot.s3", "main"),
    Row(
        "snapshot.copy.file",
        "file://copy/",
        shown("snapshots.copy.store"),
        "file://copy/",
    ),
    Row("snapshot.copy.interval", "7m", held("snapshots/copy", "_interval"), 420, COPY),
    *_retention("snapshot.copy.retention", see.copy_pruner, COPY),
    *_s3("snapshot.copy.s3", "copy"),
]
"""For a node that has ``snapshot.file``, and for an agent."""

NODE = [
    Row("dataDir", "elsewhere", flag("data-dir"), "elsewhere"),
    Row("overrideName", "db1", flag("name"), "db1"),
    Row("network", "eth1", flag("listen-peer-urls"), f"http://{SECOND_ADDRESS}:2380"),
    Row("listen", "all", flag("listen-peer-urls"), "http://0.0.0.0:2380"),
    Row(
        "insecure",
        True,
        flag("listen-peer-urls"),
        f"http://{HOST}:2380",
        {"insecure": False},
    ),
    Row("advertise", "db.test", flag("advertise-client-urls"), "http://db.test:2379"),
    Row("clientAddr", ":2399", flag("advertise-client-urls"), f"http://{HOST}:2399"),
    Row("peerAddr", ":2399", flag("listen-peer-urls"), f"http://{HOST}:2399"),
    Row("peerAddr", ":2399", policy("peer_url"), f"http://{HOST}:2399"),
    Row("requiredClusterSize", 3, policy("required_size"), 3, SEEDS),
    Row("evictAfter", "7m", policy("evict_after"), 420),
    Row(
        "healthCheckInterval",
        "7s",
        held("etcd/access", "server._process.limits.health_check_seconds"),
        7,
    ),
    Row(
        "hooks",
        [{"command": ["hook"]}],
        see.hooks_a_pause,
        True,
        is_once=True,
    ),
    Row("EtcdLogLevel", "warn", flag("log-level"), "warn"),
    Row("compactionInterval", "7m", flag("auto-compaction-retention"), "420s"),
    Row("compactionInterval", "7m", see.compared("compactionInterval"), "7m"),
    Row("unsafeNoFsync", True, flag("unsafe-no-fsync"), "true"),
    Row("DisablePreVote", True, flag("pre-vote"), "false"),
    Row("etcd.binary", "etcd-other", see.program, "bin/etcd-other"),
    Row("etcd.version", "3.5", see.etcd_warns("etcd.version"), True),
    Row("etcd.extraArgs", {"max-txn-ops": 7}, flag("max-txn-ops"), "7"),
    Row(
        "etcd.env",
        {"GOGC": "7"},
        lambda daemon: daemon.etcd().environment.get("GOGC"),
        "7",
    ),
    Row("etcd.quotaBackendBytes", "3Gi", flag("quota-backend-bytes"), str(3 * GIB)),
    Row("etcd.quotaBackendBytes", "3Gi", see.restore("_quota_bytes"), 3 * GIB),
    Row(
        "etcd.allowVersion",
        ["3.6.14"],
        held("etcd/access", "launcher.settings.options.allow_version"),
        ("3.6.14",),
    ),
    Row(
        "metrics.addr",
        "127.0.0.1:2381",
        flag("listen-metrics-urls"),
        "http://127.0.0.1:2381",
    ),
    Row(
        "metrics.disableAuth",
        True,
        flag("listen-metrics-urls"),
        "http://127.0.0.1:2381",
        METRICS | TLS,
    ),
    Row("metrics.type", "extensive", flag("metrics"), "extensive"),
    *_logins(see.peer_login),
    Row("etcd.auth.rootPasswordFile", "password", see.login, "root:from-file", ROOT),
    Row("etcd.auth.enable", True, see.declares_auth, True, ROOT),
    Row(
        "caCert",
        "ca.crt",
        flag("trusted-ca-file"),
        "ca.crt",
        TLS | {"caCert": "same-ca.crt"},
    ),
    Row("caKey", "ca.key", see.has_service("etcd/access", "renewal"), True, _PAIRS),
    Row("certs.lifetime", "25h", see.issued("server", _lifetime_days), 1, TLS),
    Row(
        "certs.renewBefore",
        "7d",
        held("etcd/access", "renewer._configuration.certs.renew_before"),
        604800,
        TLS,
    ),
    Row(
        "certs.altNames",
        ["db.test"],
        see.certifies("server", x509.DNSName("db.test")),
        True,
        TLS,
    ),
    Row(
        "certs.clientCommonName",
        "me",
        see.issued("client", lambda leaf: "CN=me" in leaf.subject.rfc4514_string()),
        True,
        TLS,
    ),
    Row(
        "certs.clientAuth",
        "password",
        held("etcd/access", "launcher.settings.wants_passwords_only"),
        True,
        TLS | ROOT | {"etcd.auth.enable": True},
    ),
    Row(
        "certs.jsonGateway",
        True,
        see.certifies("server", ExtendedKeyUsageOID.CLIENT_AUTH),
        True,
        TLS,
    ),
    Row("certs.migration", "accept", policy("switches_to_tls"), True, TLS),
    Row("certs.server.cert", "own.crt", flag("cert-file"), "own.crt", _PAIRS | TLS),
    Row("certs.server.key", "own.key", flag("key-file"), "own.key", _PAIRS | TLS),
    Row("certs.peer.cert", "own.crt", flag("peer-cert-file"), "own.crt", _PAIRS | TLS),
    Row("certs.peer.key", "own.key", flag("peer-key-file"), "own.key", _PAIRS | TLS),
    Row(
        "certs.client.cert",
        "own.crt",
        see.own_call("cert"),
        "own.crt",
        _pair("client") | TLS,
    ),
    Row(
        "certs.client.key",
        "own.key",
        see.own_call("key"),
        "own.key",
        _pair("client") | TLS,
    ),
    Row(
        "discovery.initialPeers",
        ["192.0.2.7:7001"],
        see.dials("192.0.2.7"),
        7001,
        SEEDS,
    ),
    Row("discovery.bootstrapTimeout", "7m", policy("bootstrap_timeout"), 420, SEEDS),
    Row(
        "discovery.type",
        "file",
        see.dials("192.0.2.7"),
        7001,
        RING | {"discovery.file": "peers"},
    ),
    Row(
        "discovery.interval",
        "7m",
        held("discovery/lookups", "_interval"),
        420,
        PEERS_FILE,
    ),
    Row(
        "discovery.file",
        "peers",
        see.dials("192.0.2.7"),
        7001,
        PEERS_FILE | {"discovery.file": "missing"},
    ),
    Row(
        "discovery.command",
        ["hook", "new"],
        see.has_run("bin/hook", "new"),
        True,
        {"discovery.type": "exec", "discovery.command": ["hook"]},
    ),
    Row("discovery.name", "new.test", see.asks_dns, (("192.0.2.53", 53), "new"), DNS),
    Row(
        "discovery.nameservers",
        ["192.0.2.54:54"],
        see.asks_dns,
        (("192.0.2.54", 54), "old"),
        DNS,
    ),
    Row(
        "discovery.matches",
        {"new": ""},
        see.provider("label"),
        "the droplets with the tag new",
        DROPLETS,
    ),
    Row(
        "discovery.tokenFile",
        "password",
        see.provider("_context.settings.token_file"),
        "password",
        DROPLETS,
    ),
    Row("gossipAddr", ":7999", see.listens_at, {f"{HOST}:7999", "127.0.0.1:7981"}),
    Row("MemberlistLogLevel", "debug", see.logs_gossip_details, True, RING),
    Row(
        "cluster.name",
        "blue",
        held("gossip/ring", "_settings.cluster_name"),
        "blue",
        RING,
    ),
    Row("gossip.profile", "wan", held("gossip/ring", "_settings.timings"), WAN, RING),
    Row("gossip.keys", [GOSSIP_KEY.hex()], see.gossip_key, name_key(GOSSIP_KEY), RING),
    Row("gossip.keysFile", "gossip-keys", see.gossip_key, name_key(GOSSIP_KEY), RING),
    Row("gossip.label", "blue", held("gossip/ring", "_settings.label"), "blue", RING),
    Row(
        "gossip.keyGrace",
        "7m",
        held("gossip", "keyring._grace"),
        timedelta(minutes=7),
        RING,
    ),
    Row(
        "gossip.insecure",
        True,
        held("gossip/ring", "_settings.verify_incoming"),
        False,
        RING | TLS | {"certs.migration": "accept", "gossip.keysFile": "gossip-keys"},
    ),
    Row("gossip.compat", "original", policy("allows_originals"), True, RING),
    Row(
        "gossip.compat",
        "original",
        held("gossip/ring", "_settings.compat"),
        GossipCompatibility.ORIGINAL,
        RING,
    ),
    Row("membership.keepSeat", "7h", policy("keep_seat"), 25200),
    Row("membership.onEviction", "exit", policy("exit_when_removed"), True),
    Row("membership.learners", False, policy("joins_as_learner"), False),
    Row("membership.spares", 1, policy("spares"), 1, RING),
    Row(
        "membership.spares", 2, held("etcd/access", "launcher.settings.spares"), 2, RING
    ),
    Row("maintenance.defrag", "off", policy("defrag"), DefragMode.OFF),
    Row(
        "maintenance.defrag",
        "off",
        see.has_service("maintenance/space", "recounts"),
        False,
    ),
    Row("maintenance.window", _IN_TWELVE_HOURS, see.may_defragment, False),
    Row("maintenance.onNoSpace", "report", policy("repairs_no_space"), False),
    Row(
        "maintenance.onNoSpace",
        "report",
        see.has_service("maintenance/space", "repair"),
        False,
    ),
    Row("snapshot.interval", "7m", policy("snapshot_interval"), 420, STORE),
    Row("recovery.mode", "manual", policy("restores_snapshots"), False, STORE),
    Row(
        "recovery.mode",
        "survivor",
        policy("restores_from_survivors"),
        True,
        STORE | {"recovery.after": "7m"},
    ),
    Row("recovery.after", "7m", policy("recovery_after"), 420, STORE),
    Row("recovery.onDamage", "restore", policy("restores_damaged"), True, STORE),
    Row("recovery.requireSnapshot", True, policy("require_snapshot"), True, STORE),
    Row("recovery.maxAge", "7h", policy("max_backup_age"), 25200, STORE),
    Row("recovery.serve", "immediately", policy("serves_at_once"), True, STORE),
    Row("recovery.observe", True, policy("starts_paused"), True),
]

AGENT = [
    Row("hooks", [{"command": ["hook"]}], see.has_run("bin/hook"), True, is_once=True),
    Row("caCert", "ca.crt", see.own_call("ca"), "ca.crt"),
    Row(
        "certs.client.cert", "own.crt", see.own_call("cert"), "own.crt", _pair("client")
    ),
    Row("certs.client.key", "own.key", see.own_call("key"), "own.key", _pair("client")),
    Row("etcd.quotaBackendBytes", "3Gi", see.growth_limit, 3 * GIB),
]

NODE_ROWS = [*BOTH, *NODE, *(evolve(row, others=STORE | row.others) for row in BACKUPS)]
AGENT_ROWS = [
    evolve(row, others=AGENT_BASE | row.others) for row in (*BOTH, *AGENT, *BACKUPS)
]
