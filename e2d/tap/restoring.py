"""
Makes the parts that restore, from a configuration.

Most daemons never restore, so the parts are imported when they are needed.
"""

from __future__ import annotations

import os
import secrets
from functools import partial
from typing import TYPE_CHECKING

from e2d.config.configuration import Configuration
from e2d.etcd.client.access import etcd_login, own_etcd_tls
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.process.binary import BinaryFinder
from e2d.etcd.process.command_line import EtcdSettings, inherited_environment
from e2d.interfaces import IDaemonReactor, IEtcdTools

if TYPE_CHECKING:
    from e2d.tap.backups import SnapshotThreads

__all__ = ["make_tools"]


def make_tools(
    reactor: IDaemonReactor,
    configuration: Configuration,
    pool: SnapshotThreads,
    *,
    low_priority: bool = False,
) -> IEtcdTools:
    """
    Make the part that runs etcd's programs on scratch directories.

    :param low_priority: whether they come last for processor, disk and memory.
    """
    from e2d.etcd.scratch.programs import ProgramRunner
    from e2d.etcd.scratch.server import ScratchServer
    from e2d.etcd.scratch.tools import EtcdTools

    settings = EtcdSettings.from_configuration(
        configuration, os.path.abspath(configuration.data_dir)
    )
    runner = ProgramRunner(
        reactor=reactor,
        environment=inherited_environment(os.environ) | dict(settings.options.env),
        low_priority=low_priority,
    )
    connect = partial(
        EtcdClient,
        reactor,
        pool.threads,
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
    )
    return EtcdTools(
        run_in_pool=pool.run,
        finder=BinaryFinder(reactor, settings.binary, os.environ),
        runner=runner,
        server=ScratchServer(
            clock=reactor, runner=runner, settings=settings, connect=connect
        ),
        path=os.environ.get("PATH", os.defpath),
        make_token=lambda: secrets.token_hex(16),
    )
