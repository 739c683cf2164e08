"""Problems and expiry dates of a node's certificates."""

from __future__ import annotations

from datetime import datetime

from attrs import frozen

from e2d.advice.problem import Problem


@frozen(kw_only=True)
class CertificateFinding:
    """
    One problem of a certificate or key file.

    :param problem: a clause that follows the path.
    :param remedy: what the file must contain, and what to do.
    :param stops: whether connections of clients, other members or e2d fail because of
        it now. Else it matters later, or to few.
    :param alternative: the end of the remedy that offers a way to keep the certificate.
    :param caused_by: the path of another file, if that is the one at fault.
    """

    path: str
    problem: str
    remedy: str
    stops: bool
    alternative: str = ""
    caused_by: str | None = None

    def as_problem(self) -> Problem:
        """The path with its clause, and the remedy."""
        return Problem(f"{self.path} {self.problem}", self.remedy)

    def __str__(self) -> str:
        return str(self.as_problem())


@frozen(kw_only=True)
class CertificateExpiry:
    """
    When a file of certificates stops being valid.

    :param kind: ``ca``, ``server``, ``peer`` or ``client``.
    """

    kind: str
    path: str
    expires_at: datetime
    lifetime_seconds: int | None = None
