"""What a file without ``snapshot.encryption`` means."""

from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import load, show
from e2d.config.writing import changed_keys, shared_settings
from e2d.host.facts import host_facts
from e2d.support.exposure import exposure_warnings
from e2d.tap.configuration import policy_of
from tests.config.loading import beta, loaded, warned

HOST = host_facts("10.0.0.5")
PEM = serialization.Encoding.PEM
KEY = ec.generate_private_key(ec.SECP256R1())
PRIVATE = KEY.private_bytes(
    PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)
PUBLIC = KEY.public_key().public_bytes(
    PEM, serialization.PublicFormat.SubjectPublicKeyInfo
)


def store(keys: str = "") -> str:
    """A file of Go e2d with a store, and these keys in ``snapshot``."""
    return f"snapshot: {{file: 's3://b/', {keys}}}\n"


def encryption(text: str) -> bool | None:
    """The value that a file comes to."""
    return loaded(text, HOST).snapshot.encryption


class UnsetTests(SynchronousTestCase):
    """A key that decrypts switches encryption on."""

    def with_keys(self, *contents: bytes) -> bool | None:
        """The value with key files of these contents."""
        paths = [self.mktemp() for _ in contents]
        for path, content in zip(paths, contents, strict=True):
            Path(path).write_bytes(content)
        return encryption(beta(store(f"keyFiles: {paths}")))

    def test_key_that_decrypts(self) -> None:
        """One is enough."""
        self.assertIs(self.with_keys(b"00" * 32), True)
        self.assertIs(self.with_keys(PUBLIC, PRIVATE), True)
        self.assertIs(self.with_keys(PUBLIC + PRIVATE), True)
        self.assertIs(encryption(beta(store("passphraseFile: /p"))), True)

    def test_unreadable_key(self) -> None:
        """A missing mount does not switch encryption off."""
        self.assertIs(encryption(beta(store("keyFiles: /no/such/file"))), True)

    def test_key_that_may_not_be_kept(self) -> None:
        """Neither a public key nor the CA's key is enough."""
        self.assertIsNone(self.with_keys(PUBLIC))
        self.assertIsNone(self.with_keys(PUBLIC.decode().encode("utf-16")))
        self.assertIsNone(encryption(beta(store() + "caCert: /c\ncaKey: /k")))

    def test_false_wins(self) -> None:
        """The key then only decrypts earlier backups."""
        text = beta(store("passphraseFile: /p, encryption: false"))
        self.assertIs(encryption(text), False)

    def test_file_of_go_e2d(self) -> None:
        """A key implies nothing there, and the first backup needs no choice."""
        node = loaded(store("passphraseFile: /p"))
        self.assertIsNone(node.snapshot.encryption)
        self.assertIn("NOT encrypted", str(*warned(store("passphraseFile: /p"))))
        self.assertTrue(policy_of(node).starts_unencrypted)
        self.assertFalse(policy_of(loaded(beta(store()))).starts_unencrypted)

    def test_shown(self) -> None:
        """What is shown makes the same first backup, or none."""
        found = [
            encryption(show(loaded(text)))
            for text in (
                store(),
                store("passphraseFile: /p"),
                "{}",
                beta(store()),
                beta(store("passphraseFile: /p")),
            )
        ]
        self.assertEqual(found, [False, False, None, None, True])

    def test_compared_with_other_nodes(self) -> None:
        """It is no difference from false, but a reload notices the change."""
        unset, off = loaded(beta(store())), loaded(beta(store("encryption: false")))
        self.assertEqual(shared_settings(unset), shared_settings(off))
        self.assertEqual(changed_keys(unset, off), ("snapshot.encryption",))

    def test_warning(self) -> None:
        """``e2d config check`` says that a new cluster needs the choice."""
        found = load(beta(store()), source="x", host=host_facts("127.0.0.1"))
        (warning,) = exposure_warnings(found)
        self.assertRegex(warning.suggestion, "to true.*to false.*no new cluster")
