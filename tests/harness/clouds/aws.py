"""AWS for tests: moto behind HTTPS, which checks signatures and rights, and IMDSv2."""

from __future__ import annotations

import json
import os
import ssl
from collections.abc import Callable
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from threading import RLock, Thread
from typing import Any
from urllib.parse import parse_qsl, urlencode

import boto3
from attrs import evolve, frozen
from moto import settings
from moto.autoscaling.models import autoscaling_backends
from moto.autoscaling.responses import AutoScalingResponse
from moto.core import DEFAULT_ACCOUNT_ID
from moto.core.request import Request
from moto.ec2.models import ec2_backends
from moto.ec2.responses import EC2Response
from moto.iam.models import iam_backends
from moto.sts.models import sts_backends
from moto.sts.responses import TokenResponse

from simulation.certificates import TestAuthority
from tests.docs.pages import blocks
from tests.harness.machines.network import HERE, Machine

REGION = "eu-west-1"
POLICY = blocks("discovery", "json")[0]
IMAGE = "ami-12c6146b"
TAGS = {"cluster": "orders", "role": "etcd & more"}

_BOTO = boto3.session.Session("administrator", "secret", region_name=REGION)
_SERVICES = {
    "2016-11-15": EC2Response,
    "2011-01-01": AutoScalingResponse,
    "2011-06-15": TokenResponse,
}

Answer = tuple[int, str]


def now() -> datetime:
    """The real date, which TLS and botocore look at."""
    return datetime.now(UTC)  # noqa: TID251


def error(status: int, code: str, message: str = "") -> Answer:
    """An error as EC2 writes it."""
    inner = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
    return status, f"<Response><Errors>{inner}</Errors></Response>"


