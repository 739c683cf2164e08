"""
The flags and environment variables of etcd that operators may set.

Note [Renamed flags]
    During an upgrade two release lines of etcd run with one configuration. So a flag
    may be given by any name that it ever had, and etcd gets the name that it knows.
    etcd 3.6 takes the older names, too, but not both at once, and 3.7 refuses them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from attrs import frozen

from e2d.advice.masking import MASK, masked_values
from e2d.config.document import ListNode, MapNode, Node, Scalar
from e2d.config.kinds import Kind, Written, placeholder_refusal
from e2d.config.problems import Place, ProblemLog, quoted
from e2d.config.secret import Secret

_DECIDES = "e2d sets it when it creates or joins a cluster"
_DISCOVERY = "use e2d's `discovery`"
_CERTIFICATES = "use `caCert` and `certs`"
_LOG = "e2d reads etcd's log, and needs it in a fixed place and format"

OWNED_FLAGS: dict[str, str] = {
    "name": "use `overrideName`",
    "data-dir": "use `dataDir`",
    "wal-dir": "the WAL must stay in `dataDir`, so that e2d moves it with the data",
    "listen-peer-urls": "use `peerAddr`",
    "initial-advertise-peer-urls": "use `advertise` in `peerAddr`",
    "listen-client-urls": "use `clientAddr`",
    "listen-client-http-urls": "use `clientAddr`",
    "advertise-client-urls": "use `advertise` in `clientAddr`",
    "listen-metrics-urls": "use `metrics.addr`",
    "metrics": "use `metrics.type`",
    "initial-cluster": _DECIDES,
    "initial-cluster-state": _DECIDES,
    "initial-cluster-token": _DECIDES,
    "force-new-cluster": "it loses acknowledged writes",
    "strict-reconfig-check": "it is always on",
    "discovery": _DISCOVERY,
    "discovery-srv": _DISCOVERY,
    "discovery-srv-name": _DISCOVERY,
    "discovery-proxy": _DISCOVERY,
    "discovery-fallback": _DISCOVERY,
    "discovery-token": _DISCOVERY,
    "discovery-password": _DISCOVERY,
    "discovery-endpoints": _DISCOVERY,
    "proxy": "a proxy is not a member",
    "enable-v2": "it is always off",
    "pre-vote": "use `DisablePreVote`",
    "unsafe-no-fsync": "use `unsafeNoFsync`",
    "quota-backend-bytes": "use `etcd.quotaBackendBytes`",
    "auto-compaction-mode": "use `compactionInterval`",
    "auto-compaction-retention": "use `compactionInterval`",
    "max-learners": "use `membership.spares`",
    "experimental-max-learners": "use `membership.spares`",
    "cert-file": _CERTIFICATES,
    "key-file": _CERTIFICATES,
    "trusted-ca-file": _CERTIFICATES,
    "ca-file": _CERTIFICATES,
    "client-cert-auth": "use `certs.clientAuth`",
    "client-cert-file": _CERTIFICATES,
    "client-key-file": _CERTIFICATES,
    "auto-tls": _CERTIFICATES,
    "peer-cert-file": _CERTIFICATES,
    "peer-key-file": _CERTIFICATES,
    "peer-trusted-ca-file": _CERTIFICATES,
    "peer-ca-file": _CERTIFICATES,
    "peer-client-cert-auth": "it is always on with TLS",
    "peer-client-cert-file": _CERTIFICATES,
    "peer-client-key-file": _CERTIFICATES,
    "peer-auto-tls": _CERTIFICATES,
    "logger": _LOG,
    "log-outputs": _LOG,
    "log-format": _LOG,
    "log-package-levels": _LOG,
    "enable-log-rotation": _LOG,
    "log-rotation-config-json": _LOG,
    "log-level": "use `EtcdLogLevel`",
    "debug": "use `EtcdLogLevel`",
    "config-file": "etcd would ignore every other flag",
    "version": "etcd would print a text and exit",
    "help": "etcd would print a text and exit",
    "h": "etcd would print a text and exit",
}
"""
The etcd flags that operators may not pass, because e2d sets them or needs them unset,
each with what to use instead.
"""

SWITCHES = frozenset(
    {
        "compact-hash-check-enabled",
        "discovery-insecure-skip-tls-verify",
        "discovery-insecure-transport",
        "enable-distributed-tracing",
        "enable-grpc-gateway",
        "enable-lease-checkpoint",
        "enable-lease-checkpoint-persist",
        "enable-pprof",
        "initial-corrupt-check",
        "initial-election-tick-advance",
        "memory-mlock",
        "next-cluster-version-compatible",
        "peer-skip-client-san-verification",
        "socket-reuse-address",
        "socket-reuse-port",
        "stop-grpc-service-on-defrag",
        "txn-mode-write-with-shared-buffer",
    }
)
"""
The boolean flags that operators may pass, without the prefix ``experimental-``.

