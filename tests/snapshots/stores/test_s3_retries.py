"""Tests of `e2d.snapshots.stores.s3.retries`."""

from __future__ import annotations

from botocore.awsrequest import AWSResponse
from botocore.exceptions import EndpointConnectionError, ReadTimeoutError

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.stores.s3.retries import OutageRetries

REFUSED = EndpointConnectionError(endpoint_url="http://127.0.0.1")


def repeats(retries: OutageRetries, outcome: int | Exception) -> bool:
    """Whether a new request is repeated after an HTTP status or an error."""
    request = {"context": {}}
    if isinstance(outcome, Exception):
        return retries.pause(None, outcome, request) is not None
    response = AWSResponse("", outcome, {}, None), {}
    return retries.pause(response, None, request) is not None


class OutageRetriesTests(SynchronousTestCase):
    """`OutageRetries`."""

    def test_statuses(self) -> None:
        """The answers that decide a conditional write are final, as are refusals."""
        statuses = (200, 403, 404, 409, 412, 429, 500, 501, 503)
        repeated = [status for status in statuses if repeats(OutageRetries(), status)]
        self.assertEqual(repeated, [429, 500, 503])

    def test_time_is_up(self) -> None:
        """The attempts end with the time."""
        self.assertFalse(repeats(OutageRetries(0), 500))

    def test_connections(self) -> None:
        """Only a server that has answered is waited for, and none that hangs."""
        retries = OutageRetries()
        self.assertFalse(repeats(retries, REFUSED))
        repeats(retries, 200)
        self.assertTrue(repeats(retries, REFUSED))
        self.assertFalse(repeats(retries, ReadTimeoutError(endpoint_url="")))