@frozen
class Asked:
    """A request; the names of its headers are in title case."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes

    @property
    def form(self) -> dict[str, str]:
        """Its parameters."""
        return dict(parse_qsl(self.body.decode()))


class _Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name.title(): value for name, value in self.headers.items()}
        status, text = self.server.answer(Asked(self.command, self.path, headers, body))
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_PUT = do_POST = do_GET

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()


class Cloud:
    """
    An empty account, and a role with the policy of the manual.

    :ivar asked: the requests to the API, but for those of `client`.
    :ivar interfere: may answer one of them in place of moto.
    :ivar page: the most reservations in a page.
    :ivar outage: the zone that is down, as EC2's reference of ``DescribeInstances``
        describes it.
    :ivar lifetime: of the credentials that are issued next.
    """

    def __init__(self, directory: Path, machine: Machine = HERE) -> None:
        self.asked: list[Asked] = []
        self.interfere: Callable[[Asked], Answer | None] = lambda _asked: None
        self.page, self.lifetime = 1000, timedelta(hours=6)
        self.outage: str | None = None
        self.issued: list[dict[str, str]] = []
        self._lock, self._open = RLock(), ExitStack()
        os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"
        for each in (ec2_backends, autoscaling_backends, iam_backends, sts_backends):
            each.pop(DEFAULT_ACCOUNT_ID, None)
        self.backend = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
        self.groups = autoscaling_backends[DEFAULT_ACCOUNT_ID][REGION]
        self._iam = iam_backends[DEFAULT_ACCOUNT_ID]["aws"]
        self.role = self._iam.create_role("e2d", "{}", "/", None, "", [], None).arn
        self.allow(POLICY)
        authority = TestAuthority.make(directory, now())
        leaf, self.ca = authority.issue("aws", names=[machine.host]), authority.ca
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        self.url = self.serve(self._answer, machine, tls)
        self._console = self.serve(lambda asked: self._moto(asked, float("inf")))

    def close(self) -> None:
        """End all its servers."""
        self._open.close()

    def serve(
        self,
        answer: Callable[[Asked], Answer],
        machine: Machine = HERE,
        tls: ssl.SSLContext | None = None,
    ) -> str:
        """Start a server, and return its URL."""
        with machine.entered():
            server = _Server((machine.host, 0), _Exchange)
        server.answer = answer
        if tls is not None:
            server.socket = tls.wrap_socket(
                server.socket, server_side=True, do_handshake_on_connect=False
            )
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self._open.enter_context(server)
        self._open.callback(server.shutdown)
        return (
            f"{'https' if tls else 'http'}://{machine.host}:{server.server_address[1]}"
        )

    def client(self, service: str) -> Any:  # noqa: ANN401 - boto3 has no types
        """A client of boto3 that may do everything."""
        client = _BOTO.client(service, endpoint_url=self._console)
        self._open.callback(client.close)
        return client

    def allow(self, policy: str) -> None:
        """Replace the policy of the role."""
        self._iam.put_role_policy("e2d", "discovery", policy)

    def issue(self) -> dict[str, str]:
        """New credentials of the role, as the metadata service has them."""
        role = sts_backends[DEFAULT_ACCOUNT_ID]["aws"].assume_role(
            REGION, "e2d", self.role, None, 3600, None
        )
        keys = {
            "Code": "Success",
            "AccessKeyId": role.access_key_id,
            "SecretAccessKey": role.secret_access_key,
            "Token": role.session_token,
            "Expiration": f"{now() + self.lifetime:%Y-%m-%dT%H:%M:%SZ}",
        }
        self.issued.append(keys)
        return keys

    def group(self, size: int) -> list[str]:
        """Make the group ``orders``, whose instances have two tags."""
        scaling = self.client("autoscaling")
        scaling.create_launch_configuration(
            LaunchConfigurationName="e2d", ImageId=IMAGE, InstanceType="m5.large"
        )
        scaling.create_auto_scaling_group(
            AutoScalingGroupName="orders",
            LaunchConfigurationName="e2d",
            MinSize=0,
            MaxSize=1000,
            DesiredCapacity=size,
            AvailabilityZones=[f"{REGION}a"],
            Tags=[
                {"Key": key, "Value": value, "PropagateAtLaunch": True}
                for key, value in TAGS.items()
            ],
        )
        return list(self.members())

    def members(self) -> dict[str, Any]:
        """What moto has of each instance in the group, by id."""
        states = self.groups.autoscaling_groups["orders"].instance_states
        return {each.instance.id: each for each in states}

    def grow(self, size: int) -> None:
        """Add instances to the group, ten in each reservation."""
        for count in range(10, size + 1, 10):
            self.groups.set_desired_capacity("orders", count)

    def move(self, instance_id: str, host: str | None) -> None:
        """Give an instance its address."""
        self.backend.get_instance(instance_id).nics[0].private_ip_address = host

    def place(self, instance_id: str, zone: str) -> None:
        """Put an instance into a zone."""
        self.backend.get_instance(instance_id).placement.zone = zone
        self.members()[instance_id].availability_zone = zone

    def replace(self, instance_id: str, host: str) -> str:
        """Terminate an instance; the group starts another, whose id is returned."""
        with self._lock:
            before = self.members().keys()
            self.groups.terminate_instance(instance_id, False)
            [added] = self.members().keys() - before
            self.move(added, host)
        return added

    def forget(self, instance_id: str) -> None:
        """Forget an instance, as EC2 does about an hour after its end."""
        with self._lock:
            for key, reservation in list(self.backend.reservations.items()):
                kept = [one for one in reservation.instances if one.id != instance_id]
                reservation.instances = kept
                if not kept:
                    del self.backend.reservations[key]

    def variables(self, instance_id: str, machine: Machine = HERE) -> dict[str, str]:
        """The environment of an instance, which gets its own metadata service."""
        metadata = _Metadata(self, instance_id)
        return {
            "AWS_ENDPOINT_URL": self.url,
            "AWS_CA_BUNDLE": str(self.ca),
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.serve(metadata.answer, machine),
            "AWS_EC2_METADATA_DISABLED": "false",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "BOTO_CONFIG": os.devnull,
        }

    def _answer(self, asked: Asked) -> Answer:
        self.asked.append(asked)
        return self.interfere(asked) or self.ask(asked)

    def ask(self, asked: Asked) -> Answer:
        """What moto answers, with the limits of EC2 that it lacks."""
        form = asked.form
        if sum(".Value." in name for name in form) > 200:
            return error(400, "FilterLimitExceeded")
        ids = [value for name, value in form.items() if name.startswith("InstanceId.")]
        if ids and "MaxResults" in form:
            return error(400, "InvalidParameterCombination")
        if self.outage and form["Action"] == "DescribeInstances":
            zones = {self.backend.get_instance(each).placement.zone for each in ids}
            if not ids or self.outage in zones:
                return error(503, "Unavailable")
        if int(form.get("MaxResults", 0)) > self.page:
            # A changed request has no valid signature.
            body = urlencode({**form, "MaxResults": self.page}).encode()
            return self._moto(evolve(asked, body=body), float("inf"))
        return self._moto(asked, float("inf") if "RoleArn" in form else 0)

    def _moto(self, asked: Asked, unchecked: float) -> Answer:
        url = f"https://{asked.headers['Host']}{asked.path}"
        headers = {**asked.headers, "Content-Length": str(len(asked.body))}
        request = Request.from_primitives(asked.method, url, headers, asked.body)
        with self._lock:
            settings.INITIAL_NO_AUTH_ACTION_COUNT = unchecked
            service = _SERVICES[asked.form["Version"]]
            status, _, body = service.dispatch(request, url, request.headers)
        return status, body.decode() if isinstance(body, bytes) else body


class _Server(ThreadingTCPServer):
    daemon_threads = True


class _Metadata:
    """IMDSv2 with tokens required, after "Use the Instance Metadata Service" of AWS."""

    def __init__(self, cloud: Cloud, instance_id: str) -> None:
        self._tokens: dict[str, datetime] = {}
        identity = {"instanceId": instance_id, "region": REGION}
        roles = "/latest/meta-data/iam/security-credentials/"
        self._paths = {
            "/latest/dynamic/instance-identity/document": lambda: json.dumps(identity),
            roles: lambda: "e2d",
            f"{roles}e2d": lambda: json.dumps(cloud.issue()),
        }

    def answer(self, asked: Asked) -> Answer:
        if (asked.method, asked.path) == ("PUT", "/latest/api/token"):
            seconds = int(asked.headers.get("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", 0))
            if not 1 <= seconds <= 21600 or "X-Forwarded-For" in asked.headers:
                return 400, ""
            token = os.urandom(20).hex()
            self._tokens[token] = now() + timedelta(seconds=seconds)
            return 200, token
        until = self._tokens.get(asked.headers.get("X-Aws-Ec2-Metadata-Token", ""))
        if until is None or until < now():
            return 401, ""
        if asked.method != "GET" or asked.path not in self._paths:
            return 404, ""
        return 200, self._paths[asked.path]()
