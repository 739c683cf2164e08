"""``e2d discover``."""

from __future__ import annotations

import json

from tests.docs.pages import blocks
from tests.harness.clouds.discovery_sources import TOKEN, DigitalOcean
from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import DaemonTestCase
from tests.packaging.tree import ROOT


class DiscoverTests(DaemonTestCase):
    """It needs no daemon."""

    def test_cloud(self) -> None:
        """It shows the calls, and the answer or why there is none."""
        cloud = DigitalOcean(self)
        cloud.create(7, "127.0.0.1")
        node = self.daemon(
            newest(), discovery={"type": "digitalocean/tags", "matches": {"etcd": ""}}
        )
        node.variables = cloud.variables
        done = node.e2d("discover", "--instance", "8@vpc")
        self.assertEqual((done.code, done.err), (0, ""))
        self.assertRegex(done.out, r"\d ms  GET https://.*/droplets/8: HTTP 404\n")
        self.assertRegex(done.out, r"127.0.0.1:\d+ +running +7@vpc +\(this one\)\n")
        self.assertNotIn(TOKEN, done.out)
        node.variables["DIGITALOCEAN_ACCESS_TOKEN"] = "old"
        done = node.e2d("discover", "--json")
        self.assertEqual((done.code, json.loads(done.out)["refused"]), (1, True))
        self.assertRegex(done.err, "refused: .*token")

    def test_thread_hangs(self) -> None:
        """A call that blocks for ever does not keep the process from ending."""
        node = self.daemon(
            newest(), discovery={"type": "example/rack", "matches": {"rack": "4"}}
        )
        plugin = blocks("discovery-plugins", "python")[0].replace(
            "return cls(",
            "context.reactor.callFromThread(context.run_in_pool, Event().wait);"
            " return cls(",
        )
        plugins = node.root / "site/twisted/plugins"
        plugins.mkdir(parents=True)
        (plugins / "rack.py").write_text(f"from threading import Event\n{plugin}")
        node.variables = {"PYTHONPATH": f"{ROOT}:{node.root}/site"}
        self.assertEqual(node.e2d("discover").code, 0)

    def test_plugin(self) -> None:
        """That of the manual is found, once it is installed."""
        node = self.daemon(
            newest(), discovery={"type": "example/rack", "matches": {"rack": "4"}}
        )
        self.assertEqual(node.e2d("discover").code, 2)
        plugins = node.root / "site/twisted/plugins"
        plugins.mkdir(parents=True)
        (plugins / "rack.py").write_text(blocks("discovery-plugins", "python")[0])
        node.variables = {"PYTHONPATH": f"{ROOT}:{node.root}/site"}
        done = node.e2d("discover")
        self.assertIn("the rack 4: 3 machines\n  10.0.4.1:", done.out, done)
