"""The project's modules: no circles, no crowded folders, and no imports of tests."""

import re
from collections import Counter
from graphlib import TopologicalSorter
from pathlib import Path
from pkgutil import resolve_name

from twisted.trial.unittest import SynchronousTestCase

import e2d
from e2d import model

ROOT = Path(e2d.__file__).parents[1]
SOURCES = [*ROOT.glob("e2d/**/*.py"), *ROOT.glob("simulation/**/*.py")]

IMPORT = re.compile(r"^ *(?:from \S+ )?import (?:\([^)]*|.*)", re.MULTILINE)
"""An import statement. Parsing all modules would take seconds."""


def imported(path: Path) -> set[str]:
    """What a file may import, also in functions and behind ``TYPE_CHECKING``."""
    found = set()
    for statement in IMPORT.findall(re.sub(r"#.*", "", path.read_text())):
        match re.findall(r"[\w.]+", re.sub(r" as \w+", "", statement)):
            case ["import", *modules]:
                found |= set(modules)
            case ["from", module, "import", *names]:
                found |= {module, *(f"{module}.{name}" for name in names)}
    return found


class ImportTests(SynchronousTestCase):
    """import-linter checks the layers; this checks the modules within them."""

    def test_no_circle(self) -> None:
        """The modules can be sorted. If not, the error names a circle."""
        paths = {
            ".".join(path.relative_to(ROOT).with_suffix("").parts): path
            for path in SOURCES
        }
        modules = {name.removesuffix(".__init__"): path for name, path in paths.items()}
        graph = {name: imported(path) & set(modules) for name, path in modules.items()}
        self.assertIn("e2d.cluster.situation", graph["e2d.cluster.planning"])
        self.assertEqual(set(TopologicalSorter(graph).static_order()), set(modules))

    def test_no_import_of_tests(self) -> None:
        """What tests share is in modules that are not named ``test_*``."""
        root = Path(__file__).parents[1]
        found = [
            f"{path}: {statement}"
            for path in (*root.glob("tests/**/*.py"), *root.glob("benchmarks/**/*.py"))
            for statement in IMPORT.findall(path.read_text())
            if re.search(r"\btest_", statement)
        ]
        self.assertEqual(found, [])

    def test_names_of_the_model(self) -> None:
        """Each is loaded from the module that type checkers are told, and no others."""
        declared = {
            each.rpartition(".")[2]: resolve_name(each)
            for each in imported(Path(model.__file__))
            if each.count(".") == 3
        }
        self.assertEqual({e: getattr(model, e) for e in model.__all__}, declared)
        self.assertFalse(hasattr(model, "frozen"))

    def test_no_crowded_folder(self) -> None:
        """A folder has about twenty modules at most."""
        counts = Counter(path.parent for path in SOURCES if path.stem[:2] != "__")
        self.assertEqual({path for path in counts if counts[path] > 22}, set())
