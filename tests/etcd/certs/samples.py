"""The files of a CA and of a node."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

from e2d.config import HostFacts, load
from e2d.etcd.certs.ca_directory import CADirectory
from e2d.etcd.certs.leaves import leaves_of
from e2d.pki.issuing import certificate_pem, make_authority
from e2d.pki.keys import KEY_TYPES, key_pem

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
RELEASED = Path(__file__).parents[2] / "fixtures/released/rotation-1.json"


def make_files(pki: Path) -> CADirectory:
    """A new CA with the leaves of a node."""
    pki.mkdir(exist_ok=True)
    ca = make_authority(KEY_TYPES["p256"](), timedelta(1000), NOW)
    (pki / "ca.crt").write_bytes(certificate_pem(ca.certificate))
    (pki / "ca.key").write_bytes(key_pem(ca.key))
    text = f"caCert: {pki}/ca.crt\ncaKey: {pki}/ca.key\n"
    text += f"snapshot: {{file: 'file://{pki}/store/', encryption: true}}"
    configuration = load(
        text, source="test", host=HostFacts(host_ip="127.0.0.1")
    ).configuration
    for leaf in leaves_of(configuration, None):
        leaf.issue(ca, NOW)
    return CADirectory(configuration)
