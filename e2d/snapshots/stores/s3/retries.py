"""
Repeats requests while a service has a short outage.

botocore counts attempts, and its newer releases make all three within 0.15 s:
https://github.com/boto/botocore/pull/3678. More attempts would multiply the timeouts of
a server that hangs, so the further ones are limited by time.
"""

from __future__ import annotations

from time import monotonic  # noqa: TID251 - this runs in a thread, without the reactor
from typing import Any

from attrs import define, field
from botocore.awsrequest import AWSResponse
from botocore.exceptions import ConnectionClosedError, EndpointConnectionError

from e2d.snapshots.stores.stalls import OUTAGE_SECONDS

TEMPORARY_STATUSES = (429, 500, 502, 503, 504)
"""
The HTTP statuses of temporary failures: 429 (RFC 6585), and those botocore retries.
"""

_PAUSE_SECONDS = 0.5


@define(eq=False)
class OutageRetries:
    """
    A handler for botocore's event ``needs-retry``. It decides once botocore gives up.

    A failed connection only counts as an outage of a server that has answered before,
    so a wrong address is reported at once.

    :param seconds: for how long after its first failure a request is repeated.
    """

    _seconds: float = OUTAGE_SECONDS
    _has_answered: bool = field(default=False, init=False)

    def pause(
        self,
        response: tuple[AWSResponse, object] | None,
        caught_exception: Exception | None,
        request_dict: dict[str, Any],
        **_: object,
    ) -> float | None:
        """The seconds until the next attempt; None if there is to be none."""
        if response is None:
            is_temporary = self._has_answered and isinstance(
                caught_exception, ConnectionClosedError | EndpointConnectionError
            )
        else:
            self._has_answered = True
            is_temporary = response[0].status_code in TEMPORARY_STATUSES
        now = monotonic()
        first_at = request_dict["context"].setdefault("e2d_first_failure_at", now)
        is_recent = now - first_at < self._seconds
        return _PAUSE_SECONDS if is_temporary and is_recent else None
