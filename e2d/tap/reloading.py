"""Reads the configuration again, and hands the changes to the running services."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import groupby

from attrs import define, evolve, field

from twisted.internet.defer import DeferredLock
from twisted.logger import (
    Logger,
)

from e2d.advice import Advice, Command
from e2d.config.configuration import Configuration
from e2d.config.host_addresses import (
    MissingAddress,
)
from e2d.config.keys import Applies
from e2d.config.loading import DEFAULT_FILE, STANDARD_INPUT, Loaded
from e2d.config.problems import ConfigProblem, ConfigurationError
from e2d.config.writing import changed_keys, declared_key
from e2d.etcd.client.access import password_file_warnings
from e2d.host.facts import host_with, this_host
from e2d.interfaces import (
    ConfigurationRefused,
)
from e2d.tap.address import POLL_SECONDS
from e2d.tap.configuration import (
    is_for_etcd,
    with_reloadable_changes,
    with_ring_keys,
    with_values_of,
)
from e2d.tap.imports import can_import
from e2d.tap.loading import (
    read_file,
)
from e2d.tap.process import Process

_log = Logger(namespace="e2d.tap.Daemon")


@define(eq=False, repr=False, kw_only=True)
class Reloader:
    """
    Reloads the daemon's configuration. Create it before the file is first read.

    :param path: the configuration, as for `load`.
    :param flags: flags of Go e2d, by name.
    :param process: returns the state of the current services.
    :param rebuild: replaces all services by those of another configuration.
    """

    _path: str | None
    _flags: Mapping[str, str]
    _process: Callable[[], Process]
    _rebuild: Callable[[Callable[[], Loaded]], None]
    _read_version: tuple[int, ...] | None = field(init=False)
    _trial: DeferredLock = field(factory=DeferredLock, init=False)

    def __attrs_post_init__(self) -> None:
        self._read_version = self._file_version()

    @property
    def _loaded(self) -> Loaded:
        return self._process().settings.loaded

    @property
    def _is_running(self) -> bool:
        """Whether the services run, and are neither stopping nor being replaced."""
        process = self._process()
        return bool(process.root.running) and not process.is_replaced

    def reload(self) -> None:
        """
        Reload the configuration, as on SIGHUP: apply what can change while running, and
        log other changes and any errors.
        """
        process = self._process()
        if not self._is_running:
            process.reactor.callLater(POLL_SECONDS, self.reload)
            return
        process.root.reconnect()
        with suppress(ConfigurationError):
            self._reload()

    def _file_version(self) -> tuple[int, ...] | None:
        """The configuration file's inode, size and ctime; None if there is no file."""
        try:
            stat = os.stat(self._path or DEFAULT_FILE)
        except OSError:
            return None
        return stat.st_ino, stat.st_size, stat.st_ctime_ns

    def reload_if_changed(self) -> None:
        """Reload the configuration if its file has changed since it was read."""
        if self._is_running and self._file_version() != self._read_version:
            self.reload()

    @asynccontextmanager
    async def reload_on_trial(self) -> AsyncIterator[Sequence[str]]:
        """
        Reload the configuration, and roll etcd's settings back if the block raises.
        Yields the changed keys that were not applied, because they need a restart of
        e2d.

        See ``TrialReload`` in `e2d.loop.restarts`.
        """
        async with self._trial:
            before = self._loaded.configuration
            try:
                yield self._reload_or_refuse()
            except Exception:
                kept = with_values_of(self._loaded.configuration, before, is_for_etcd)
                if kept != self._loaded.configuration and self._is_running:
                    process = self._process()
                    process.settings.use(evolve(self._loaded, configuration=kept))
                    process.root.reconfigure_etcd(kept)
                    _log.info("No restart, so etcd keeps its previous settings")
                raise

    def _reload_or_refuse(self) -> Sequence[str]:
        """
        Reload the configuration before a restart of etcd, and refuse if it has errors.

        :return: the changed keys that need a restart of e2d itself.
        """
        try:
            return self._reload()
        except ConfigurationError as error:
            more = len(error.problems) - 1
            others = (
                Advice(f" (and {more} more: ", Command("e2d config check"), ")")
                if more
                else ""
            )
            raise ConfigurationRefused(
                Advice(
                    "etcd was not restarted, its configuration has errors:"
                    f" {error.problems[0]}",
                    others,
                )
            ) from None

    def reexec_obstacle(self) -> str | None:
        """The reason why e2d cannot re-execute itself seamlessly now, if any."""
        if not self._is_running:
            return "e2d is stopping"
        if self._path is not None and not os.path.isfile(self._path):
            return "its configuration is not in a file; restart e2d instead"
        try:
            changed = ", ".join(self._reload())
        except ConfigurationError as error:
            return f"its configuration has errors: {error.problems[0]}"
        if changed:
            return f"its configuration has changed ({changed}); restart e2d instead"
        return None if self._is_running else "e2d is reloading; try again"

    def configuration_on_disk(self) -> Configuration:
        """The configuration in the file, or else the running one. Applies nothing."""
        with suppress(ConfigurationError):
            if self._can_read_again():
                return self._read().configuration
        return self._loaded.configuration

    def _can_read_again(self) -> bool:
        # Opening a pipe would block the reactor until there is a writer.
        path = self._path or DEFAULT_FILE
        is_special = os.path.exists(path) and not os.path.isfile(path)
        return self._path != STANDARD_INPUT and not is_special

    def _read(self) -> Loaded:
        path = self._path or DEFAULT_FILE
        # If e2d started with the default file, it is an error if that is gone now.
        was_there = self._loaded.source == path
        address = self._loaded.configuration.address
        host = this_host() if address is None else host_with(address)
        return read_file(path if was_there else self._path, self._flags, host)

    def _reload(self) -> Sequence[str]:
        """
        Read the configuration again, and apply what can change while running.

        :return: the changed keys that need a restart of e2d itself.
        :raises ConfigurationError: it has errors, and nothing was applied. The log has
            them, and the status warns.
        """
        try:
            return self._read_and_apply()
        except ConfigurationError as error:
            for problem in error.problems:
                _log.error("{problem}", problem=str(problem))
            _log.error("The running configuration is kept")
            self._process().settings.is_rejected = True
            raise

    def _read_and_apply(self) -> Sequence[str]:
        self._read_version = self._file_version()
        if self._path == STANDARD_INPUT:
            _log.warn("Not reloaded: the configuration came from standard input")
            return ()
        if not self._can_read_again():
            path = self._path or DEFAULT_FILE
            _log.warn("Not reloaded: {path} is not a regular file", path=path)
            return ()
        fresh = self._read()
        if not isinstance(self._loaded.configuration.address, MissingAddress):
            self._check_login(fresh)
            return self._apply(fresh)
        self._process().settings.is_rejected = False
        # Nothing runs yet, so every key can change.
        if (fresh.configuration, fresh.address_settings) == (
            self._loaded.configuration,
            self._loaded.address_settings,
        ):
            return ()
        if can_import(fresh.configuration):
            self._rebuild(lambda: fresh)
        else:
            _log.warn("Not reloaded: e2d was upgraded since it started. Restart e2d")
        return ()

    def _check_login(self, fresh: Loaded) -> None:
        """Refuse a new login whose password cannot be read: every call would fail."""
        wanted = fresh.configuration
        is_new = wanted.etcd.auth != self._loaded.configuration.etcd.auth
        if is_new and (problems := password_file_warnings(wanted)):
            raise ConfigurationError(
                ConfigProblem(source=fresh.source, place=None, key="", message=str(one))
                for one in problems
            )

    def _apply(self, fresh: Loaded) -> Sequence[str]:
        root, settings = self._process().root, self._process().settings
        running = settings.current()
        wanted = fresh.configuration
        gossip = root.namedServices.get("gossip")
        ring_keys = None if gossip is None else gossip.keyring.node_keys
        with_keys = with_ring_keys(running, wanted, ring_keys)
        applied = with_reloadable_changes(with_keys, wanted)
        after_restart = changed_keys(applied, wanted)
        if not self._is_running:
            return after_restart
        changed = evolve(fresh, configuration=applied)
        # Even without a change: its warnings are also about other files.
        settings.use(changed if applied != running else self._loaded)
        root.reload(applied)
        if with_values_of(running, applied, is_for_etcd) != running:
            root.reconfigure_etcd(applied)
        paths = changed_keys(running, applied)
        for when, keys in groupby(paths, partial(_when_in_effect, applied)):
            _log.info("Reloaded {keys}: {when}", keys=", ".join(keys), when=when)
        settings.is_rejected = False
        settings.not_applied = after_restart
        if after_restart:
            _log.warn(
                "Cannot change {keys} while e2d is running. Restart e2d to apply",
                keys=", ".join(after_restart),
            )
        if not (paths or after_restart):
            _log.info("Reloaded: nothing has changed")
        return after_restart


def _when_in_effect(configuration: Configuration, path: str) -> str:
    """Say when the change of a key that a reload has applied takes effect."""
    key = declared_key(path)
    if key is None or key.applies is Applies.E2D_START:  # see `e2d.tap.configuration`
        return "these values are already in effect"
    if key.applies is Applies.AT_ONCE or configuration.is_agent:
        return "in effect now"
    return Advice("in effect at the next start of etcd (", Command("e2d restart"), ")")
