"""The mutants fit today's source. This is quick, so CI sees what a change outdates."""

from importlib import import_module
from inspect import getsource

from twisted.trial.unittest import SynchronousTestCase

from tests.simulation import (
    cluster_mutants,
    history_mutants,
    log_mutants,
    maintenance_mutants,
    mutants,
    recovery_mutants,
)


class EditTests(SynchronousTestCase):
    """The tables of mutants."""

    def test_all_apply(self) -> None:
        """Each edit finds the text that it replaces, once."""
        tables = (
            cluster_mutants.MUTANTS,
            history_mutants.MUTANTS,
            log_mutants.LOG_MUTANTS,
            maintenance_mutants.MUTANTS.values(),
            mutants.MUTANTS,
            recovery_mutants.MUTANTS,
        )
        edits = {edit for table in tables for each in table for edit in each.edits}
        stale = [
            (module, old)
            for module, old, _ in edits
            if getsource(import_module(f"e2d.{module}")).count(old) != 1
        ]
        self.assertEqual(stale, [])
