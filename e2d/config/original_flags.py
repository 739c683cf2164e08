"""
Converts the flags and environment variables of Go e2d to configuration keys.

Go e2d had no configuration file up to release 0.4. Each of its flags has a variable for
use in a systemd unit's environment file, such as ``E2D_DATA_DIR`` for ``--data-dir``.
If both are set, the flag wins.

Note [Alone by mistake]
    A node whose flags name peers, or a way to find them, must never create a cluster of
    its own by mistake. So a variable that can't be parsed is an error; Go e2d ignored
    that variable and all later ones. A misspelt discovery method is an error, too;
    Go e2d ignored it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

from attrs import field, frozen

from e2d.config.document import Entry, ListNode, MapNode, Node, Scalar
from e2d.config.endpoints import (
    CLIENT_PORT,
    GOSSIP_PORT,
    PEER_PORT,
    is_ip,
    is_unspecified,
    read_peer,
)
from e2d.config.etcd_flags import instead_of_variable
from e2d.config.problems import Place, ProblemLog, nearest, quoted, suggestion_for
from e2d.config.settings import Given

_Value = str | list[str] | dict[str, str]

_PREFIX = "E2D_"

_DISCOVERY = {
    "aws-autoscaling-group": "aws/autoscaling-group",
    "ec2-tags": "aws/tags",
    "do-tags": "digitalocean/tags",
}

_OTHER_VARIABLES = frozenset(
    f"{_PREFIX}{name}"
    for name in [
        "AZURE_CREDENTIALS_FILE",
        "CONFIG_ARGS",
        "IN_IMAGE",
        "LAUNCH",
        "DIGITALOCEAN_PROVIDER",
        "DIST",
        "ETCD",
        "ETCD_LINES",
        "IMAGE",
        "LONG",
        "LOSSES",
        "PICTURES",
        "PORTS",
        "QUICK",
        "SCENES",
        "SEED",
        "SOAK_MINUTES",
        "STOPS",
        "TIME_SCALE",
    ]
)
"""
The ``E2D_`` variables that are not settings, and cause no warning. They belong to Go
e2d's systemd unit, to etcd processes that e2d started, to the image, and to tests.
"""


@frozen(kw_only=True)
class OriginalFlags:
    """
    The command-line flags and environment variables that Go e2d took as settings.

    ``repr`` hides the values: some are secrets.

    :param flags: by name, without dashes. e2d's own ``--listen`` and ``--insecure``
        are among them.
    :param environment: all of its variables.
    """

    flags: Mapping[str, str] = field(default={}, repr=False)
    environment: Mapping[str, str] = field(default={}, repr=False)

    @property
    def texts(self) -> dict[str, Scalar]:
        """
        The values of Go e2d's flags and ``E2D_*`` variables that are set, by flag name.
        Each value records which flag or variable gave it.

        An empty text counts as not given: units set variables so.
        """
        found = {}
        for flag in FLAGS:
            variable = _variable_of(flag)
            if text := self.environment.get(variable):
                found[flag] = _scalar(text, Place(0, 0, variable))
            if text := self.flags.get(flag):
                found[flag] = _scalar(text, Place(0, 0, f"--{flag}"))
        return found


NO_FLAGS = OriginalFlags()


# -- how they were written ----------------------------------------------------------


def _endpoint(text: str) -> _Value:
    """
    Convert the value of one of Go e2d's address flags to a configuration value.

    ``:PORT`` becomes ``127.0.0.1:PORT``, since a missing host means loopback in a flag,
    but not in a configuration file.
    """
    return f"127.0.0.1{text}" if text.startswith(":") else text


def _seeds(text: str) -> _Value:
    """
    Split a list of seed addresses, and add the ports that Go e2d's README omitted.
    """
    # A list without an address is a mistake, and does not ask for a single node.
    return [_seed(seed.strip()) for seed in text.split(",") if seed.strip()] or [text]


def _seed(text: str) -> str:
    try:
        return str(read_peer(text, GOSSIP_PORT))
    except ValueError:
        return text  # refused with the key's own message


def _number(text: str) -> _Value:
    """Remove the ``=`` that is left of a number flag in Go's style, as in ``-n=3``."""
    return text.removeprefix("=")


