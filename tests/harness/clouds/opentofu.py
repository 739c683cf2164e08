"""OpenTofu with local providers, and an account in moto to apply modules to."""

from __future__ import annotations

import json
import logging
import os
import shutil
import subprocess
import traceback
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from datetime import datetime
from io import BytesIO
from pathlib import Path
from threading import Lock, Thread
from typing import Any
from unittest import SkipTest
from urllib.parse import parse_qsl
from wsgiref.types import StartResponse, WSGIEnvironment

import boto3
from moto import settings
from moto.core import DEFAULT_ACCOUNT_ID
from moto.core.base_backend import BackendDict
from moto.ec2.models import ec2_backends
from moto.ec2.models.amis import Ami
from moto.ec2.utils import random_ami_id
from moto.s3.models import FakeKey
from werkzeug import Request, Response
from werkzeug.serving import make_server

from tests.options import scaled

ROOT = Path(__file__).resolve().parents[3]
TOFU = ROOT / "build/opentofu/bin/tofu"
REGION = "eu-west-1"
DEBIAN = "136693071363"
ON_DEMAND_VCPUS, SPOT_VCPUS = "L-1216C47A", "L-34B43A08"
DEFAULT_VCPUS = 5


class TofuFailed(AssertionError):
    """A command failed. The message has its errors, on one line."""


