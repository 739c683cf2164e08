"""Builds the object that runs etcd's programs, for restores and restore drills."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from functools import partial

from e2d.config.configuration import Configuration
from e2d.etcd.client.access import declared_logins, etcd_login, own_etcd_tls
from e2d.etcd.client.connection import Timeouts
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.process.binary import BinaryFinder
from e2d.etcd.process.choice import BinaryChooser
from e2d.etcd.process.command_line import EtcdSettings, inherited_environment
from e2d.interfaces import IEtcdTools
from e2d.support.files import RunInPool
from e2d.support.machine.threads import SnapshotThreads


def make_tools(
    configuration: Configuration,
    pool: SnapshotThreads,
    *,
    low_priority: bool = False,
    as_root: bool = False,
    run_in_pool: RunInPool | None = None,
) -> IEtcdTools:
    """
    Create the object that runs etcd's programs on scratch directories, for restores and
    drills.

    :param low_priority: whether the programs get a low CPU and I/O priority.
    :param as_root: whether to connect with a new certificate instead of the node's own
        certificate and login; see ``EtcdTools``. A backup agent always does.
    :param run_in_pool: runs file operations in a thread; ``pool.run`` by default.
    """
    from e2d.etcd.scratch.programs import ProgramRunner
    from e2d.etcd.scratch.server import ScratchServer
    from e2d.etcd.scratch.tools import EtcdTools

    data_dir = os.path.abspath(configuration.data_dir)
    settings = EtcdSettings.from_configuration(configuration, data_dir)
    runner = ProgramRunner(
        reactor=pool.reactor,
        environment=inherited_environment(os.environ) | dict(settings.options.env),
        low_priority=low_priority,
    )
    connect = partial(
        EtcdClient,
        pool.reactor,
        pool.threads,
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
        # A drill has etcd count all keys, with the CPU time that others leave.
        timeouts=Timeouts(request=60.0) if low_priority else None,
    )
    run_in_pool = run_in_pool or pool.run
    finder = BinaryFinder(pool.reactor, os.environ)
    return EtcdTools(
        run_in_pool=run_in_pool,
        chooser=BinaryChooser(finder, run_in_pool, settings),
        runner=runner,
        server=ScratchServer(
            clock=pool.reactor, runner=runner, settings=settings, connect=connect
        ),
        settings=settings,
        wall_clock=partial(datetime.now, UTC),
        is_agent=configuration.is_agent,
        as_root=as_root or configuration.is_agent,
        logins=declared_logins(configuration),
    )
