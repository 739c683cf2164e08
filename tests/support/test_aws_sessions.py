"""Tests of `e2d.support.aws_sessions`."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.aws_sessions import create_session
from e2d.support.files import NotRegularFile


class PipeTests(SynchronousTestCase):
    """`create_session` refuses the pipes that botocore would wait for."""

    def test_refused(self) -> None:
        """They may be named by a variable or by the profile."""
        os.mkfifo(pipe := self.mktemp())
        config = Path(self.mktemp())
        config.write_text(f"[default]\nweb_identity_token_file = {pipe}\n")
        for name, path in {
            "AWS_WEB_IDENTITY_TOKEN_FILE": pipe,
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": pipe,
            "AWS_CA_BUNDLE": pipe,
            "AWS_CONFIG_FILE": str(config),
        }.items():
            self.patch(os, "environ", {name: path})
            error = self.assertRaises(NotRegularFile, create_session)
            self.assertEqual(error.filename, pipe)
