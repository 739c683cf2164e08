"""
The table of all that can run out, and the rule that warns of it.

To add a resource, give it a row here and in docs/reference/node/resources.rst, and let
a feature add its `Usage` to ``Report.limits``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from attrs import define, field, frozen

from e2d.advice.failure import RAISE_OPEN_FILES
from e2d.cluster.maintenance.growth import NEARLY_FULL_FRACTION, WARNING_END_FRACTION
from e2d.model.codes import Code
from e2d.model.limits import INODES_REMEDY, Usage
from e2d.status.report import Report
from e2d.status.space_status import LOW_DISK_BYTES
from e2d.status.text import format_size
from e2d.status.warnings import StatusWarning

_Codes = Sequence[Code]


@frozen
class Resource:
    """
    A row of the table.

    :param what: its name in a sentence.
    :param is_covered: whether another warning is responsible for it now, given the
        report and the codes of the other warnings.
    """

    what: str
    remedy: str
    is_covered: Callable[[Report, _Codes], bool] = lambda _report, _codes: False


def _is_disk_low(report: Report, _codes: _Codes) -> bool:
    free = report.space.disk_free_bytes
    return free is not None and free < LOW_DISK_BYTES


def _is_quota_watched(report: Report, codes: _Codes) -> bool:
    """
    A node's own warning leaves out the history that it is about to compact.

    An agent has that warning too, but only this one raises an alert there.
    """
    return report.space.quota_bytes is not None or Code.NO_SPACE in codes


def _is_append_only(_report: Report, codes: _Codes) -> bool:
    return Code.APPEND_ONLY in codes


_INODES = Resource("inodes", INODES_REMEDY)
_STORE = Resource("disk space for backups", "enlarge that disk, or keep fewer backups")
# Certificates are renewed late in their life; `certs.renewBefore` times their warning.
_VALIDITY = Resource("validity", "renew the certificate", lambda _report, _codes: True)

RESOURCES = {
    "disk_bytes": Resource(
        "disk space",
        "enlarge the disk or free some space; e2d/aside in the data directory may hold"
        " old copies of etcd's data",
        _is_disk_low,
    ),
    "disk_inodes": _INODES,
    "aside_bytes": Resource(  # a part of disk_bytes, which warns first
        "disk space", "remove old copies of etcd's data", lambda _report, _codes: True
    ),
    "store_bytes": _STORE,
    "store_inodes": _INODES,
    "copy_bytes": _STORE,
    "copy_inodes": _INODES,
    "quota_bytes": Resource(
        "etcd's quota",
        "compact etcd's history, delete keys, or raise its --quota-backend-bytes",
        _is_quota_watched,
    ),
    "memory_bytes": Resource(
        "memory", "add memory, or raise MemoryMax, MemoryHigh or the container's limit"
    ),
    "tasks": Resource(
        "processes and threads", "raise TasksMax or the container's limit of PIDs"
    ),
    "etcd_descriptors": Resource(
        "etcd's file descriptors for clients",
        f"look for a client that leaks connections, or {RAISE_OPEN_FILES}",
    ),
    "e2d_descriptors": Resource(
        "e2d's file descriptors", f"{RAISE_OPEN_FILES}, and restart e2d"
    ),
    "certificate_addresses": Resource(
        "room for this host's addresses in its certificates",
        "list the addresses that members and clients use in certs.altNames",
    ),
    "checked_snapshots": Resource(
        "snapshots that e2d can check for losses",
        "lower snapshot.retention",
        _is_append_only,
    ),
    "checked_log_objects": Resource(
        "change log objects that e2d can check for losses",
        "lower snapshot.continuous.keep",
        _is_append_only,
    ),
    "ca_certificate_seconds": _VALIDITY,
    "server_certificate_seconds": _VALIDITY,
    "peer_certificate_seconds": _VALIDITY,
    "client_certificate_seconds": _VALIDITY,
}


def certificate_usage(report: Report) -> Iterator[Usage]:
    """Yield how much of each certificate's lifetime has passed."""
    for certificate in report.certificates:
        if (lifetime := certificate.lifetime_seconds) and lifetime > 0:
            left = int((certificate.expires_at - report.at).total_seconds())
            name = f"{certificate.kind}_certificate_seconds"
            yield Usage(name, max(0, lifetime - left), lifetime, certificate.path)


@define(eq=False, repr=False)
class LimitRule:
    """Warns from four fifths of a limit on, until the use is below three quarters."""

    _scarce: set[str] = field(factory=set, init=False)

    def warnings(
        self, report: Report, others: Iterable[StatusWarning]
    ) -> list[StatusWarning]:
        """A warning for each scarce resource that no other warning covers."""
        scarce = list(filter(self._is_scarce, report.limits))
        self._scarce = {usage.name for usage in scarce}
        codes = [warning.code for warning in others]
        return [
            _warning(usage)
            for usage in scarce
            if not RESOURCES[usage.name].is_covered(report, codes)
        ]

    def _is_scarce(self, usage: Usage) -> bool:
        if usage.name in self._scarce:
            return usage.ratio >= WARNING_END_FRACTION
        return usage.ratio >= NEARLY_FULL_FRACTION


def _warning(usage: Usage) -> StatusWarning:
    resource = RESOURCES[usage.name]
    amount = format_size if usage.name.endswith("_bytes") else str
    state = "running out of" if usage.used < usage.limit else "out of"
    where = f" at {usage.path}" if usage.path else ""
    return StatusWarning(
        Code.RUNNING_OUT,
        f"{state} {resource.what}{where}: {amount(usage.used)} of"
        f" {amount(usage.limit)} in use",
        remedy=resource.remedy,
        is_choice=True,
    )