Any other flag takes the next argument as its value if it has none. See ``BoolVar`` in
``server/embed/config.go`` of etcd 3.6 and 3.7, and in ``etcdmain/config.go`` before.
"""

PEER_ACCESS_FLAGS = frozenset({"peer-cert-allowed-cn", "peer-cert-allowed-hostname"})
"""
The flags that restrict which peer certificates etcd accepts. It refuses both at once.

Without a value, they keep the peer port open.
"""

_FLAG = re.compile("[a-z][a-z0-9-]{0,99}", re.ASCII)
_VARIABLE = re.compile("[A-Za-z_][A-Za-z0-9_]{0,99}", re.ASCII)
_MAXIMUM_FLAGS = 200
_MAXIMUM_VALUE = 4096

_OWNED_VARIABLES = {
    "PATH": "set the program's path in `etcd.binary`",
    "HOME": "etcd does not need it",
    "NOTIFY_SOCKET": "only e2d notifies systemd",
    "LD_PRELOAD": "run a wrapper as `etcd.binary` if you must",
}

# Not flags of etcd: https://github.com/bitnami/containers/tree/main/bitnami/etcd
_PASSWORD = "use `etcd.auth.enable` and `etcd.auth.rootPasswordFile`"  # noqa: S105 - advice
_BITNAMI_VARIABLES = {
    "ETCD_ROOT_PASSWORD": _PASSWORD,
    "ETCD_ROOT_PASSWORD_FILE": _PASSWORD,
    "ETCD_CLUSTER_DOMAIN": "use `discovery.initialPeers`",
    "ETCD_DISASTER_RECOVERY": "use `snapshot.file`",
    "ETCD_START_FROM_SNAPSHOT": "use `snapshot.file`",
}


def instead_of_variable(name: str) -> str:
    """Say what to use instead of an ``ETCD_`` variable in e2d's own environment."""
    flag = name.removeprefix("ETCD_").lower().replace("_", "-")
    if flag == "initial-cluster":
        return "use `discovery.initialPeers` and `requiredClusterSize`"
    other = f"if `--{flag}` is a flag of etcd, use `etcd.extraArgs`"
    return _BITNAMI_VARIABLES.get(name) or OWNED_FLAGS.get(flag, other)


def environment_refusal(name: str) -> str:
    """
    Say why an environment variable may not be passed to etcd.

    :return: "" for one that may.
    """
    if name.upper().startswith("ETCD_"):
        flag = name[len("ETCD_") :].lower().replace("_", "-")
        reason = OWNED_FLAGS.get(flag) or f"use `etcd.extraArgs` for `--{flag}`"
        return f"would set one of etcd's flags; {reason}"
    if name in _OWNED_VARIABLES:
        return f"is set by e2d; {_OWNED_VARIABLES[name]}"
    if _VARIABLE.fullmatch(name) is None:
        return "is not a valid variable name"
    return ""


def _is_given(name: str, value: str | None) -> bool:
    """Whether a flag has a value, or needs none."""
    return (
        value is not None
        or name.removeprefix(EXPERIMENTAL) in SWITCHES
        or name in PEER_ACCESS_FLAGS
    )


