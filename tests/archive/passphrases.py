"""Makes passphrases quick to use, for tests that are not about their cost."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive import recipients

__all__ = ["lower_scrypt_cost"]


def lower_scrypt_cost(case: SynchronousTestCase) -> None:
    """
    Until the test ends, a passphrase encrypts and signs in no time.

    Released backups still open, since they record their own cost. Released restore
    claims record none, so their signatures do not verify.
    """
    case.patch(recipients, "_SCRYPT_N", 16)
