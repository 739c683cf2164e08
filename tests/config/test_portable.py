"""``portable: true``."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import ConfigurationError, HostFacts, load, show
from e2d.config.own_address import decide_address
from tests.config.machines import machine

NETWORK = machine(
    "eth0 192.0.2.1/24", "eth1 10.0.0.2/24", peers=["10.0.0.1", "10.0.0.2"]
)
HOST = HostFacts(
    host_ip=None, choose_address=lambda settings: decide_address(settings, NETWORK, 0)
)
TEXT = """
caCert: pki/ca.crt
caKey: /keys/ca.key
etcd: {binary: etcd}
hooks: [{urlFile: url}]
discovery: {initialPeers: [10.0.0.1, 10.0.0.2]}
"""


def loaded(text, directory="/srv/node"):
    """The configuration of a file in that directory."""
    return load(text, source="", host=HOST, directory=directory).configuration


class PortableTests(SynchronousTestCase):
    """One directory works in any place, and on any node."""

    def test_on(self):
        """Paths start at the file, and the listed address is taken."""
        node = loaded(f"{TEXT}portable: true")
        self.assertEqual(node.certs.peer_cert, "/srv/node/pki/peer.crt")
        self.assertEqual(node.hooks[0].url_file, "/srv/node/url")
        self.assertEqual((node.ca_key, node.etcd.binary), ("/keys/ca.key", "etcd"))
        self.assertEqual(node.peer.advertise.host, "10.0.0.2")
        self.assertEqual(loaded(show(node), None), node)

    def test_off(self):
        """Other files mean what they meant."""
        node = loaded(TEXT)
        self.assertEqual((node.ca_cert, node.data_dir), ("pki/ca.crt", "data"))
        self.assertEqual(node.peer.advertise.host, "192.0.2.1")
        self.assertIn("portable: false", show(node))

    def test_data(self):
        """By default it is never inside the directory that is copied."""
        self.assertEqual(loaded("portable: true").data_dir, "/srv/node-data")
        self.assertEqual(loaded("portable: true", "/etc/e2d").data_dir, "/var/lib/e2d")
        self.assertEqual(loaded("{portable: true, dataDir: /d}").data_dir, "/d")
        self.assertRaises(ConfigurationError, loaded, "portable: true", None)
