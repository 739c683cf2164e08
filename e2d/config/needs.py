"""
The configuration keys that each command uses. An error in another key does not stop the
command.

Operators run commands when things are broken: on a machine without a network, or beside
a file that is half edited.
"""

from __future__ import annotations

from attrs import frozen

from e2d.config.configuration import KEYS, SECTIONS
from e2d.config.problems import ConfigProblem
from e2d.config.settings import ALIASES

_ALWAYS = ("apiVersion", "kind", "portable")
_ADDRESSES = ("clientAddr", "peerAddr", "gossipAddr", "metrics.addr")


@frozen
class Needs:
    """
    The configuration keys that a command uses.

    :param paths: of keys and sections.
    :param strict: whether any unknown key stops the command. It may be a needed one in
        the wrong place, and a command that writes or deletes must not use the default.
    """

    paths: tuple[str, ...]
    strict: bool = False

    @property
    def addresses(self) -> bool:
        """Whether the command depends on this host's address."""
        return any(map(self.uses, _ADDRESSES))

    def stopped_by(self, error: ConfigProblem) -> bool:
        """Whether a configuration error may affect a key that the command uses."""
        if not error.key or any(map(self.uses, error.about or (error.key,))):
            return True
        if error.key in SECTIONS or any(
            _within(error.key, known) for known in (*KEYS, *ALIASES)
        ):
            return False
        # Of a key that is given twice, only the last part of the path is known.
        alike = (path for path in KEYS if error.key in path.split("."))
        return self.strict or any(map(self.uses, alike))

    def uses(self, path: str) -> bool:
        """Whether the command uses the key or section with this dotted path."""
        path = ALIASES[path].path if path in ALIASES else path
        if path in {"network", "advertise", "insecure"}:
            return self.addresses
        return any(
            _within(path, needed) or _within(needed, path)
            for needed in (*_ALWAYS, *self.paths)
        )


def _within(path: str, outer: str) -> bool:
    return f"{path}.".startswith((f"{outer}.", f"{outer}["))


_CA = ("caCert", "caKey")
_TLS = (*_CA, "certs", "dataDir")
_STORE = ("snapshot.file", "snapshot.s3", "snapshot.extraArgs", "dataDir")
_KEYS = (
    *_CA,
    "snapshot.keyFiles",
    "snapshot.passphraseFile",
    "snapshot.signingKey",
    "snapshot.signingKeyFile",
)
_SEALING = (*_STORE, *_KEYS, "snapshot.encryption")
_NAME = ("cluster.name", "discovery.type", "discovery.matches")
_OWN_ETCD = ("clientAddr", "etcd.auth", *_TLS)

EVERYTHING = Needs(tuple(KEYS), strict=True)
DAEMON = Needs(("dataDir", "api.socket"))
DISCOVER = Needs(("discovery", "gossipAddr"))
CA = Needs(_CA, strict=True)
CERTIFICATES = Needs(
    (*_TLS, "clientAddr", "peerAddr", "metrics", "requiredClusterSize"), strict=True
)
OWN_ETCD = Needs(_OWN_ETCD)
ENDPOINTS = Needs((*DAEMON.paths, *DISCOVER.paths, *_OWN_ETCD, "cluster.name"))
LOGIN = Needs(("caCert", "certs", "etcd.auth"))
LIST = Needs(_STORE)
OPEN = Needs((*_STORE, *_KEYS))
DRILL = Needs((*_STORE, *_KEYS, *_TLS, "etcd", "snapshot.drill.timeout"))
UNDO = Needs((*_OWN_ETCD, *_STORE, *_KEYS, "etcd.quotaBackendBytes"))
PRUNE = Needs((*OPEN.paths, "snapshot.retention", "snapshot.continuous"), strict=True)
COPY = Needs((*OPEN.paths, "snapshot.copy", "snapshot.continuous"), strict=True)
REKEY = Needs(_SEALING, strict=True)
SAVE = Needs(
    (*_SEALING, *_NAME, *_OWN_ETCD, "snapshot.compression", "snapshot.limitRate"),
    strict=True,
)
KEEP = Needs((*SAVE.paths, "snapshot.copy"), strict=True)
