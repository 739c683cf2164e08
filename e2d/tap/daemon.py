"""The root of the service tree, and the process's signals and exit codes."""

from __future__ import annotations

import atexit
import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from typing import cast

from attrs import evolve

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.error import ReactorNotRunning
from twisted.internet.task import deferLater
from twisted.logger import (
    ILogObserver,
    LogEvent,
    Logger,
    globalLogBeginner,
)

from e2d import __version__
from e2d.advice import Advice, Command, commands_of
from e2d.config.host_addresses import MissingAddress
from e2d.config.loading import STANDARD_INPUT, Loaded
from e2d.config.original_flags import NO_FLAGS
from e2d.config.problems import ConfigurationError
from e2d.host.facts import host_with
from e2d.interfaces import (
    DataDirectoryError,
    IDaemonReactor,
)
from e2d.support.machine.clock import RunningTimeClock, boottime
from e2d.support.machine.heap import share_one_arena
from e2d.support.machine.threads import SnapshotThreads
from e2d.support.services import ResourceService, start_logged
from e2d.support.tree import Children, Feature
from e2d.tap.address import AddressWatch, waiting_tree
from e2d.tap.imports import check_installation
from e2d.tap.loading import (
    EXIT_CONFIGURATION,
    EXIT_FAILED,
    CannotStart,
    exit_with,
    load,
)
from e2d.tap.log_format import json_line, line_observer, text_line
from e2d.tap.log_stream import LogCheck, LogStream, queued
from e2d.tap.own_name import name_taken
from e2d.tap.process import CannotBuild, Process
from e2d.tap.reexec import Reexec, own_program, own_trial
from e2d.tap.reloading import Reloader
from e2d.tap.settings import Settings

_log = Logger(namespace="e2d.tap.Daemon")


