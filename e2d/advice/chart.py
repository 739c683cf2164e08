"""Names the values of the Helm chart, since the user of a pod edits no file."""

from __future__ import annotations

import re

_POD_URL = re.compile(r"\w+://([^.]+)-\d+\.\1-peers\.[^.]+\.svc\.")

_VALUES = {
    "caCert": "tls.secret for caCert and caKey",
    "certs.migration": "config.certs.migration",
    "etcd.auth": "auth.secret for etcd.auth",
    "/etc/e2d-auth/": "auth.secret and auth.key for that file",
    "snapshot.file": "store.url or store.claim for snapshot.file",
    "KEYFILE": "first check that tls.secret or store.keySecret has the old keys",
    "etcd.binary": "config.etcd.binary",
    "a downgrade goes": "remove config.etcd.binary",
    "does not support that version": "image.tag for a newer e2d",
    "Permission denied": "podSecurityContext for the user and the group",
}
"""For a phrase in a message, the values by which to act on it."""


def is_chart_pod(peer_url: str) -> bool:
    """Whether a member has the name that the chart gives to a pod."""
    return _POD_URL.match(peer_url) is not None


def chart_values(message: str, peer_url: str) -> str:
    """
    The words to append to a message for the values that it concerns.

    :return: an empty string if there are none, or this node is not a pod of the chart.
    """
    values = [value for phrase, value in _VALUES.items() if phrase in message]
    if not values or not is_chart_pod(peer_url):
        return ""
    return f" (in the Helm chart's values: {', '.join(values)})"
