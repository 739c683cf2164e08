"""e2d works with the newest libraries, which a user's ``pip install`` takes."""

from __future__ import annotations

import os
import sys

from tests.harness.cases import SynchronousTestCase
from tests.harness.etcd.lines import newest
from tests.harness.packaging.environments import must, run, source_copy, workshop
from tests.options import long, scaled
from tests.packaging.tree import ROOT

TESTS = (
    "tests.test_private_names",
    "tests.integration.etcd.test_private_names",
    "tests.api.test_http_server",
    "tests.snapshots.stores.test_s3_client",
    "tests.integration.snapshots.test_s3_clouds",
    "tests.integration.daemon.test_counts",
    "tests.integration.daemon.test_loading",
    "tests.integration.daemon.test_smoke",
)

FRAMEWORKS = ("eventlet", "fastapi", "gevent", "gunicorn")
"""Programs use e2db with these. No other run of the tests installs them."""


@long
class NewestTests(SynchronousTestCase):
    """An installation from PyPI, without ``tests/constraints.txt``."""

    def test_guards_and_real_node(self) -> None:
        """The private names are still there, and a node, an agent and e2db work."""
        source, venv = source_copy("newest-source"), workshop() / "newest"
        must(run(ROOT / "scripts/make-venv", venv, env={"PYTHON": sys.executable}))
        python = venv / "bin/python"
        settings = {
            name: value
            for name, value in os.environ.items()
            if name.startswith("PIP_") and not name.endswith("_CONSTRAINT")
        }
        packages = ("-e", f"{source}[test]", *FRAMEWORKS)
        must(run(python, "-m", "pip", "install", *packages, env=settings))
        versions = must(run(python, "-m", "pip", "freeze")).out
        path = f"{newest().directory}:{os.environ['PATH']}"

        def output_of(*tests: str, **variables: str) -> str:
            # The tests start e2d with the Python that runs them.
            done = run(
                *(python, "-m", "twisted.trial", *tests),
                cwd=source,
                env={"PATH": path, **variables},
                seconds=scaled(900),
            )
            self.assertEqual(done.code, 0, versions + done.out + done.err)
            return done.out

        self.assertRegex(
            output_of(*TESTS), r"step stops_cleanly_and_keeps_data: .*\s+\[OK\]"
        )
        self.assertRegex(
            output_of("tests.integration.e2db.test_frameworks", E2D_LONG="1"),
            r"PASSED \(successes=\d+\)",
        )
