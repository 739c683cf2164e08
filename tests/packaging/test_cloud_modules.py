"""The cloud modules' text. The tests that apply them need OpenTofu, which CI lacks."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.packaging.tree import ROOT


class ClientsTests(SynchronousTestCase):
    """The output ``clients``."""

    def test_key_for_java(self) -> None:
        """A client's key is in PKCS #8, the only form that Netty reads."""
        text = (ROOT / "deploy/common/main.tf").read_text()
        self.assertRegex(text, r"\n +key += \S+\.private_key_pem_pkcs8\b")
