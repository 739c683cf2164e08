"""Parses XML responses of EC2 and Auto Scaling. Other input raises ``ValueError``."""

from __future__ import annotations

import re
from http import HTTPStatus
from ipaddress import ip_address
from xml.etree.ElementTree import Element, ParseError, fromstring

from attrs import field, frozen
from attrs.validators import matches_re

EC2_ID = re.compile(r"i-[0-9a-f]{8,32}")
ERROR_CODE = re.compile(r"[A-Za-z.]{1,64}")

_THROTTLING_CODES = {
    "RequestLimitExceeded",
    "RequestThrottled",
    "Throttling",
    "ThrottlingException",
}
"""
The error codes with which AWS reports that requests are being throttled.

https://docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html
"""


@frozen
class Described:
    """An instance as EC2 describes it, with its primary private addresses."""

    instance_id: str = field(validator=matches_re(EC2_ID))
    state: str
    ipv4: str | None
    ipv6: str | None
    account: str | None = None


@frozen
class Member:
    """An EC2 instance as its Auto Scaling group describes it."""

    state: str
    zone: str


def parse(body: bytes) -> Element:
    """
    Parse an XML response of AWS, and drop the namespaces from its tags.

    Expat limits the expansion of entities, and ElementTree loads no external ones:
    https://docs.python.org/3/library/xml.html#xml-security
    """
    try:
        root = fromstring(body)  # noqa: S314 - see above
    except (ParseError, LookupError):
        raise ValueError("not XML") from None
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    return root


def error_code(body: bytes) -> str | None:
    """
    The error code in an AWS error response; None if there is no valid code.

    The error's message is not used, because it may quote a session token.
    """
    try:
        code = _text(parse(body), ".//Error/Code")
    except ValueError:
        return None
    return code if ERROR_CODE.fullmatch(code) else None


def is_throttled(status: int, code: str | None) -> bool:
    """Whether an AWS error means that the account makes too many requests."""
    return code in _THROTTLING_CODES or status == HTTPStatus.TOO_MANY_REQUESTS


def is_transient(status: int, code: str | None) -> bool:
    """Whether an AWS error is temporary, so that a retry may succeed."""
    return is_throttled(status, code) or status >= HTTPStatus.INTERNAL_SERVER_ERROR


def next_token(root: Element) -> str:
    """The pagination token in an AWS response; empty on the last page."""
    return (root.findtext("nextToken") or root.findtext("*/NextToken") or "").strip()


def instances(root: Element) -> list[Described]:
    """Read the instances in a page of EC2's ``DescribeInstances``."""
    return [
        Described(
            _text(instance, "instanceId"),
            _text(instance, "instanceState/name"),
            _host(instance.findtext("privateIpAddress")),
            _host(instance.findtext("ipv6Address")),
            reservation.findtext("ownerId"),
        )
        for reservation in _child(root, "reservationSet")
        for instance in _child(reservation, "instancesSet")
    ]


def groups(root: Element) -> list[dict[str, Member]]:
    """Read a page of ``DescribeAutoScalingGroups``: each group's instances, by id."""
    parsed = [
        {
            _text(member, "InstanceId"): Member(
                _text(member, "LifecycleState"), member.findtext("AvailabilityZone", "")
            )
            for member in group.findall("Instances/member")
        }
        for group in _child(root, "*/AutoScalingGroups")
    ]
    if not all(
        EC2_ID.fullmatch(instance_id) for group in parsed for instance_id in group
    ):
        raise ValueError("not an instance id")
    return parsed


def group_names(root: Element) -> list[str]:
    """Read the group names in a page of ``DescribeAutoScalingInstances``."""
    listed = _child(root, "*/AutoScalingInstances")
    return [_text(instance, "AutoScalingGroupName") for instance in listed]


def tagged_ids(root: Element) -> list[str]:
    """Read a page of ``DescribeTags``: the instances among its resources."""
    resource_ids = (_text(tag, "resourceId") for tag in _child(root, "tagSet"))
    return list(filter(EC2_ID.fullmatch, resource_ids))


def _host(text: str | None) -> str | None:
    return str(ip_address(text.strip())) if text else None


def _child(parent: Element, path: str) -> Element:
    child = parent.find(path)
    if child is None:
        raise ValueError(f"no {path}")
    return child


def _text(parent: Element, path: str) -> str:
    text = (_child(parent, path).text or "").strip()
    if not text:
        raise ValueError(f"an empty {path}")
    return text
