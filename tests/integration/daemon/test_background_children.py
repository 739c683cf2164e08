"""A program has ended when it has exited, though a child of it keeps its pipes open."""

from __future__ import annotations

import contextlib
import json
import os
import signal
from pathlib import Path

from botocore.config import Config
from botocore.loaders import Loader

from twisted.internet import reactor  # noqa: TID251 - real processes
from twisted.internet.defer import Deferred
from twisted.internet.process import ProcessReader

from e2d.cli.version import etcd_version
from e2d.discovery.aws.credentials import _search
from e2d.etcd.process.binary import BinaryFinder
from e2d.etcd.scratch.programs import ProgramRunner
from e2d.snapshots.stores.s3.session import open_session
from e2d.support.programs import Outcome, run_program
from tests.config.loading import loaded
from tests.harness.cases import TestCase
from tests.harness.waiting import eventually
from tests.harness.watching import is_running

VERSION = "echo etcd Version: 3.6.1"
KEYS = json.dumps({"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "secret"})


def has_pipes() -> bool:
    """Whether the reactor still reads from a program."""
    return any(isinstance(each, ProcessReader) for each in reactor.getReaders())


class BackgroundChildTests(TestCase):
    """Each kind of program that e2d runs."""

    def program(self, last: str, child: str = "") -> str:
        """A script that leaves a child behind, which runs until the test ends."""
        self.path = Path(self.mktemp()).absolute()
        self.path.write_text(
            "#!/bin/sh\n"
            f"setsid sh -c 'echo $$ > $0.pid; {child} exec sleep 100' $0 &\n"
            f"until [ -s $0.pid ]; do sleep 0.01; done\n{last}\n"
        )
        self.path.chmod(0o700)
        self.addCleanup(lambda: Deferred.fromCoroutine(self.check_child()))
        return str(self.path)

    async def check_child(self) -> None:
        """The child was neither waited for nor killed."""
        child = int(self.path.with_suffix(".pid").read_text())
        ran = is_running(child)
        with contextlib.suppress(ProcessLookupError):
            os.kill(child, signal.SIGKILL)
        await eventually(lambda: not has_pipes())
        self.assertTrue(ran)

    async def test_hook(self) -> None:
        """Its child may still print."""
        child = "until [ -e $0.go ]; do sleep 0.01; done; echo late; touch $0.done;"
        command = [self.program("exit 0", child)]
        ran = await run_program(reactor, command, os.environ, keep_output=False)
        self.assertEqual(ran, Outcome(""))
        self.path.with_suffix(".go").touch()
        await eventually(self.path.with_suffix(".done").exists)

    async def test_failing_hook(self) -> None:
        """Its exit code and its errors are told."""
        command = [self.program("echo no >&2; exit 3")]
        ran = await run_program(reactor, command, os.environ, keep_output=False)
        self.assertEqual(ran, Outcome("exit code 3", b"", "no"))

    async def test_discovery(self) -> None:
        """Its output is complete, with that of a slow child, and no pipe is left."""
        child = "sleep 1.5; echo; exec >/dev/null;"
        command = [self.program("head -c 299999 /dev/zero", child)]
        ran = await run_program(reactor, command, os.environ)
        self.assertEqual((ran.failure, len(ran.output)), ("", 300000))
        self.assertFalse(has_pipes())

    async def test_etcd_wrapper(self) -> None:
        """The daemon gets the version."""
        binary = await BinaryFinder(reactor, os.environ).find(self.program(VERSION))
        self.assertEqual(str(binary.version), "3.6.1")

    def test_version_command(self) -> None:
        """So does ``e2d version``."""
        self.assertEqual(etcd_version(self.program(VERSION)), "3.6.1")

    async def test_etcd_tool(self) -> None:
        """The child has left the group of processes that is killed with the tool."""
        tools = ProgramRunner(
            reactor=reactor, environment=os.environ, low_priority=False
        )
        self.assertEqual(await tools.output([self.program("echo a")], "run", 60), "a\n")

    def use_credential_process(self) -> None:
        """Make it the only source of credentials."""
        program = self.program(f"echo '{KEYS}'")
        config = self.path.with_suffix(".config")
        config.write_text(f"[default]\ncredential_process = {program}")
        variables = {
            "AWS_CONFIG_FILE": str(config),
            "AWS_EC2_METADATA_DISABLED": "true",
            "HOME": str(config.parent),
        }
        self.patch(os, "environ", variables)

    def test_credentials_for_discovery(self) -> None:
        """They are found."""
        self.use_credential_process()
        self.assertEqual(_search("us-east-1").access_key, "id")

    def test_credentials_for_store(self) -> None:
        """Likewise."""
        self.use_credential_process()
        options = loaded("evictAfter: 5m").snapshot
        session, _ = open_session("s3://b", "us-east-1", options, Config(), Loader())
        self.assertEqual(session.get_credentials().access_key, "id")
