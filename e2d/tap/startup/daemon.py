"""The top-level service: it starts and stops the daemon's parts, and reloads them."""

from __future__ import annotations

import atexit
import os
import signal
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from threading import current_thread, main_thread
from typing import cast

from attrs import evolve

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.error import ReactorNotRunning
from twisted.internet.task import deferLater
from twisted.logger import (
    ILogObserver,
    LogEvent,
    Logger,
    globalLogBeginner,
    globalLogPublisher,
)
from twisted.python import usage

from e2d import __version__
from e2d.advice import Advice, Command, commands_of
from e2d.config.host_addresses import (
    AddressDecision,
    ChosenAddress,
    MemberAddress,
    MissingAddress,
)
from e2d.config.loading import DEFAULT_FILE, STANDARD_INPUT, Loaded
from e2d.config.original_flags import NO_FLAGS
from e2d.config.problems import ConfigurationError
from e2d.etcd.data.address import recorded_address
from e2d.host import host_with, remember_address, this_host
from e2d.interfaces import (
    ConfigurationRefused,
    DataDirectoryError,
    IDaemonReactor,
)
from e2d.support.machine.clock import RunningTimeClock, boottime
from e2d.support.machine.heap import share_one_arena
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import start_logged
from e2d.tap.configuration import with_reloadable_changes, with_ring_keys, with_seeds
from e2d.tap.log_format import json_line, line_observer, text_line
from e2d.tap.process import BaseComposition, CompositionError, Parts
from e2d.tap.reexec import Reexec, own_program, own_trial
from e2d.tap.startup.address import POLL_SECONDS, AddressWatch, WaitingComposition
from e2d.tap.startup.loading import (
    EXIT_CONFIGURATION,
    EXIT_FAILED,
    composition_for,
    exit_with,
    load,
    read_file,
)

_log = Logger(namespace="e2d.tap.Daemon")