@frozen
class FlagArguments(Kind[tuple[tuple[str, str | None], ...]]):
    """Flags of etcd: a list of ``--flag=value``, or a mapping of flag to value."""

    words = "a list of `--flag=value`, or a mapping of flags to values"
    is_secret = True

    def parse(
        self, node: Node, key: str, findings: ProblemLog
    ) -> tuple[tuple[str, str | None], ...] | None:
        """
        Parse extra etcd flags into names and values, in the written order. A repeated
        flag is an error. A flag that lacks its value is left out.
        """
        match node:
            case ListNode(items=items):
                pairs = [self._from_item(item, key, findings) for item in items]
            case MapNode(entries=entries):
                pairs = [
                    self._pair(entry.place, entry.key, entry.node, key, findings)
                    for entry in entries
                ]
            case _:
                raise self.refusal(node, key)
        if len(pairs) > _MAXIMUM_FLAGS:
            findings.error(
                node.place, key, f"`{key}` has more than {_MAXIMUM_FLAGS} flags"
            )
        valid = tuple(pair for pair in pairs if pair is not None)
        self._refuse_repeated(node.place, key, [name for name, _ in valid], findings)
        if len(valid) < len(pairs):
            return None
        return tuple(pair for pair in valid if _is_given(*pair))

    def _from_item(
        self, item: Node, key: str, findings: ProblemLog
    ) -> tuple[str, str | None] | None:
        if not isinstance(item, Scalar) or not item.text.startswith("-"):
            findings.error(
                item.place,
                key,
                f"`{key}` must contain only flags",
                "write each as one item, `--flag=value`",
            )
            return None
        name, equals, value = item.text.partition("=")
        node = Scalar(place=item.place, value=value if equals else None, text=value)
        pair = self._pair(item.place, name, node, key, findings)
        if pair is not None and not _is_given(*pair):
            findings.warn(
                item.place,
                key,
                f"`{key}`: `--{pair[0]}` has no value, so it is not passed to etcd",
                f"write `--{pair[0]}=VALUE`",
            )
        return pair

    def _pair(
        self, place: Place, written: str, node: Node, key: str, findings: ProblemLog
    ) -> tuple[str, str | None] | None:
        name = re.sub("^--?", "", written)
        its_value = f"`{key}`: the value of `--{name}`"
        if reason := OWNED_FLAGS.get(name):
            findings.error(
                place, key, f"`{key}` may not set `--{name}`, which e2d manages", reason
            )
        elif _FLAG.fullmatch(name) is None:
            first_word = re.sub(r"(?s)\s.*", " ...", written)  # a value may follow
            findings.error(place, key, f"`{key}`: {quoted(first_word)} is not a flag")
        elif not isinstance(node, Scalar) or len(node.text) > _MAXIMUM_VALUE:
            findings.error(node.place, key, f"{its_value} must be text")
        elif not node.text.isprintable():
            findings.error(node.place, key, f"{its_value} must be one line")
        elif node.text == MASK:
            findings.error(node.place, key, *placeholder_refusal(key).args)
        else:
            return name, None if node.value is None else node.text
        return None

    def _refuse_repeated(
        self, place: Place, key: str, names: list[str], findings: ProblemLog
    ) -> None:
        for name in sorted({name for name in names if names.count(name) > 1}):
            findings.error(place, key, f"`{key}` gives `--{name}` more than once")
        before: dict[str, str] = {}
        for name in names:
            other = before.setdefault(_newest_name(name), name)
            if other != name:
                findings.warn(
                    place,
                    key,
                    f"`{key}`: `--{other}` and `--{name}` are the same flag, so only "
                    "the last one is used",
                    "give it once: e2d translates it for each version of etcd",
                )

    def write(self, value: object) -> Written:
        """Write etcd flags as a list of ``--flag=value``."""
        assert isinstance(value, tuple)
        flags = (
            f"--{name}" if text is None else f"--{name}={text}" for name, text in value
        )
        return [Secret(flag, masked_values(flag)) for flag in flags]

    def schema(self) -> dict[str, object]:
        """The JSON Schema of etcd flags: a list or a mapping."""
        values = {"type": ["string", "number", "boolean", "null"]}
        return {
            "anyOf": [
                {"type": "array", "items": {"type": "string", "pattern": "^-"}},
                {"type": "object", "additionalProperties": values},
            ]
        }


