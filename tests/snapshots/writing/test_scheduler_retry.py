"""The warning of a failed snapshot ends with its cause."""

from types import SimpleNamespace

from attrs import evolve

from e2d.snapshots.feature import Rechecks
from tests.cluster import restores
from tests.cluster.backups.builders import OLD, doubting, seeing
from tests.snapshots.writing.cases import PruningCase


class RetryTests(PruningCase):
    """A snapshot has just failed, and the next attempt is a minute away."""

    def setUp(self) -> None:
        """The store is full."""
        super().setUp()
        self.store.room = 0
        self.start()
        self.assertIsNotNone(self.service.report().problem)

    def test_duty_passes(self) -> None:
        """Another node takes the snapshots now."""
        self.saving.appointed = False
        self.saving.pass_seconds(3)
        self.assertIsNone(self.service.report().problem)

    def test_store_is_back(self) -> None:
        """After a heartbeat, the snapshot and the look at the store are repeated."""
        looks = []
        heartbeats = SimpleNamespace(problem="full")
        check = SimpleNamespace(current_answer=lambda max_age: looks.append(max_age))  # noqa: PLW0108 - names the keyword
        rechecks = Rechecks(heartbeats, self.service, check)
        self.store.room = 9
        for problem in ("full", None, None):
            heartbeats.problem = problem
            rechecks.follow(doubting(OLD), None)
            self.saving.pass_seconds(1)
            self.assertEqual(bool(self.service.report().problem), bool(problem))
        self.assertEqual(looks, [0])

    def test_renamed(self) -> None:
        """After a snapshot, a store that had another ``cluster.name`` is read again."""
        looks = []
        check = SimpleNamespace(current_answer=lambda **given: looks.append(given))
        rechecks = Rechecks(SimpleNamespace(problem=None), self.service, check)
        answer = evolve(restores.store(cluster_name="old"), asked_at=0)
        rechecks.follow(seeing(evolve(OLD, store=answer), None), None)
        self.assertEqual(looks, [{"max_age": 0}])

    def test_flapping(self) -> None:
        """A store that fills up with each attempt gets only one more in a minute."""
        for _ in range(5):
            self.service.retry()
            self.saving.pass_seconds(1)
        self.assertEqual(self.service.report().failures, 2)
