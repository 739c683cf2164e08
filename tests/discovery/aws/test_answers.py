"""Signatures, endpoints and answers of AWS, without any request."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

from botocore.credentials import ReadOnlyCredentials

from twisted.trial.unittest import SynchronousTestCase

from e2d.discovery.aws.answers import Described, instances, parse
from e2d.discovery.aws.credentials import sign
from e2d.discovery.aws.settings import find_endpoint, read_settings
from e2d.interfaces import DiscoveryFailed
from tests.discovery.aws.samples import PAGE
from tests.options import slow


class SignatureTests(SynchronousTestCase):
    """Cases of AWS's Signature Version 4 test suite; e2d only sends POST."""

    def signed(self, headers: dict[str, str], body: bytes) -> str:
        """The authorization with the suite's keys and date."""
        secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"
        return sign(
            "https://example.amazonaws.com/",
            headers,
            body,
            keys=ReadOnlyCredentials("AKIDEXAMPLE", secret, None),
            service="service",
            region="us-east-1",
            now=datetime(2015, 8, 30, 12, 36, tzinfo=UTC),
        )["Authorization"]

    def test_vanilla(self) -> None:
        """``post-vanilla``."""
        self.assertEqual(
            self.signed({}, b""),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/"
            "aws4_request, SignedHeaders=host;x-amz-date, Signature="
            "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
        )

    def test_form(self) -> None:
        """``post-x-www-form-urlencoded``."""
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        self.assertIn(
            "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
            self.signed(form, b"Param1=value1"),
        )


class SettingsTests(SynchronousTestCase):
    """Endpoints and regions."""

    def only(self, **variables: str) -> None:
        """Have no other environment."""
        files = ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE")
        self.patch(os, "environ", {**dict.fromkeys(files, os.devnull), **variables})

    @slow
    def test_endpoints(self) -> None:
        """They follow the partition, and the wish for FIPS."""
        self.only()
        self.assertEqual(
            find_endpoint("autoscaling", "cn-north-1"),
            "https://autoscaling.cn-north-1.amazonaws.com.cn/",
        )
        self.assertEqual(
            find_endpoint("ec2", "us-gov-west-1"),
            "https://ec2.us-gov-west-1.amazonaws.com/",
        )
        self.only(AWS_USE_FIPS_ENDPOINT="true")
        self.assertEqual(
            find_endpoint("ec2", "us-east-1"),
            "https://ec2-fips.us-east-1.amazonaws.com/",
        )

    def test_one_service(self) -> None:
        """Its variable leaves the other alone."""
        self.only(AWS_ENDPOINT_URL_AUTO_SCALING="https://a.invalid")
        self.assertEqual(
            [find_endpoint(each, "eu-west-1") for each in ("autoscaling", "ec2")],
            ["https://a.invalid/", "https://ec2.eu-west-1.amazonaws.com/"],
        )

    def test_bad_endpoints(self) -> None:
        """They are refused, as is one with a password, which messages would show."""
        for url in ("host", "https://", "https://[", "https://a:b", "https://a:b@c"):
            self.only(AWS_ENDPOINT_URL=url)
            self.assertRaises(DiscoveryFailed, find_endpoint, "ec2", "eu-west-1")

    def test_bad_settings(self) -> None:
        """The message has the value."""
        for name in ("REGION", "PROFILE", "EC2_METADATA_SERVICE_ENDPOINT_MODE"):
            self.only(**{f"AWS_{name}": "no/such"})
            failed = self.assertRaises(DiscoveryFailed, read_settings, os.environ)
            self.assertIn("no/such", failed.reason)


class AnswerTests(SynchronousTestCase):
    """Pages of ``DescribeInstances``."""

    def test_primary_addresses(self) -> None:
        """Those of further interfaces are ignored."""
        self.assertEqual(
            instances(parse(PAGE.encode())),
            [Described("i-12345678", "running", "10.0.0.1", "fd00::1")],
        )

    def test_junk(self) -> None:
        """A page that is cut or wrong is not read in part."""
        for text in (
            *(PAGE[:end] for end in range(len(PAGE))),
            *(PAGE.replace(each, "x") for each in ("i-123", "10.0", "UTF-8")),
            *(PAGE.replace(each, "x") for each in ("instanceState", "instancesSet")),
        ):
            with self.assertRaises(ValueError):
                instances(parse(text.encode()))

    @slow
    def test_entities_are_bounded(self) -> None:
        """Entities that would expand to 100 MB are refused."""
        nested = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(5))
        page = f'<!DOCTYPE a [<!ENTITY e0 "{"x" * 1000}">{nested}]><a>&e5;</a>'
        self.assertEqual(len(parse(page.replace("&e5;", "&e1;").encode()).text), 10_000)
        self.assertRaises(ValueError, parse, page.encode())

    def test_external_entity(self) -> None:
        """No file is read for a page."""
        path = Path(self.mktemp()).absolute()
        path.write_text("content")
        page = f'<!DOCTYPE a [<!ENTITY e SYSTEM "{path.as_uri()}">]><a>&e;</a>'
        self.assertRaises(ValueError, parse, page.encode())