EXPERIMENTAL = "experimental-"

GRADUATED = {
    "backend-bbolt-freelist-type": (3, 5),
    "bootstrap-defrag-threshold-megabytes": (3, 6),
    "compact-hash-check-time": (3, 6),
    "compaction-batch-limit": (3, 6),
    "compaction-sleep-interval": (3, 6),
    "corrupt-check-time": (3, 6),
    "distributed-tracing-address": (3, 6),
    "distributed-tracing-instance-id": (3, 6),
    "distributed-tracing-sampling-rate": (3, 6),
    "distributed-tracing-service-name": (3, 6),
    "downgrade-check-time": (3, 6),
    "enable-distributed-tracing": (3, 6),
    "memory-mlock": (3, 6),
    "peer-skip-client-san-verification": (3, 6),
    "snapshot-catchup-entries": (3, 6),
    "warning-apply-duration": (3, 6),
    "warning-unary-request-duration": (3, 6),
    "watch-progress-notify-interval": (3, 6),
}
"""
The first minor version of etcd in which each flag has no ``experimental-`` prefix.

``AddFlags`` in https://github.com/etcd-io/etcd/blob/v3.6.14/server/embed/config.go; the
first of them by the files of v3.4.0 and v3.5.0.
"""

GATES = {
    "experimental-compact-hash-check-enabled": "CompactHashCheck",
    "experimental-enable-lease-checkpoint": "LeaseCheckpoint",
    "experimental-enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
    "experimental-initial-corrupt-check": "InitialCorruptCheck",
    "experimental-stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
    "experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}
"""
Maps etcd flags to the feature gates that replace them in 3.6, the first version with
gates.

``ExperimentalFlagToFeatureMap`` in
https://github.com/etcd-io/etcd/blob/v3.6.14/server/features/etcd_features.go
"""

_FLAGS = {gate: flag for flag, gate in GATES.items()}
_FIRST_WITH_GATES = (3, 6)
_FEATURE_GATES = "feature-gates"


def _newest_name(flag: str) -> str:
    """The name of a flag in the newest etcd, whichever of its names is given."""
    plain = flag.removeprefix(EXPERIMENTAL)
    return plain if plain in GRADUATED else flag


def known_as(
    arguments: Iterable[tuple[str, str | None]], line: tuple[int, int]
) -> tuple[dict[str, str | None], dict[str, str]]:
    """
    Translate flags to their names in one line of etcd. If a flag is given twice, the
    last counts.

    :param arguments: flags and their values, without dashes, named as in any version.
    :param line: etcd's major and minor version.
    :return: flags, and feature gates. A flag that this line does not know keeps its
        name: etcd refuses it, and says so.
    """
    flags: dict[str, str | None] = {}
    gates: dict[str, str] = {}
    has_gates = line >= _FIRST_WITH_GATES
    for flag, value in arguments:
        if flag == _FEATURE_GATES:
            for gate, on in _gates(value or ""):
                if has_gates or gate not in _FLAGS:
                    gates[gate] = on
                else:
                    flags[_FLAGS[gate]] = on
        elif has_gates and flag in GATES:
            gates[GATES[flag]] = value or "true"
        else:
            flags[_name(flag, line)] = value
    return flags, gates


def _name(flag: str, line: tuple[int, int]) -> str:
    name = _newest_name(flag)
    return EXPERIMENTAL + name if line < GRADUATED.get(name, line) else name


def _gates(value: str) -> Iterable[tuple[str, str]]:
    for setting in value.split(","):
        gate, _, on = setting.partition("=")
        if gate.strip():
            yield gate.strip(), on
