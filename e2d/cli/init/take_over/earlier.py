"""Takes the store, the keys and the login from an agent's file, or the first node's."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from attrs import define, field, frozen

from e2d.cli.daemon.loading import load_quietly
from e2d.cli.init.service_needs import STORE_CA
from e2d.cli.terminal import Failed
from e2d.config import Configuration, ConfigurationError
from e2d.config.document import parse
from e2d.config.needs import EVERYTHING
from e2d.config.portable import resolve_paths
from e2d.config.problems import ProblemLog
from e2d.config.settings import is_for_agent, read_settings
from e2d.config.writing import revealed
from e2d.etcd.certs.pem_files import read_pem
from e2d.formats.text_files import text_of

_OF_THE_CLUSTER = ("snapshot.", "gossip.", "hooks", "acknowledged")
"""The beginnings of the keys that are carried over."""

_KEY_FILES = ("snapshot.passphraseFile", "snapshot.signingKeyFile", "gossip.keysFile")


@define
class NodeFiles:
    """The files of ``node/`` beside the configuration, by their paths there."""

    contents: dict[str, bytes] = field(factory=dict)

    def copy(self, path: str) -> str:
        """Add a copy of a file, and return its path in ``node/``."""
        file = read_pem(path)
        if file.content is None:
            raise Failed(f"{path} {file.problem}")
        return self.add(f"pki/{os.path.basename(path)}", file.content)

    def add(self, name: str, content: bytes) -> str:
        """Add a file, and return its path: ``name``, unless another file has that."""
        while self.contents.setdefault(name, content) != content:
            name += ".other"
        return name


@frozen
class EarlierFile:
    """
    The configuration of an agent, or of a node that was taken over before this one.

    :param values: those that the file gives, by their dotted paths.
    """

    path: Path
    configuration: Configuration
    values: Mapping[str, object]

    def carried_over(self, files: NodeFiles) -> dict[str, object]:
        """The keys for the new file. The files with secret keys are copied."""
        keys = {
            path: files.copy(str(value))
            if path in _KEY_FILES
            else revealed(path, value)
            for path, value in self.values.items()
            if path.startswith(_OF_THE_CLUSTER)
        }
        if key_files := self.configuration.snapshot.key_files:
            keys["snapshot.keyFiles"] = list(map(files.copy, key_files))
        if (store_ca := self.path.parent / STORE_CA).exists():
            files.copy(str(store_ca))
        return {"cluster.name": self.configuration.cluster_name, **keys}


def is_agents(path: Path) -> bool:
    """Whether a file is that of an agent with a store, unlike the package's example."""
    problems = ProblemLog(str(path))
    root = parse(text_of(read_pem(str(path)).content or b""), problems)
    if root is None or not is_for_agent(root):
        return False
    return read_settings(root, problems, {}).given("snapshot.file")


def read_earlier(path: Path) -> EarlierFile:
    """
    Read a configuration.

    :raises Failed: it is invalid, or its paths depend on a working directory.
    """
    path = path.absolute()
    try:
        loaded = load_quietly(str(path), EVERYTHING)
    except ConfigurationError as error:
        raise Failed(str(error)) from None
    if relative := set(loaded.relative_keys) - {"dataDir"}:
        raise Failed(f"{path} has a relative path in {min(relative)}: make it absolute")
    problems = ProblemLog(str(path))
    root = parse(text_of(path.read_bytes()), problems)
    assert root is not None, "it has just been loaded"
    settings = read_settings(root, problems, {})
    resolve_paths(settings, str(path.parent), problems)
    return EarlierFile(path, loaded.configuration, settings.values)


def connect_as(agent: Configuration) -> None:
    """Make an agent's address and files the defaults of etcdctl's variables."""
    os.environ.setdefault("ETCDCTL_ENDPOINTS", agent.etcd_url(agent.client.listen))
    if agent.ca_cert:
        os.environ.setdefault("ETCDCTL_CACERT", agent.ca_cert)
    if (pair := agent.certs.client) and "ETCDCTL_CERT" not in os.environ:
        os.environ.update(ETCDCTL_CERT=pair.cert, ETCDCTL_KEY=pair.key)
