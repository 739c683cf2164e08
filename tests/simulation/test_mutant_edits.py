"""The mutants fit today's source. This is quick, so CI sees what a change outdates."""

from twisted.trial.unittest import SynchronousTestCase

from tests.simulation import (
    cluster_mutants,
    history_mutants,
    log_mutants,
    maintenance_mutants,
    mutants,
    recovery_mutants,
)
from tests.simulation.changed import changed_source


class EditTests(SynchronousTestCase):
    """The tables of mutants."""

    def test_all_apply(self) -> None:
        """Each edit finds the text that it replaces, once, and leaves valid Python."""
        tables = (
            cluster_mutants.MUTANTS,
            history_mutants.MUTANTS,
            log_mutants.LOG_MUTANTS,
            maintenance_mutants.MUTANTS.values(),
            mutants.MUTANTS,
            recovery_mutants.MUTANTS,
        )
        for mutant in (each for table in tables for each in table):
            for module in {where for where, *_ in mutant.edits}:
                source = changed_source("a mutant", module, mutant.edits)
                self.assertNotEqual(source, changed_source("none", module, ()))
                compile(source, module, "exec")