class Daemon(Service):
    """
    The top-level service of e2d, which twistd or `run_foreground` starts and stops.

    :param reactor: None: install one that suits the configuration.
    :param path: the configuration, as for `load`. It is read now, and again on SIGHUP.
    :param flags: flags of Go e2d, by name.
    :param execute: replaces this process with the installed e2d; see `Reexec`.
    """

    def __init__(
        self,
        reactor: IDaemonReactor | None,
        path: str | None,
        flags: Mapping[str, str] = NO_FLAGS.flags,
        execute: Callable[[], None] | None = None,
    ) -> None:
        # twistd may change the working directory before it starts us.
        self._path = path if path in {None, STANDARD_INPUT} else os.path.abspath(path)
        self._flags = flags
        self._read_version = self._file_version()
        self._loaded = load(path, flags)
        if reactor is None:
            reactor = _installed_reactor()
        self._reactor = reactor
        self._clock = RunningTimeClock(boottime)
        # Before anything is scheduled: Twisted's own default is the wall clock.
        reactor.seconds = self._clock.seconds  # type: ignore[method-assign]
        self._reexec = Reexec(
            reactor,
            execute and partial(self._execute, execute),
            self._reexec_obstacle,
            own_trial(reactor),
        )
        self._composition = self._compose()
        self._parts: Parts | None = None
        self._failed = False
        self._recorded: MemberAddress | None = None
        self._trial = DeferredLock()
        self._replacing = DeferredLock()
        self._address_watch = AddressWatch(
            clock=reactor,
            pool=SnapshotThreads(reactor),
            loaded=lambda: self._loaded,
            may_change=lambda: (
                self._parts is not None and self._composition.may_change_address()
            ),
            on_decision=self._use_address,
        )

    def _compose(self) -> BaseComposition:
        waits = isinstance(self._loaded.configuration.address, MissingAddress)
        return (WaitingComposition if waits else composition_for(self._loaded))(
            reactor=self._reactor,
            loaded=self._loaded,
            skipped_seconds=lambda: self._clock.skipped_seconds,
            stop_with_failure=self.stop_with_failure,
            reload_configuration=self._reload_on_trial,
            reload_if_changed=self._reload_if_changed,
            reexec=self._reexec,
            before_member_starts=self._check_volume,
        )

    def startService(self) -> None:
        """
        Lock the data directory, and start all services.

        :raises SystemExit: after a line on standard error: 1 if the data directory
            can't be used, 2 if the configuration can't be carried out.
        """
        super().startService()
        share_one_arena()
        self._clock.start(self._reactor)
        try:
            self._start_parts()
        except CompositionError as error:
            raise exit_with(str(error), EXIT_CONFIGURATION) from None
        except DataDirectoryError as error:
            raise exit_with(str(error), EXIT_FAILED) from None
        self._reactor.callWhenRunning(
            _handle_signals, self._reactor, self._reload_on_signal
        )

    def _check_tls_stage(self) -> None:
        node = self._loaded.configuration
        if node.gossip_ring.enabled:
            from e2d.etcd.data.stage_check import skipped_stage

            try:
                if refusal := skipped_stage(node.data_dir, node.tls_stage):
                    raise CompositionError(refusal)
            except DataDirectoryError as error:
                _log.warn("{reason}", reason=str(error))

    def _start_parts(self) -> None:
        self._check_tls_stage()
        node = self._loaded.configuration
        parts = self._composition.build()
        parts.service.startService()
        self._parts = parts
        _log.info(
            "e2d {version} (pid {pid}) with {config}",
            version=__version__,
            pid=os.getpid(),
            config=self._loaded.source,
        )
        is_open = isinstance(node.address, MissingAddress) or (
            node.address and node.address.is_provisional
        )
        if is_open and not self._address_watch.running:
            self._address_watch.startService()
        if isinstance(node.address, MissingAddress):
            return
        if self._loaded.notice:
            _log.info("{notice}", notice=self._loaded.notice)
        if not node.is_agent:
            self._remember(node.address)
        for warning in filter(self._composition.shows, self._composition.warnings()):
            _log.warn("{warning}", warning=warning.text)

    def _remember(self, address: ChosenAddress | None) -> None:
        if address is not None and not address.ip.is_loopback:
            _log.info(
                "Using the address {ip}, {why}", ip=str(address.ip), why=address.reason
            )
        try:
            remember_address(self._loaded.configuration.data_dir, address)
        except DataDirectoryError as error:
            _log.warn("{reason}", reason=str(error))
        self._recorded = recorded_address(self._loaded.configuration.data_dir)

    def _check_volume(self) -> None:
        """Decide on the address again if a late mount has brought a member's data."""
        node = self._loaded.configuration
        if node.address and recorded_address(node.data_dir) != self._recorded:
            self._replace_parts(partial(self._loaded.on_host, this_host(waited=0)))

    def _use_address(self, decision: AddressDecision) -> None:
        """Act on a new decision about a missing or provisional address."""
        match self._loaded.configuration.address, decision:
            case _, MissingAddress() as missing:
                if isinstance(self._composition, WaitingComposition):
                    self._composition.show(missing)
            case ChosenAddress(ip=before), ChosenAddress(ip=now) if before == now:
                pass
            case _:
                self._replace_parts(partial(self._loaded.on_host, host_with(decision)))

    def _replace_parts(self, make_loaded: Callable[[], Loaded]) -> None:
        """Stop all services, and start new ones. etcd must not be running."""
        if (parts := self._parts) is None or not self.running:
            return
        self._parts = None
        self._composition.is_replaced = True

        async def replace() -> None:
            async with self._replacing:
                # The caller may be one of the services.
                await deferLater(self._reactor, 0)
                await parts.service.stopService()
                try:
                    self._loaded = make_loaded()
                    self._composition = self._compose()
                    if self.running:
                        self._start_parts()
                except (
                    ConfigurationError,
                    CompositionError,
                    DataDirectoryError,
                ) as error:
                    self.stop_with_failure(str(error))
                except Exception:
                    self.stop_with_failure("e2d cannot start its services")
                    raise

        start_logged(replace(), _log, "This is a bug in e2d")  # type: ignore[unused-awaitable]

    def stopService(self) -> Deferred[None]:
        """Stop all services; fires when etcd is down and its directory is unlocked."""
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        if self._address_watch.running:
            await self._address_watch.stopService()
        async with self._replacing:
            parts = self._parts
            self._parts = None
        if parts is None:
            return
        node = self._loaded.configuration
        has_etcd = not (node.is_agent or isinstance(node.address, MissingAddress))
        _log.info("Stopping; etcd is stopped too" if has_etcd else "Stopping")
        await parts.service.stopService()
        self._clock.stop()
        _log.info("Stopped")

    def complete_advice(self, event: LogEvent) -> None:
        """
        Add to the e2d commands in a log event the options needed to reach this daemon.

        The API is opened too, so that these commands work at once.

        This observer changes the event, so it must precede those that write it.
        """
        for key, value in event.items():
            if not isinstance(value, Advice | Command | Exception):
                continue
            if any(command.argv[0] == "e2d" for command in commands_of(value)):
                event[key] = self._composition.target().complete(Advice(value))
                if self._parts is not None and current_thread() is main_thread():
                    self._parts.open_api()

    def stop_with_failure(self, reason: str) -> None:
        """
        End the daemon with exit code 1, under twistd too.

        :param reason: one line for the log.
        """
        _log.error("{reason}", reason=reason)
        if not self._failed:
            self._failed = True
            atexit.register(_exit_failed)
            _stop_once(self._reactor)

    def _reload_on_signal(self) -> None:
        """
        Reload the configuration, as on SIGHUP: apply what can change while running, and
        log other changes and any errors.
        """
        if self._replacing.locked:
            self._reactor.callLater(POLL_SECONDS, self._reload_on_signal)
            return
        if self._parts is not None:
            self._parts.reconnect_store()
        try:
            self._reload()
        except ConfigurationError as error:
            for problem in error.problems:
                _log.error("{problem}", problem=str(problem))
            _log.error("The running configuration is kept")

    def _file_version(self) -> tuple[int, ...] | None:
        """The configuration file's inode, size and ctime; None if there is no file."""
        try:
            stat = os.stat(self._path or DEFAULT_FILE)
        except OSError:
            return None
        return stat.st_ino, stat.st_size, stat.st_ctime_ns

    def _reload_if_changed(self) -> None:
        if self._parts is not None and self._file_version() != self._read_version:
            self._reload_on_signal()

    @asynccontextmanager
    async def _reload_on_trial(self) -> AsyncIterator[Sequence[str]]:
        """
        Reload the configuration, and roll etcd's settings back if the block raises.
        Yields the changed keys that were not applied, because they need a restart of
        e2d.

        See `e2d.convergence.restarts.TrialReload`.
        """
        async with self._trial:
            before = self._loaded.configuration
            try:
                yield self._reload_or_refuse()
            except Exception:
                kept = with_reloadable_changes(self._loaded.configuration, before)
                if kept != self._loaded.configuration and self._parts is not None:
                    self._loaded = evolve(self._loaded, configuration=kept)
                    self._composition.use_configuration(self._loaded)
                    self._parts.reconfigure(kept)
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

    def _reexec_obstacle(self) -> str | None:
        """The reason why e2d cannot re-execute itself seamlessly now, if any."""
        if self._parts is None:
            return "e2d is stopping"
        if self._path is not None and not os.path.isfile(self._path):
            return "its configuration is not in a file; restart e2d instead"
        try:
            changed = ", ".join(self._reload())
        except ConfigurationError as error:
            return f"its configuration has errors: {error.problems[0]}"
        if changed:
            return f"its configuration has changed ({changed}); restart e2d instead"
        return "e2d is reloading; try again" if self._replacing.locked else None

    def _execute(self, execute: Callable[[], None]) -> None:
        """
        End any running hook commands, and replace this process with the installed e2d.

        The new process would not know of those commands.
        """
        assert self._parts is not None
        self._parts.use_hooks(())
        try:
            execute()
        finally:
            self._parts.use_hooks(self._loaded.configuration.hooks)

    def _reload(self) -> Sequence[str]:
        """
        Read the configuration again, and apply what can change while running.

        :return: the changed keys that need a restart of e2d itself.
        :raises ConfigurationError: it has errors, and nothing was applied.
        """
        self._read_version = self._file_version()
        if self._path == STANDARD_INPUT:
            _log.warn("Not reloaded: the configuration came from standard input")
            return ()
        path = self._path or DEFAULT_FILE
        if os.path.exists(path) and not os.path.isfile(path):
            # Opening a pipe would block the reactor until there is a writer.
            _log.warn("Not reloaded: {path} is not a regular file", path=path)
            return ()
        # If e2d started with the default file, it is an error if that is gone now.
        was_there = self._loaded.source == path
        address = self._loaded.configuration.address
        host = this_host() if address is None else host_with(address)
        fresh = read_file(path if was_there else self._path, self._flags, host)
        if not isinstance(address, MissingAddress):
            return self._apply(fresh)
        # Nothing runs yet, so every key can change.
        if (fresh.configuration, fresh.address_settings) != (
            self._loaded.configuration,
            self._loaded.address_settings,
        ):
            self._replace_parts(lambda: fresh)
        return ()

    def _apply(self, fresh: Loaded) -> Sequence[str]:
        from e2d.config.writing import changed_keys

        running = self._loaded.configuration
        wanted = fresh.configuration
        ring_keys = None if self._parts is None else self._parts.gossip_keys()
        with_keys = with_ring_keys(running, wanted, ring_keys)
        with_peers = with_seeds(
            evolve(with_keys, hooks=wanted.hooks, acknowledged=wanted.acknowledged),
            wanted,
        )
        applied = with_reloadable_changes(with_peers, wanted)
        in_force = changed_keys(running, with_keys)
        at_once = changed_keys(with_keys, with_peers)
        at_next_start = changed_keys(with_peers, applied)
        after_restart = changed_keys(applied, wanted)
        if (in_force or at_once or at_next_start) and self._parts is not None:
            self._loaded = evolve(fresh, configuration=applied)
        # Even without a change: its warnings are also about other files.
        self._composition.use_configuration(self._loaded)
        if self._parts is not None:
            self._parts.look_for_peers(applied)
            self._parts.use_hooks(applied.hooks)
        if at_once:
            _log.info("Reloaded {keys}: in effect now", keys=", ".join(at_once))
        if in_force:
            _log.info(
                "Reloaded {keys}: these values are already in effect",
                keys=", ".join(in_force),
            )
        if at_next_start and self._parts is not None:
            self._parts.reconfigure(applied)
            later = Advice("at the next start of etcd (", Command("e2d restart"), ")")
            _log.info(
                "Reloaded {keys}: in effect {when}",
                keys=", ".join(at_next_start),
                when="now" if applied.is_agent else later,
            )
        self._composition.not_applied = after_restart
        if after_restart:
            _log.warn(
                "Cannot change {keys} while e2d is running. Restart e2d to apply",
                keys=", ".join(after_restart),
            )
        if not (in_force or at_once or at_next_start or after_restart):
            _log.info("Reloaded: nothing has changed")
        return after_restart