class Tofu:
    """
    A copy of ``deploy/``, in which one module is initialized as the root.

    :param module: its path below ``deploy/``.
    :param url: of the test's mock, in plain HTTP. It is AWS's endpoint, and the proxy
        for every other host, so no request goes elsewhere.
    :ivar variables: the module's input, for all later commands.
    :ivar plugins: a mirror of providers. Add others before `init`.
    """

    def __init__(self, directory: Path, module: str, url: str) -> None:
        if not TOFU.exists():
            raise SkipTest("needs OpenTofu: run scripts/fetch opentofu")
        private = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars*")
        shutil.copytree(ROOT / "deploy", directory / "deploy", ignore=private)
        self._module = module
        self.directory = directory / "deploy" / module
        self.variables: dict[str, object] = {}
        self.plugins = directory / "plugins"
        self.environment = {
            "PATH": os.defpath,
            "HOME": str(directory),
            "CHECKPOINT_DISABLE": "1",
            "TF_INPUT": "0",
            "TF_CLI_ARGS": "-no-color",
            "GOGC": "400",
            "HTTP_PROXY": url,
            "HTTPS_PROXY": url,
            "AWS_ENDPOINT_URL": url,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "administrator",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        # Each command hashes the providers, and AWS's has 1.3 GB. So it gets scripts.
        fetched = TOFU.parents[1] / "plugins/registry.terraform.io"
        for program in fetched.glob("*/*/*/*/terraform-provider-*"):
            script = (
                self.plugins / "registry.opentofu.org" / program.relative_to(fetched)
            )
            script.parent.mkdir(parents=True)
            script.write_text(f'#!/bin/sh\nexec "{program}" "$@"\n')
            script.chmod(0o755)

    def init(self) -> None:
        """Install the providers. The first command does that by itself."""
        self._run("init", f"-plugin-dir={self.plugins}")

    def run(self, *arguments: str) -> str:
        """
        Run a command, and return its output.

        :raises TofuFailed: unless it exits with 0.
        """
        if not (self.directory / ".terraform").exists():
            self.init()
        given = json.dumps(self.variables, default=str)
        (self.directory / "terraform.tfvars.json").write_text(given)
        return self._run(*arguments)

    def apply(self, **changed: object) -> dict[str, Any]:
        """Change these variables, apply, and return the outputs."""
        self.variables.update(changed)
        self.run("apply", "-auto-approve")
        state = json.loads((self.directory / "terraform.tfstate").read_text())
        return {name: output["value"] for name, output in state["outputs"].items()}

    @contextmanager
    def as_of(self, commit: str, *names: str) -> Iterator[None]:
        """Put an earlier commit's versions of some of the module's files in place."""
        present = {name: (self.directory / name).read_text() for name in names}
        for name in names:
            path = os.path.normpath(f"deploy/{self._module}/{name}")
            command = ["git", "-C", ROOT, "show", f"{commit}:{path}"]
            old = subprocess.run(command, capture_output=True, text=True, check=False)
            if old.returncode:
                raise SkipTest(f"needs a clone with the commit {commit}")
            (self.directory / name).write_text(old.stdout)
        yield
        for name, text in present.items():
            (self.directory / name).write_text(text)

    def _run(self, *arguments: str) -> str:
        ended = subprocess.run(
            [TOFU, *arguments],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=scaled(600),
            check=False,
        )
        if ended.returncode:
            raise TofuFailed(" ".join((ended.stderr or ended.stdout).split()))
        return ended.stdout


def publish_image(architecture: str = "amd64", day: str = "2026-01-01") -> str:
    """Add an image of Debian 13 to this process's moto, and return its ID."""
    backend = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
    image = Ami(
        backend,
        random_ami_id(),
        name=f"debian-13-{architecture}-{day.replace('-', '')}-1",
        owner_id=DEBIAN,
        public=True,
        architecture={"amd64": "x86_64"}.get(architecture, architecture),
        creation_date=datetime.fromisoformat(day),
        root_device_type="ebs",
        root_device_name="/dev/xvda",
    )
    backend.amis[image.id] = image
    return image.id


def make_subnets(zones: Iterable[str] = "abc") -> list[str]:
    """Add the VPC 10.0.0.0/16 to this process's moto, with a subnet in each zone."""
    backend = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
    vpc = backend.create_vpc("10.0.0.0/16")
    return [
        backend.create_subnet(
            vpc.id, f"10.0.{number}.0/24", availability_zone=REGION + zone
        ).id
        for number, zone in enumerate(zones)
    ]


class Moto:
    """
    An empty account, served on loopback by this process. It checks no rights.

    :ivar forms: the parameters of each request that had an ``Action``.
    :ivar quotas: those of EC2 that were raised, by their code. None denies access.
    """

    def __init__(self) -> None:
        # Only these tests need Flask.
        from moto.moto_server import werkzeug_app  # noqa: PLC0415

        os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"
        settings.INITIAL_NO_AUTH_ACTION_COUNT = float("inf")
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        # To list versions, moto copies each object to a file that it never closes.
        # With the package in the bucket, that fills the disk within minutes.
        FakeKey.__deepcopy__ = lambda key, _memo: key
        BackendDict.reset()
        self.forms: list[dict[str, str]] = []
        self.quotas: dict[str, int] | None = {ON_DEMAND_VCPUS: 8, SPOT_VCPUS: 8}
        self._lock = Lock()
        self._moto = werkzeug_app.DomainDispatcherApplication(
            werkzeug_app.create_backend_app
        )
        self._session = boto3.Session("administrator", "secret", region_name=REGION)
        server = make_server("127.0.0.1", 0, self._answer, threaded=True)
        self.url = f"http://127.0.0.1:{server.port}"
        Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self._open = ExitStack()
        self._open.callback(server.shutdown)

    def close(self) -> None:
        """End the server and its clients."""
        self._open.close()

    def client(self, service: str) -> Any:  # noqa: ANN401 - boto3 has no types
        """A client of boto3."""
        client = self._session.client(service, endpoint_url=self.url)
        self._open.callback(client.close)
        return client

    def asked(self, action: str) -> list[dict[str, str]]:
        """The parameters of each request for this action."""
        return [form for form in self.forms if form["Action"] == action]

    def _answer(
        self, environ: WSGIEnvironment, start: StartResponse
    ) -> Iterable[bytes]:
        request = Request(environ, populate_request=False)
        body = request.get_data()
        environ["wsgi.input"] = BytesIO(body)
        if request.headers.get("X-Amz-Target", "").startswith("ServiceQuotas"):
            return self._quota(json.loads(body)["QuotaCode"])(environ, start)
        with self._lock:
            if body.startswith(b"Action="):
                form = dict(parse_qsl(body.decode()))
                self.forms.append(form)
                if (result := self._missing_result(form)) is not None:
                    name = form["Action"]
                    inner = f"<{name}Result>{result}</{name}Result>"
                    text = f"<{name}Response>{inner}</{name}Response>"
                    return Response(text)(environ, start)
            try:
                return self._moto(environ, start)
            except Exception:  # noqa: BLE001 - the provider would retry a 500 for an hour
                traceback.print_exc(limit=-2)
                return Response(status=400)(environ, start)

    def _quota(self, code: str) -> Response:
        """The answer of Service Quotas. moto has no quotas of EC2."""
        if self.quotas is None:
            return Response(json.dumps({"__type": "AccessDeniedException"}), 400)
        quota = {
            "QuotaArn": f"arn:aws:servicequotas:{REGION}::ec2/{code}",
            "QuotaCode": code,
            "ServiceCode": "ec2",
            "Value": self.quotas.get(code, DEFAULT_VCPUS),
        }
        return Response(json.dumps({"Quota": quota}))

    def _missing_result(self, form: Mapping[str, str]) -> str | None:
        """The result of an action that moto lacks."""
        match form["Action"]:
            case "StartInstanceRefresh":
                return "<InstanceRefreshId>refresh</InstanceRefreshId>"
            case "PutNotificationConfiguration" | "DeleteNotificationConfiguration":
                return ""
            case "DescribeNotificationConfigurations":
                members = "".join(
                    f"<member><TopicARN>{put['TopicARN']}</TopicARN>"
                    f"<AutoScalingGroupName>{put['AutoScalingGroupName']}"
                    "</AutoScalingGroupName><NotificationType>"
                    f"{put['NotificationTypes.member.1']}</NotificationType></member>"
                    for put in self.asked("PutNotificationConfiguration")
                )
                tag = "NotificationConfigurations"
                return f"<{tag}>{members}</{tag}>"
        return None
