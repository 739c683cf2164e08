"""Tests of `e2d.config.writing.shared_settings`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.writing import shared_settings
from e2d.model.peer_state import read_settings
from tests.config.loading import beta, loaded

STORE = "snapshot: {file: 's3://b/p/', %s}"


def told(text: str) -> dict[str, str]:
    """What a node with this configuration tells the others."""
    settings = shared_settings(loaded(beta(text)))
    assert read_settings([list(setting) for setting in settings]) == settings
    return {setting.key: setting.text for setting in settings}


class SharedSettingsTests(SynchronousTestCase):
    """`shared_settings`."""

    def test_values(self) -> None:
        """They are written as in a file."""
        values = told("compactionInterval: 60m\netcd: {extraArgs: {snapshot-count: 5}}")
        keys = (
            "compactionInterval",
            "etcd.extraArgs",
            "unsafeNoFsync",
            "snapshot.file",
        )
        expected = ["1h", "--snapshot-count=5", "false", "not set"]
        self.assertEqual([values[key] for key in keys], expected)

    def test_own_keys(self) -> None:
        """Each node may have its own directory, name and addresses."""
        own = "dataDir: /x\noverrideName: a\nclientAddr: 127.0.0.1:9"
        self.assertEqual(told(own), told(""))

    def test_spelling(self) -> None:
        """Neither the order of flags nor the place of a key file is a difference."""
        flags = ["snapshot-count: 5", "max-txn-ops: 9"]
        one, other = (
            told(
                f"etcd: {{extraArgs: {{{', '.join(order)}}}}}\n"
                + STORE % f"passphraseFile: {path}"
            )
            for order, path in ((flags, "/a"), (flags[::-1], "/b"))
        )
        self.assertEqual(one, other)

    def test_secrets(self) -> None:
        """They differ by a digest, and are not told."""
        one, other = (
            told(f"etcd: {{env: {{A: {secret}}}}}\n" + STORE % f"signingKey: {secret}")
            for secret in ("hunter2" * 6, "hunter3" * 6)
        )
        self.assertNotIn("hunter", str(one))
        differing = {key for key in one if one[key] != other[key]}
        self.assertEqual(differing, {"etcd.env", "snapshot.signingKey"})

    def test_copy_retention(self) -> None:
        """A node without a copy holds up no other node's deletions."""
        self.assertNotIn("copy.retention", str(told("")))

    def test_query(self) -> None:
        """The URL of a plugin's store may carry a token."""
        plain = loaded(beta(""))
        snapshot = evolve(plain.snapshot, file="other://b/p?token=hunter2")
        settings = shared_settings(evolve(plain, snapshot=snapshot))
        self.assertNotIn("hunter2", str(settings))

    def test_long_value(self) -> None:
        """A digest stands for it."""
        values = told(f"snapshot: {{file: 's3://b/{'p' * 300}/'}}")
        self.assertRegex(values["snapshot.file"], r"^a long value \(\w{16}\)$")
