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
        """Each edit finds the text that it replaces, once, and leaves valid Python."""
        tables = (
            cluster_mutants.MUTANTS,
            history_mutants.MUTANTS,
            log_mutants.LOG_MUTANTS,
            maintenance_mutants.MUTANTS.values(),
            mutants.MUTANTS,
            recovery_mutants.MUTANTS,
        )
        stale = []
        for mutant in (each for table in tables for each in table):
            sources = {}
            for module, old, new in mutant.edits:
                source = sources.get(module) or getsource(
                    import_module(f"e2d.{module}")
                )
                if source.count(old) != 1:
                    stale.append((module, old))
                sources[module] = source.replace(old, new)
            for module, source in sources.items():
                compile(source, module, "exec")
        self.assertEqual(stale, [])