def _boolean(text: str) -> _Value:
    """
    Convert the short booleans of Go's ``strconv.ParseBool``, such as ``1`` or ``f``, to
    ``true`` or ``false``.
    """
    return {"1": "true", "t": "true", "0": "false", "f": "false"}.get(
        text.lower(), text
    )


def _compression(text: str) -> _Value:
    """
    Convert Go e2d's boolean compression flag to ``gzip`` or ``none``.

    In newer files, ``true`` means another compression.
    """
    words = {"true": "gzip", "false": "none"}
    return words.get(str(_boolean(text)).lower(), text)


def _session(text: str) -> _Value:
    return {"RoleSessionName": text}


_KEYS: dict[str, tuple[str, Callable[[str], _Value]]] = {
    "name": ("overrideName", str),
    "data-dir": ("dataDir", str),
    "client-addr": ("clientAddr", _endpoint),
    "peer-addr": ("peerAddr", _endpoint),
    "gossip-addr": ("gossipAddr", _endpoint),
    "ca-cert": ("caCert", str),
    "ca-key": ("caKey", str),
    "peer-cert": ("certs.peer.cert", str),
    "peer-key": ("certs.peer.key", str),
    "server-cert": ("certs.server.cert", str),
    "server-key": ("certs.server.key", str),
    # Only the original's README has these two, and units were copied from it.
    "client-cert": ("certs.client.cert", str),
    "client-key": ("certs.client.key", str),
    "bootstrap-addrs": ("discovery.initialPeers", _seeds),
    "required-cluster-size": ("requiredClusterSize", _number),
    "health-check-interval": ("healthCheckInterval", str),
    "health-check-timeout": ("evictAfter", str),
    "snapshot-interval": ("snapshot.interval", str),
    "snapshot-backup-url": ("snapshot.file", str),
    "snapshot-compression": ("snapshot.compression", _compression),
    "snapshot-encryption": ("snapshot.encryption", _boolean),
    "aws-role-session-name": ("snapshot.extraArgs", _session),
}

_WITHOUT_KEY = ("aws-access-key", "aws-secret-key")
"""The credential flags that Go e2d accepted but never used."""

_DIGITALOCEAN_VARIABLES = {
    "do-access-token": "DIGITALOCEAN_ACCESS_TOKEN",
    "do-spaces-key": "SPACES_ACCESS_KEY",
    "do-spaces-secret": "SPACES_SECRET_KEY",
}
"""
Go e2d's flags for DigitalOcean credentials, and the environment variable for each.

The credentials are read from that variable, or from the flag's ``E2D_`` variable.
"""

CREDENTIALS = (*_WITHOUT_KEY, *_DIGITALOCEAN_VARIABLES)
"""The flags of Go e2d that do not describe a node."""

FLAGS = (*_KEYS, "host", "peer-discovery", *CREDENTIALS)
"""The names of all flags of Go e2d, without their dashes."""


# -- what is given ------------------------------------------------------------------


def _variable_of(flag: str) -> str:
    """The name of the ``E2D_`` environment variable that stands for a flag."""
    return _PREFIX + flag.upper().replace("-", "_")


def _kubernetes_prefixes(environment: Mapping[str, str]) -> tuple[str, ...]:
    """
    The beginnings of the variables that Kubernetes sets in containers for services.

    https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables
    """
    host = "SERVICE_HOST"
    services = [name.removesuffix(host) for name in environment if name.endswith(host)]
    return tuple(
        service + word for service in services for word in ("SERVICE_", "PORT")
    )


def _warn_of_others(environment: Mapping[str, str], findings: ProblemLog) -> None:
    """Warn of unknown environment variables that begin with ``E2D_``."""
    known = [_variable_of(flag).removeprefix(_PREFIX) for flag in FLAGS]
    services = _kubernetes_prefixes(environment)
    for name in sorted(environment):
        word = name.removeprefix(_PREFIX)
        if word == name or word in known or name in _OTHER_VARIABLES:
            continue
        if name.startswith(services):
            continue
        meant = nearest(word, known)
        findings.warn(
            Place(0, 0, name),
            "",
            "is not a setting of e2d",
            f"did you mean `{_PREFIX}{meant}`?"
            if meant
            else "`e2d config schema` lists the configuration keys",
        )