class Daemon(Feature):
    """
    The ``MultiService`` named ``e2d``, which twistd or `run_foreground` starts.

    It has its children from the beginning. If the node's address comes late or changes,
    `_rebuild` replaces them.

    :param reactor: None: the global one.
    :param path: the configuration, as for `load`. It is read now, and again on SIGHUP.
    :param flags: ``--listen``, ``--insecure`` and the flags of Go e2d, by name.
    :param execute: replaces this process with the installed e2d; see `Reexec`.
    :param log: the queue that the log is written to, if any.
    :param starting: is entered for the start, and sees how it ends.
    :raises SystemExit: the configuration has errors, which are on standard error.
    """

    def __init__(
        self,
        reactor: IDaemonReactor | None,
        path: str | None,
        flags: Mapping[str, str] = NO_FLAGS.flags,
        execute: Callable[[], None] | None = None,
        log: LogStream | None = None,
        starting: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        super().__init__()
        self.setName("e2d")
        self._reloader = Reloader(
            # twistd may change the working directory before it starts us.
            path=path if path in {None, STANDARD_INPUT} else os.path.abspath(path),
            flags=flags,
            process=self._current_process,
            rebuild=self._rebuild,
        )
        loaded = load(path, flags)
        self._reactor = reactor = reactor or _global_reactor()
        self._clock = RunningTimeClock(boottime)
        # Before anything is scheduled: Twisted's own default is the wall clock.
        reactor.seconds = self._clock.seconds  # type: ignore[method-assign]
        self._since = reactor.seconds()
        self._reexec = Reexec(
            reactor,
            execute and partial(self._execute, execute),
            self._reloader.reexec_obstacle,
            own_trial(reactor),
        )
        self._log_stream = log
        self._starting = starting
        self._failed = False
        self._replacing = DeferredLock()
        self._own_children: Children = {}
        self._built_in = _surroundings()
        with _exiting(SystemExit):
            self._build(loaded)

    def _build(self, loaded: Loaded) -> None:
        """Add the children for a configuration. If the daemon runs, they start."""
        node = loaded.configuration
        if not isinstance(node.address, MissingAddress) and (taken := name_taken(node)):
            loaded = loaded.on_host(host_with(taken))
        clock = self._clock
        address = AddressWatch(
            clock=self._reactor,
            pool=SnapshotThreads(self._reactor),
            process=self._current_process,
            rebuild=self._rebuild,
            since=self._since,
        )
        self._process = Process(
            reactor=self._reactor,
            settings=Settings(self._reactor, loaded),
            root=self,
            own_services={
                "clock": ResourceService(
                    partial(clock.start, self._reactor), clock.stop
                ),
                "log": LogCheck(stream=log) if (log := self._log_stream) else None,
                "greeting": ResourceService(self._log_start, lambda: None),
                "address": address,
            },
            skipped_seconds=lambda: clock.skipped_seconds,
            stop_with_failure=self.stop_with_failure,
            reload_on_trial=self._reloader.reload_on_trial,
            configuration_on_disk=self._reloader.configuration_on_disk,
            reload_if_changed=self._reloader.reload_if_changed,
            reexec=self._reexec,
            before_member_starts=address.check_volume,
        )
        self._own_children = _children_of(self._process)
        self.add(self._own_children)
        # Services that a .tac file has added stay last.
        self.services.sort(key=lambda child: child.name not in self._own_children)

    def _current_process(self) -> Process:
        return self._process

    def startService(self) -> None:
        """
        Lock the data directory, and start all services.

        :raises CannotStart: after a line on standard error: 1 if the data directory
            can't be used, 2 if the configuration can't be carried out.
        """
        share_one_arena()
        with self._starting(), _exiting(CannotStart):
            if self._built_in != _surroundings():  # after --uid or --rundir
                for child in filter(None, self._own_children.values()):
                    child.disownServiceParent()
                self._build(self._process.settings.loaded)
            super().startService()
        self._log_warnings()
        self._reactor.callWhenRunning(
            _handle_signals, self._reactor, self._reloader.reload
        )

    def _log_start(self) -> None:
        settings = self._process.settings
        _log.info(
            "e2d {version} (pid {pid}) with {config}",
            version=__version__,
            pid=os.getpid(),
            config=settings.loaded.source,
        )
        if settings.loaded.notice and not self._process.is_waiting:
            _log.info("{notice}", notice=settings.loaded.notice)

    def _log_warnings(self) -> None:
        """Log the configuration's warnings, once the certificates have been issued."""
        settings = self._process.settings
        if not self._process.is_waiting:
            for warning in filter(settings.shows, settings.warnings()):
                _log.warn("{warning}", warning=warning.text)

    def _rebuild(self, make_loaded: Callable[[], Loaded]) -> None:
        """Stop all services, etcd among them, and start new ones."""
        if self.running and not self._process.is_replaced:
            self._process.is_replaced = True
            start_logged(self._replace(make_loaded), _log, "This is a bug in e2d")  # type: ignore[unused-awaitable]

    async def _replace(self, make_loaded: Callable[[], Loaded]) -> None:
        async with self._replacing:
            await deferLater(self._reactor, 0)  # the caller may be one of the services
            await self.remove(self._own_children)
            try:
                if not self._replacing.waiting:  # or the daemon is about to stop
                    self._build(make_loaded())
                    self._log_warnings()
            except (ConfigurationError, CannotBuild, DataDirectoryError) as error:
                self.stop_with_failure(str(error))
            except Exception:
                self.stop_with_failure("e2d cannot start its services")
                raise

    def stopService(self) -> Deferred[None]:
        """Stop all services; fires when etcd is down and its directory is unlocked."""
        return self._replacing.run(self._stop)

    async def _stop(self) -> None:
        if not self.running:
            return
        has_etcd = not (
            self._process.is_waiting or self._process.configuration.is_agent
        )
        _log.info("Stopping; etcd is stopped too" if has_etcd else "Stopping")
        await super().stopService()
        _log.info("Stopped")

    def complete_advice(self, event: LogEvent) -> None:
        """
        Add to the e2d commands in a log event the options needed to reach this daemon.

        This observer changes the event, so it must precede those that write it.
        """
        for key, value in event.items():
            if not isinstance(value, Advice | Command | Exception):
                continue
            if any(command.argv[0] == "e2d" for command in commands_of(value)):
                event[key] = self._process.target().complete(Advice(value))

    def stop_with_failure(self, reason: str) -> None:
        """
        End the daemon with exit code 1, under twistd too.

        :param reason: one line for the log.
        """
        _log.error("{reason}", reason=reason)
        if not self._failed:
            self._failed = True
            atexit.register(self._exit_failed)
            _stop_once(self._reactor)

    def _exit_failed(self) -> None:
        sys.stdout.flush()
        sys.stderr.flush()
        self._drain_log()
        os._exit(EXIT_FAILED)

    def _drain_log(self) -> None:
        if self._log_stream is not None:
            self._log_stream.drain()

    def _execute(self, execute: Callable[[], None]) -> None:
        """
        End any running hook commands, and replace this process with the installed e2d.

        The new process would not know of those commands.
        """
        configuration = self._process.configuration
        hooks = self.namedServices.get("hooks", Feature())
        hooks.reload(evolve(configuration, hooks=()))
        self._drain_log()
        try:
            execute()
        finally:
            hooks.reload(configuration)


def _children_of(process: Process) -> Children:
    # Only one kind is imported, so that an agent loads nothing that manages a cluster.
    if process.is_waiting:
        return waiting_tree(process)
    if process.configuration.is_agent:
        from e2d.tap.agent import agent_tree

        return agent_tree(process)
    from e2d.tap.tree import node_tree

    return node_tree(process)


def _surroundings() -> tuple[int, str | None]:
    """
    The user and the working directory, which the services depend on.

    twistd may change both between making the daemon and starting it.
    """
    directory = None
    with suppress(OSError):  # it may have been deleted
        directory = os.getcwd()
    return os.geteuid(), directory


@contextmanager
def _exiting(kind: type[SystemExit]) -> Iterator[None]:
    """Turn a failure to build or start the services into a line and an exit code."""
    try:
        yield
    except CannotBuild as error:
        raise exit_with(str(error), EXIT_CONFIGURATION, kind) from None
    except DataDirectoryError as error:
        raise exit_with(str(error), EXIT_FAILED, kind) from None


def _global_reactor() -> IDaemonReactor:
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
    reactor = _global_reactor()
    if log := queued(sys.stderr):
        sys.stderr = log
    daemon = Daemon(reactor, config, flags, own_program(), log)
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


def load_only(config: str | None, flags: Mapping[str, str]) -> None:
    """Check the configuration and import the daemon's modules, but start nothing."""
    check_installation(load(config, flags).configuration)
