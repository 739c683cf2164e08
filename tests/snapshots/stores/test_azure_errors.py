"""Tests of the messages of `e2d.snapshots.stores.azure.store`."""

from importlib.util import find_spec

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from e2d.advice.problem import Problem

REFUSED = """\
Generic MicrosoftAzure error: Error performing GET https://127.0.0.1:33307/b/x in \
379.660299ms - HTTP error: error sending request

Debug source:
    error: InvalidCertificate(
        UnknownIssuer,
    ),
"""
"""The error of obstore 0.12 for a self-signed certificate, shortened."""


class CertificateTests(SynchronousTestCase):
    """The server's certificate is refused."""

    def test_unknown_issuer(self) -> None:
        """The message names the certificate and its setting, not the network."""
        if not find_spec("obstore"):
            raise SkipTest("obstore is not installed")
        from e2d.snapshots.stores.azure.store import _store_error  # noqa: PLC0415 - it needs obstore

        problem = Problem.of(_store_error("az://b/", "read x", REFUSED))
        self.assertIn("certificate of the server (UnknownIssuer)", problem.text)
        self.assertIn("SSL_CERT_FILE", problem.remedy)