def twistd_service(options: usage.Options, reactor: IDaemonReactor | None) -> Daemon:
    """Make the daemon for `e2d.tap.makeService`."""
    if reactor is None and getattr(options, "parent", None) is None:
        reactor = _installed_reactor()  # a .tac file may have other services
    daemon = Daemon(reactor, options["config"])
    # twistd adds its own observer later.
    globalLogPublisher.addObserver(cast("ILogObserver", daemon.complete_advice))
    return daemon


def _installed_reactor() -> IDaemonReactor:
    from twisted.internet import reactor

    return cast("IDaemonReactor", reactor)


def _handle_signals(reactor: IDaemonReactor, reload: Callable[[], None]) -> None:
    """
    Stop cleanly on SIGTERM and SIGINT, and reload on SIGHUP.

    These replace Twisted's handlers. With those, twistd raises the signal again at the
    end, and a service manager takes a clean stop for a death by signal.
    """
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: reactor.callFromThread(_stop_once, reactor))
    signal.signal(signal.SIGHUP, lambda *_: reactor.callFromThread(reload))


def _exit_failed() -> None:
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(EXIT_FAILED)


def _stop_once(reactor: IDaemonReactor) -> None:
    try:
        reactor.stop()
    except ReactorNotRunning:
        return  # it is stopping already


def run_foreground(
    config: str | None, log_format: str, verbose: bool, flags: Mapping[str, str]
) -> int:
    """
    Run the daemon until a signal ends it: ``e2d run``.

    :param config: a file, ``-``, or None for the default places.
    :param log_format: ``text`` or ``json``, on standard error.
    :param verbose: whether to log debug messages too.
    :param flags: flags of Go e2d, by name.
    :return: the exit code.
    """
    reactor = _installed_reactor()
    daemon = Daemon(reactor, config, flags, own_program())
    line = json_line if log_format == "json" else text_line
    observers = [
        cast("ILogObserver", daemon.complete_advice),
        line_observer(sys.stderr, line, verbose=verbose),
    ]
    globalLogBeginner.beginLoggingTo(observers, redirectStandardIO=False)
    daemon.startService()
    reactor.addSystemEventTrigger("before", "shutdown", daemon.stopService)
    reactor.run()
    return 0