def _warn_of_etcds(environment: Mapping[str, str], findings: ProblemLog) -> None:
    """Warn of ``ETCD_`` variables, which neither e2d nor its etcd reads."""
    services = _kubernetes_prefixes(environment)
    # etcd inherits the first. The others name a release in scripts that install it.
    harmless = {"ETCD_UNSUPPORTED_ARCH", "ETCD_VER", "ETCD_VERSION"}
    for name in sorted(environment.keys() - harmless):
        is_setting = name.startswith("ETCD_") and not name.startswith(services)
        if is_setting and environment[name]:
            place = Place(0, 0, name)
            findings.warn(place, "", "is ignored", instead_of_variable(name))


def given_settings(original: OriginalFlags, findings: ProblemLog) -> Given:
    """
    Translate Go e2d's flags and environment variables to configuration keys.

    :param findings: gets what can't be translated, or has no effect.
    """
    _warn_of_others(original.environment, findings)
    _warn_of_etcds(original.environment, findings)
    texts = _on_host(original.texts, findings)
    found = {
        key: _node(convert(texts[flag].text), texts[flag].place)
        for flag, (key, convert) in _KEYS.items()
        if flag in texts
    }
    if "peer-discovery" in texts:
        if "bootstrap-addrs" in texts:
            seeds = texts["bootstrap-addrs"].place.origin
            place = texts["peer-discovery"].place
            findings.warn(place, "", f"is not used, since {seeds} names the peers")
        else:
            found |= _discovery(texts["peer-discovery"], findings)
    for flag in _WITHOUT_KEY:
        if flag in texts:
            findings.warn(texts[flag].place, "", "has no effect in this version")
    for flag, variable in _DIGITALOCEAN_VARIABLES.items():
        if flag in texts and original.flags.get(flag):
            findings.warn(
                texts[flag].place, "", f"has no effect: give it in {variable}"
            )
    return found


def _on_host(texts: Mapping[str, Scalar], findings: ProblemLog) -> dict[str, Scalar]:
    """Replace unspecified addresses by ``--host``, if it is given."""
    resolved = dict(texts)
    host = texts.get("host")
    if host is None:
        return resolved
    if not is_ip(host.text) or is_unspecified(host.text):
        findings.error(
            host.place, "", f"must be an address of this host, not {quoted(host.text)}"
        )
        return resolved
    bare = f"[{host.text}]" if ":" in host.text else host.text
    for flag, port in (
        ("client-addr", CLIENT_PORT),
        ("peer-addr", PEER_PORT),
        ("gossip-addr", GOSSIP_PORT),
    ):
        written = texts.get(flag)
        if written is None:
            resolved[flag] = _scalar(f"{bare}:{port}", host.place)
        elif found := re.fullmatch(r"(?:0\.0\.0\.0|\[::\]):(.*)", written.text):
            resolved[flag] = _scalar(f"{bare}:{found[1]}", written.place)
    return resolved


def _discovery(written: Scalar, findings: ProblemLog) -> Iterator[tuple[str, Node]]:
    """
    Translate ``--peer-discovery`` to configuration keys.

    Its value is a method, and perhaps tags: ``ec2-tags:Name=etcd,Stage=live``.
    """
    method, _, listed = written.text.partition(":")
    name = _DISCOVERY.get(method.lower())
    if name is None:
        findings.error(
            written.place,
            "discovery.type",
            f"{quoted(method)} is not a known discovery method",
            suggestion_for(method, _DISCOVERY)
            or "list the peers with --bootstrap-addrs",
        )
        return
    yield "discovery.type", _node(name, written.place)
    tags = [tag.partition("=") for tag in listed.split(",") if tag]
    if name == "digitalocean/tags":
        tags = tags[:1]  # the original asked for the first one only
    if tags and name != "aws/autoscaling-group":
        values = {tag: value for tag, _, value in tags}
        yield "discovery.matches", _node(values, written.place)


def _scalar(text: str, place: Place) -> Scalar:
    return Scalar(place=place, value=text, text=text)


def _node(value: _Value, place: Place) -> Node:
    match value:
        case str():
            return _scalar(value, place)
        case list():
            return ListNode(place=place, items=tuple(_scalar(v, place) for v in value))
        case dict():
            entries = [
                Entry(place=place, key=name, node=_scalar(text, place))
                for name, text in value.items()
            ]
            return MapNode(place=place, entries=tuple(entries))
