"""The package as a file."""

from __future__ import annotations

import re

from tests.debian.hosts import SHARED, DebianTestCase, builder, package
from tests.harness.packaging.environments import workshop
from tests.options import long, scaled
from tests.packaging.tree import ROOT


class BuildTests(DebianTestCase):
    """``make deb`` on Debian 13."""

    def test_contents(self) -> None:
        """It has man pages, completions and the runbook."""
        listed = builder().sh(f"dpkg-deb -c {package()}")
        for path in (
            "man1/e2d.1.gz", "man5/e2d.yaml.5.gz", "bash-completion/completions/e2d",
            "zsh/vendor-completions/_e2d", "vendor_completions.d/e2d.fish",
            "e2d/runbook/E2D-W14.rst", "share/e2d/alerts.yml",
            "share/e2d/dashboard.json",
        ):  # fmt: skip
            self.assertIn(f"/{path}\n", listed + "\n")

    def test_links_of_the_news(self) -> None:
        """In both packages, each leads to the file that it means in the source."""
        link = re.compile(r"\]\((?!https?:)([^)#]+)")
        meant = link.findall((ROOT / "NEWS.md").read_text())
        self.assertNotEqual(meant, [])
        for name in ("e2d", "e2d-agent"):
            deb = package().replace("/e2d_", f"/{name}_")
            builder().sh(f"dpkg-deb -x {deb} {SHARED}/unpacked-{name}")
            manual = workshop() / f"unpacked-{name}/usr/share/doc/{name}"
            found = link.findall((manual / "NEWS.md").read_text())
            for there, here in zip(found, meant, strict=True):
                content = (manual / there).read_bytes()
                self.assertEqual(content, (ROOT / here).read_bytes(), there)

    @long
    def test_lintian(self) -> None:
        """Neither the package nor its source has an error or a warning."""
        builder().install("lintian")
        changes = package().replace("all.deb", "*.changes")
        builder().sh(f"lintian --allow-root --fail-on error,warning {changes}")

    @long
    def test_reproducible(self) -> None:
        """Another user, time, place, umask and locale make the same bytes."""
        first = package()
        builder().sh(f"""
            umask 077; cp -r {SHARED}/source /srv/other; chown -R nobody /srv/other
            cd /srv/other; rm -r build; export TZ=UTC-14 LC_ALL=C HOME=/srv/other
            touch -d 2020-01-01 docs/index.rst
            setpriv --reuid=nobody --regid=nogroup --clear-groups make deb
            cd build/deb; for each in *.deb; do cmp $each $(dirname {first})/$each; done
        """)


@long
class LibraryTests(DebianTestCase):
    """
    Debian's versions of Python and of all libraries, which are the oldest allowed.
    """

    def test_libraries(self) -> None:
        """Those of the code that uses libraries pass with them."""
        self.assert_pass(
            "api", "archive", "cli", "config", "discovery", "etcd", "loop",
            "gossip", "pki", "snapshots", "tap",
            "test_private_names", "integration.etcd.test_private_names",
            "integration.etcd.test_etcd_client", "integration.snapshots.test_drill",
            "integration.daemon.test_counts",
            "system.security.test_story",
            "system.snapshots.test_snapshots",
        )  # fmt: skip

    def test_e2db(self) -> None:
        """All tests of e2db pass with them."""
        on_etcd = sorted(ROOT.glob("tests/integration/e2db/test_*.py"))
        self.assert_pass("e2db", *(f"integration.e2db.{each.stem}" for each in on_etcd))

    def assert_pass(self, *modules: str) -> None:
        """Run tests on a machine that has the package."""
        host = self.installed()
        host.install("python3-hypothesis python3-jsonschema python3-pytest xz-utils")
        # On a volume of its own, the data of tests would leave breadcrumbs in /.
        host.sh("mount --bind /var/tmp /tmp")
        failed = []
        for each in modules:
            trial = f"timeout {scaled(290):g} python3 -m twisted.trial --reporter=text"
            done = host.attempt(
                f"cd {SHARED}/source; export E2D_TIME_SCALE={scaled(1)};"
                f" PYTHONPATH=$PWD {trial} tests.{each}"
            )
            if done.code != 0:
                failed.append(done.out)
        self.assertEqual(len(failed), 0, "\n".join(failed))
