"""Tests of `e2d.snapshots.stores.azure.settings`."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.stores.azure.settings import URL, settings_for

FIRST = "az://first.blob.core.windows.net/backups/"


class SettingsTests(SynchronousTestCase):
    """`settings_for`."""

    def settings(self, url: str = FIRST, file: str = "", **variables: str) -> dict:
        """The settings with this file of credentials, and this environment."""
        path = Path(self.mktemp())
        path.write_text(file)
        variables.setdefault("E2D_AZURE_CREDENTIALS_FILE", str(path))
        return settings_for(URL.fullmatch(url), variables)

    def refusal(self, **given: str) -> str:
        """The message, which has no secret."""
        message = str(self.assertRaises(ValueError, self.settings, **given))
        self.assertNotIn("SECRET", message)
        return message

    def test_endpoint(self) -> None:
        """The endpoint is the URL's host, or else that of the environment's account."""
        variables = {"AZURE_STORAGE_ACCOUNT_NAME": "one", "AZURE_STORAGE_KEY": "k"}
        found = self.settings("az://backups", **variables)
        self.assertEqual(found["endpoint"], "https://one.blob.core.windows.net")
        found = self.settings("az://one.blob.example.cn/backups", **variables)
        self.assertEqual(found["endpoint"], "https://one.blob.example.cn")

    def test_file_wins(self) -> None:
        """An account's section replaces the environment."""
        file = '[first]\nAZURE_STORAGE_SAS_TOKEN="sp=r&sig=a%3D"'
        found = self.settings(file=file, AZURE_STORAGE_KEY="k")
        self.assertEqual(found["credential_type"], "sas_token")
        self.assertEqual(found["sas_token"], "sp=r&sig=a%3D")

    def test_missing(self) -> None:
        """Neither a metadata service nor another account's key is tried unasked."""
        self.assertIn("[first]", self.refusal())
        self.assertIn(". /etc/e2d.conf", self.refusal())
        other = {"AZURE_STORAGE_ACCOUNT": "other", "AZURE_STORAGE_KEY": "SECRET"}
        self.assertIn("[first]", self.refusal(**other))
        self.assertIn("ACCOUNT", self.refusal(url="az://backups"))

    def test_malformed(self) -> None:
        """A bad file or endpoint is named, and not quoted."""
        self.assertIn("malformed", self.refusal(file="AZURE_STORAGE_KEY=SECRET"))
        self.assertIn("cannot read", self.refusal(E2D_AZURE_CREDENTIALS_FILE="."))
        variables = {"AZURE_ENDPOINT": "https://a/?SECRET", "AZURE_STORAGE_KEY": "k"}
        self.assertIn(
            "ENDPOINT", self.refusal(**variables, AZURE_STORAGE_ACCOUNT="first")
        )

    def test_pipes(self) -> None:
        """No pipe is waited for, and ``/dev/null`` is an empty file."""
        os.mkfifo(pipe := self.mktemp())
        for name in ("E2D_AZURE_CREDENTIALS_FILE", "AZURE_FEDERATED_TOKEN_FILE"):
            self.assertIn("not a regular file", self.refusal(**{name: pipe}))
        self.settings(E2D_AZURE_CREDENTIALS_FILE=os.devnull, AZURE_STORAGE_KEY="k")

    def test_whose_endpoint(self) -> None:
        """An endpoint for all accounts would put a copy into its source's account."""
        variables = {"AZURE_ENDPOINT": "https://a", "AZURE_STORAGE_SAS_TOKEN": "a=b"}
        self.assertIn("AZURE_STORAGE_ACCOUNT", self.refusal(**variables))
