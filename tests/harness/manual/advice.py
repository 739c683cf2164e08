"""Runs the commands that pages of the runbook tell an operator to type."""

from __future__ import annotations

import shlex
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

from e2d.api.runbook import read_pages
from e2d.cli.explain import page_text
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING
from tests.harness.nodes.daemon import E2D, Daemon, Outcome

__all__ = ["change", "code_of", "follow", "move_away", "restore", "words"]


@cache
def _page(code: str) -> str:
    """As ``e2d explain`` prints it, in one line."""
    return " ".join(page_text(read_pages()[code]).split())


def words(node: Daemon, code: str, command: str, **blanks: str) -> list[str]:
    """
    A command as the page of a code has it, for a node.

    :param blanks: what a person fills in for the words that are in capitals.
    """
    assert f"`{command}`" in _page(code), f"{code} does not say {command}"
    return [
        blanks.get(word, word).replace("<dataDir>", str(node.data))
        for word in shlex.split(command)
    ]


def follow(node: Daemon, code: str, command: str, **blanks: str) -> Outcome:
    """Run it; it has to succeed."""
    typed = words(node, code, command, **blanks)
    match typed:
        case ["etcdctl", "--endpoints", *_]:
            done = node.run(*typed)
        case ["etcdctl", *arguments]:
            done = node.etcdctl(*arguments)
        case ["e2d", "recover", *_] | ["e2d", "snapshot", "restore", *_]:
            options = ("--yes", "-c", str(node.config))
            done = node.run(*E2D, *typed[1:], *options, seconds=FORMING)
        case ["e2d", "restart"]:
            done = node.e2d(*typed[1:], "--yes")
        case ["e2d", *arguments]:
            done = node.e2d(*arguments)
        case _:
            done = node.run(*typed)
    assert done.code == 0, (typed, done)
    return done


def restore(node: Daemon, code: str, saved: str, aside: str | None = None) -> None:
    """
    A snapshot takes the place of its data.

    :param aside: what the data is called from then on; None: there is none.
    """
    if aside is not None:
        follow(node, code, f"mv <dataDir>/member <dataDir>/{aside}")
    follow(node, code, "e2d snapshot restore FILE", FILE=saved)


def code_of(node: Node) -> str | None:
    """Why it waits or halts; None: it does not."""
    view = node.view() or {"plan": {"code": "no answer"}}
    found: str | None = view["plan"]["code"]
    return found


def change(node: Daemon, **keys: Any) -> None:  # noqa: ANN401 - YAML
    """Its configuration is changed, and e2d restarted."""
    node.stop()
    node.configure(**keys)
    node.start()


def move_away(node: Daemon) -> None:
    """Its whole data directory is, while e2d is stopped."""
    node.stop()
    node.data.rename(Path(tempfile.mkdtemp(dir=node.root)) / "old")
    node.start()
