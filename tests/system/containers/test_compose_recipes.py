"""The manual's short recipes for Compose, typed word for word."""

from __future__ import annotations

from tests.harness.containers.compose import INIT, START, ComposeTestCase, recipe
from tests.harness.containers.engine import IMAGE
from tests.harness.packaging.environments import must
from tests.options import long


@long
class RecipeTests(ComposeTestCase):
    """On Docker's engine."""

    def client(self, directory: str, network: str, host: str, *words: str) -> str:
        """Run etcdctl as user 1000, in a container with a directory of certificates."""
        return self.engine(
            *("run", "--rm", "--user=1000", f"--network={network}", "--workdir=/tls"),
            f"--volume={self.project / directory}:/tls:ro",
            *(
                "--entrypoint=/usr/bin/etcdctl",
                IMAGE,
                f"--endpoints=https://{host}:2379",
            ),
            *("--cacert=ca.crt", "--cert=client.crt", "--key=client.key", *words),
        )

    def test_certificate_and_page(self) -> None:
        """An application that is not root connects, and the host sees the page."""
        self.compose(INIT)
        with (self.project / "node/e2d.yaml").open("a") as file:
            file.write(recipe("compose-page-settings"))
        (self.project / "compose.override.yaml").write_text(recipe("compose-page"))
        for line in START:
            self.compose(line)
        for _ in ("issued", "renewed"):
            self.shell(recipe("compose-certificate"))
            said = self.client(
                "clients/shop", "e2d_default", "etcd-0", "get", "greeting"
            )
            self.assertEqual(said, "greeting\nhello")
        ask = ("curl", "-sf", "--noproxy", "*", "-HAccept: text/html")
        self.assertIn("<html", must(self.engine.run(*ask, "127.0.0.1:7981")).out)
        self.assertNotIn("E2D-W33", self.compose("exec etcd-0 e2d status"))

    def test_one_node(self) -> None:
        """A client reaches it by its service's name, and a lost volume is restored."""
        self.project = self.engine.directory / "shop"
        self.project.mkdir()
        self.shell("chown 1000 .; " + recipe("compose-one-init"))
        self.assertEqual(self.shell("git init -q; git --git-dir=.git status -s"), "")
        (self.project / "compose.yaml").write_text(recipe("compose-one"))
        self.shell(recipe("compose-one-permit"))
        client = ("keep/client", "shop_default", "etcd")
        self.compose("up --detach --wait")
        self.client(*client, "put", "greeting", "hello")
        self.compose("exec etcd e2d snapshot save")
        self.compose("down")
        self.engine("volume", "rm", "shop_etcd")
        self.compose("up --detach --wait")
        self.assertEqual(self.client(*client, "get", "greeting"), "greeting\nhello")
