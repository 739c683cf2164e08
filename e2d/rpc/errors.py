"""
What the gRPC status of a failed call means.

Note [Refused or unknown]
-------------------------
Either etcd refused a call and changed nothing, or the outcome is not known. gRPC's
status codes do not make that difference:

- ``UNAVAILABLE`` is a broken connection, but also two refusals: a member change while
  the cluster is unhealthy, and a call that a learner does not answer.
- ``UNKNOWN`` and ``INTERNAL`` are errors that etcd does not classify, whose texts begin
  with the name of a package of etcd, but also any failure of the connection.

In doubt the outcome is not known. Then e2d reads the state again, which is cheap; a
false refusal could lead to a wrong decision.
"""

from __future__ import annotations

import re

_UNKNOWN_OUTCOME = frozenset(
    {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "ABORTED"}
)
_UNCLASSIFIED = frozenset({"UNKNOWN", "INTERNAL"})
_NOT_FOR_LEARNERS = "etcdserver: rpc not supported for learner"
_DEFINITE_REFUSALS = ("etcdserver: unhealthy cluster", _NOT_FOR_LEARNERS)
_OVERLOADED = "etcdserver: too many requests"
_ETCD_PREFIXES = ("etcdserver: ", "auth: ", "mvcc: ", "lease ", "membership: ")
_TIMED_OUT = "request timed out"
_TOKEN_REFUSALS = (
    "invalid auth token",
    "user name is empty",
    "revision of auth store is old",
    "revision in header is old",
)
_DENIED = (
    "permission denied",
    "user name is empty",
    "invalid auth token",
    "authentication failed",
)
_TLS_ERROR = re.compile(
    "((?:ssl|tls) handshake failed|verification check failed|unwrap failed).*",
    re.IGNORECASE,
)
"""
Matches the texts with which gRPC 1.86 reports a TLS failure. Older versions say less.

"Unwrap failed" means that etcd refused e2d's certificate, which TLS 1.3 reports only
after the handshake.
"""

KEY_CAUSE = (
    "it refused the TLS handshake (handshake_failure): this build of gRPC may not"
    " support its key (P-521, which --auto-tls makes, or Ed25519) or its ciphers"
)
KEY_REMEDY = "check --cipher-suites, or give etcd a --cert-file of RSA, P-256 or P-384"

_MAX_TEXT = 500


class CallError(Exception):
    """
    A gRPC call or stream ended with an error.

    :param code: gRPC's name of the status.
    :param details: the text that came with it.
    """

    def __init__(self, code: str, details: str) -> None:
        super().__init__(f"{code}: {details}")
        self.code = code
        self.details = details


def one_line(details: str) -> str:
    """Shorten the text of a gRPC status to one line for a message."""
    return " ".join(details.split())[:_MAX_TEXT]


def is_refusal(code: str, details: str) -> bool:
    """
    Whether a call that failed has changed nothing; see Note [Refused or unknown].

    :param code: gRPC's name of the status.
    :param details: the text that came with it.
    """
    if details.startswith(_DEFINITE_REFUSALS):
        return True
    if code in _UNKNOWN_OUTCOME or details.startswith(_OVERLOADED):
        return False
    return code not in _UNCLASSIFIED or _is_definite(details)


def is_auth_disabled(details: str) -> bool:
    """Whether a login failed because etcd's authentication is off."""
    return "authentication is not enabled" in details


def is_denial(details: str) -> bool:
    """Whether a call was refused for want of a login or of a right."""
    return any(words in details for words in _DENIED)


def is_compacted(details: str) -> bool:
    """Whether a call failed with etcd's ``ErrCompacted``."""
    return "required revision has been compacted" in details


def is_leader_change(details: str) -> bool:
    """Whether a read has waited for an election: etcd's ``ErrGRPCLeaderChanged``."""
    return "etcdserver: leader changed" in details


def is_from_etcd(details: str) -> bool:
    """Whether an error message comes from etcd itself, so the connection works."""
    return details.startswith(_ETCD_PREFIXES)


def is_spurious_connect_failure(details: str) -> bool:
    """Whether a call was not sent because gRPC 1.51 misread ``errno`` (grpc#35064)."""
    return re.fullmatch("failed to connect .*: Invalid argument", details) is not None


def tls_error_in(details: str) -> str:
    """The part of a gRPC error that says why TLS failed; empty if it did not."""
    found = _TLS_ERROR.search(one_line(details))
    return "" if found is None else found[0]


def is_handshake_refusal(details: str) -> bool:
    """Whether etcd could use none of the offered algorithms (RFC 8446, alert 40)."""
    return "ALERT_HANDSHAKE_FAILURE" in details


def is_certificate_refusal(details: str) -> bool:
    """Whether etcd refused the client's certificate, or the lack of one."""
    alerts = "unwrap failed|alert_bad_certificate|certificate_required"
    return re.search(alerts, details, re.IGNORECASE) is not None


def is_closed_at_once(details: str) -> bool:
    """Whether the port accepted a connection, and closed it without an answer."""
    ended = "Socket closed|(recvmsg:)?Connection reset|End of TCP stream"
    return re.match(rf"failed to connect .*\d: ({ended})", details) is not None


def is_learner_refusal(details: str) -> bool:
    """Whether a call failed because the member is a learner."""
    return details.startswith(_NOT_FOR_LEARNERS)


def is_token_refusal(details: str) -> bool:
    """Whether a call failed because its token is not valid, and not for its rights."""
    return any(words in details for words in _TOKEN_REFUSALS)


def split_status(reason: str) -> tuple[str, str]:
    """
    Split a gRPC error that is one text into its code and its message.

    Etcd cancels a watch with such a text:
    ``rpc error: code = PermissionDenied desc = etcdserver: permission denied``
    """
    head, separator, message = reason.partition(" desc = ")
    _, has_code, camel = head.partition("code = ")
    if not separator or not has_code:
        return ("CANCELLED", reason)
    snake_case = re.sub(r"(?<=.)([A-Z])", r"_\1", camel)
    return (snake_case.upper(), message)


def _is_definite(message: str) -> bool:
    return is_from_etcd(message) and _TIMED_OUT not in message
