"""Tests of `e2d.snapshots.stores.s3.client`, which send nothing."""

from __future__ import annotations

import os
from io import BytesIO

from botocore.awsrequest import AWSPreparedRequest, AWSResponse
from botocore.exceptions import NoCredentialsError
from urllib3 import HTTPResponse

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.problems import ConfigurationError
from e2d.interfaces import StoreError
from e2d.snapshots.stores.s3.client import S3Location, S3Timeouts, connect
from e2d.snapshots.stores.s3.errors import as_store_error
from e2d.snapshots.stores.s3.session import shared_loader
from tests.config.loading import loaded
from tests.options import slow

SPACE = "https://nyc3.digitaloceanspaces.com/backups/etcd/"
OF_SPACE = {"SPACES_ACCESS_KEY": "space", "SPACES_SECRET_KEY": "x"}
OF_AMAZON = {"AWS_ACCESS_KEY_ID": "amazon", "AWS_SECRET_ACCESS_KEY": "x"}
PREFIXES = ("AWS_", "SPACES_", "E2D_")


class ClientTests(SynchronousTestCase):
    """`connect`."""

    def asked(self, url: str, keys: str = "", **environment: str) -> tuple[str, str]:
        """
        How an object would be asked for on a host that has nothing but this.

        :return: the URL, and whose key signs.
        """
        others = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(PREFIXES)
        }
        nothing = {
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }
        self.patch(os, "environ", {**others, **nothing, **environment})
        options = loaded(f"snapshot: {{file: '{url}', s3: {{{keys}}}}}").snapshot

        place = S3Location.from_url(url, options.s3)
        client = connect(url, place, options, S3Timeouts(), shared_loader())
        asked: list[AWSPreparedRequest] = []

        def answer(request: AWSPreparedRequest, **_: object) -> AWSResponse:
            asked.append(request)
            return AWSResponse(request.url, 200, {}, HTTPResponse(BytesIO()))

        # What answers here keeps the request from being sent.
        client.meta.events.register("before-send.s3", answer)
        client.delete_object(Bucket="backups", Key="a/b")
        signature = asked[0].headers["Authorization"].decode()
        signer = signature.partition("Credential=")[2].partition("/")[0]
        return asked[0].url, signer

    def test_space(self) -> None:
        """A DigitalOcean URL contains the endpoint, and has its own credentials."""
        url, signer = self.asked(SPACE, **OF_SPACE, **OF_AMAZON)
        self.assertEqual(url, "https://nyc3.digitaloceanspaces.com/backups/a/b")
        self.assertEqual(signer, "space")

    def test_space_without_keys_of_its_own(self) -> None:
        """Without such credentials, the usual ones are used."""
        _, signer = self.asked(SPACE, **OF_AMAZON)
        self.assertEqual(signer, "amazon")

    @slow
    def test_amazon(self) -> None:
        """DigitalOcean's credentials are not sent to Amazon."""
        url, signer = self.asked(
            "s3://backups/etcd/", "region: eu-central-1", **OF_SPACE, **OF_AMAZON
        )
        self.assertEqual(url, "https://backups.s3.eu-central-1.amazonaws.com/a/b")
        self.assertEqual(signer, "amazon")

    @slow
    def test_path_style(self) -> None:
        """Path style is used if configured, and for other endpoints."""
        url, _ = self.asked("s3://backups/etcd/", "pathStyle: true", **OF_AMAZON)
        self.assertEqual(url, "https://s3.amazonaws.com/backups/a/b")
        endpoint = "endpoint: 'https://store.example:9000'"
        url, _ = self.asked("s3://backups/etcd/", endpoint, **OF_AMAZON)
        self.assertEqual(url, "https://store.example:9000/backups/a/b")
        named = f"{endpoint}, pathStyle: false"
        url, _ = self.asked("s3://backups/etcd/", named, **OF_AMAZON)
        self.assertEqual(url, "https://backups.store.example:9000/a/b")

    def test_key_without_kms(self) -> None:
        """A KMS key that S3 would refuse is an error in the configuration."""
        for keys in ["kmsKeyId: alias/a", "kmsKeyId: alias/a, sse: AES256"]:
            with self.assertRaises(ConfigurationError) as caught:
                self.asked("s3://backups/etcd/", keys, **OF_AMAZON)
            (problem,) = caught.exception.problems
            self.assertIn("needs `snapshot.s3.sse: aws:kms`", str(problem))


class AdviceTests(SynchronousTestCase):
    """`as_store_error`."""

    def test_no_credentials(self) -> None:
        """The advice also fits a command beside a healthy service."""
        with self.assertRaises(StoreError) as caught, as_store_error(SPACE, "list"):
            raise NoCredentialsError
        self.assertIn("set -a; . /etc/e2d.conf", str(caught.exception))
        self.assertNotIn("restart", str(caught.exception))
