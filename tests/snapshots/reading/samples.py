"""The claim of a restore."""

from __future__ import annotations

from attrs import evolve

from e2d.model import RestoreClaim
from tests.cluster.restores import PROPOSAL

CLAIM = RestoreClaim.of(evolve(PROPOSAL, assumed=True))
