"""
DigitalOcean's module, and a mock account to apply it to.

conda-forge has only the provider 1.20, so the test's copy of the module loses what that
lacks. If ``E2D_DIGITALOCEAN_PROVIDER`` names the program of a current provider, the
module is applied unchanged.
"""

from __future__ import annotations

import json
import logging
import os
import re
import ssl
from collections.abc import Callable
from functools import cached_property
from io import BytesIO
from itertools import count
from pathlib import Path
from threading import Lock
from typing import Any
from wsgiref.types import WSGIApplication

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from moto.core.base_backend import BackendDict
from werkzeug import Request, Response
from werkzeug.serving import make_server

from tests.harness.cases import SynchronousTestCase
from tests.harness.clouds.discovery_sources import TOKEN, serve
from tests.harness.clouds.opentofu import TOFU, Tofu

SPACES = "fra1.digitaloceanspaces.com"
SECRET = "the/secret+of/every/key"
VPC = "5a4981aa-9653-4bd1-bef5-d6bff52042e4"

_FINISHED = {"id": 1, "status": "completed", "completed_at": "2026-01-01T00:00:00Z"}

_FOR_OLD_PROVIDER = {
    "main.tf": r"  graceful_shutdown = true\n",
    "network.tf": r"  (network +=|type +=|http_idle_\w+ =|firewall \{) .*\n",
}


class Account:
    """
    The API, Spaces and the metadata service. The API stores whatever it is sent.

    A key to Spaces is named ``BUCKET.PERMISSION``, and gives only that.

    :ivar resources: by their kind, such as ``droplets``, and then by their ID.
    :ivar refused: the requests that Spaces has refused.
    :ivar shut_down: is called with the ID of a droplet before that is deleted.
    """

    def __init__(self, case: SynchronousTestCase) -> None:
        logging.getLogger("werkzeug").setLevel(logging.ERROR)
        vpc = {
            "id": VPC,
            "name": "orders",
            "region": "fra1",
            "ip_range": "10.77.0.0/24",
        }
        self.resources: dict[str, dict[str, Any]] = {"vpcs": {VPC: vpc}}
        self.balancer_ip = "10.77.0.200"
        self.refused: list[str] = []
        self.shut_down: Callable[[int], object] = lambda _: None
        self._case = case
        self._numbers = count(11)
        self._lock = Lock()
        self.url = f"http://127.0.0.1:{self.listen('127.0.0.1')}"

    def listen(
        self, host: str, port: int = 0, tls: ssl.SSLContext | None = None
    ) -> int:
        """Serve at one more address, and return the port."""
        application = Request.application(self._answer)
        server = make_server(host, port, application, threaded=True, ssl_context=tls)
        return serve(self._case, server)

    def module(self, package: Path, path: str = "digitalocean") -> Tofu:
        """The module or its example, with the module's required variables."""
        directory = Path(self._case.mktemp()).absolute()
        tofu = Tofu(directory, path, self.url)
        program = os.environ.get("E2D_DIGITALOCEAN_PROVIDER")
        if not program:
            program = str(TOFU.with_name("terraform-provider-digitalocean_v1.20.0_x4"))
            _adapt_to_old_provider(directory / "deploy/digitalocean")
        registry = tofu.plugins / "registry.opentofu.org"
        [platform] = registry.glob("hashicorp/tls/*/*")
        place = registry / "digitalocean/digitalocean/2.99.0" / platform.name
        place.mkdir(parents=True)
        script = place / "terraform-provider-digitalocean"
        script.write_text(f'#!/bin/sh\nexec "{program}" "$@"\n')
        script.chmod(0o755)
        tofu.environment |= {
            "DIGITALOCEAN_API_URL": self.url,
            "DIGITALOCEAN_TOKEN": "owner",
            "SPACES_ENDPOINT_URL": "http://spaces.test",
            "SPACES_ACCESS_KEY_ID": "owner",
            "SPACES_SECRET_ACCESS_KEY": SECRET,
        }
        tofu.variables = {
            "name": "orders",
            "region": "fra1",
            "vpc_id": VPC,
            "client_cidrs": ["10.77.0.0/24"],
            "package": package,
            "ssh_keys": ["1"],
            "discovery_token": TOKEN,
        }
        return tofu

    def droplets(self) -> list[dict[str, Any]]:
        """All, by name. The address of each is 10.77.0.ID."""
        droplets = self.resources["droplets"].copy().values()
        return sorted(droplets, key=lambda droplet: droplet["name"])

    def spaces(self) -> Any:  # noqa: ANN401 - boto3 has no types
        """The owner's client for Spaces."""
        client = boto3.Session("owner", SECRET, region_name="us-east-1").client(
            "s3", endpoint_url=self.url, config=Config(proxies={})
        )
        client.meta.events.register("before-send", _to_spaces)
        self._case.addCleanup(client.close)
        return client

    @cached_property
    def _s3(self) -> WSGIApplication:
        from moto.moto_server import werkzeug_app  # noqa: PLC0415 - slow, and often needless

        BackendDict.reset()
        return werkzeug_app.create_backend_app("s3")

    def _answer(self, request: Request) -> Response:
        request.environ["wsgi.input"] = BytesIO(request.get_data())
        if request.method == "DELETE" and request.path.startswith("/v2/droplets/"):
            self.shut_down(int(request.path.rpartition("/")[2]))
        with self._lock:
            if request.host.endswith((SPACES, "spaces.test")):
                return self._spaces(request)
            if request.path == "/metadata/v1/id":
                return Response(request.remote_addr.rpartition(".")[2])
            if request.path == "/metadata/v1/interfaces/private/0/ipv4/address":
                return Response(request.remote_addr)
            status, document = self._api(request)
            return Response(json.dumps(document), status, mimetype="application/json")

    def _spaces(self, request: Request) -> Response:
        if request.host.endswith(SPACES) and not _is_allowed(request):
            self.refused.append(f"{request.method} {request.url}")
            return Response("<Error><Code>AccessDenied</Code></Error>", 403)
        host = re.sub(f"{SPACES}|spaces.test", "s3.amazonaws.com", request.host)
        target = re.sub("^http://[^/]*", "", request.environ["RAW_URI"])
        changes = {"HTTP_HOST": host, "RAW_URI": target, "REQUEST_URI": target}
        return Response.from_app(self._s3, request.environ | changes, buffered=True)

    def _api(self, request: Request) -> tuple[int, object]:
        tokens = ["owner", TOKEN] if request.method == "GET" else ["owner"]
        if request.authorization is None or request.authorization.token not in tokens:
            return 401, {"id": "unauthorized"}
        kind, *rest = re.sub("^/v2/(spaces/)?", "", request.path).split("/")
        known = self.resources.setdefault(kind, {})
        if "actions" in {kind, *rest}:
            if kind == "droplets" and request.method == "POST":
                known[rest[0]]["status"] = "off"
            return 200, {"action": _FINISHED}
        if request.method == "POST":
            made = _completed(kind, request.json, next(self._numbers))
            made |= {"ip": self.balancer_ip} if kind == "load_balancers" else {}
            known[str(made["id"])] = made
            return 201, {kind[:-1]: made}
        if not rest:
            tag = request.args.get("tag_name")
            found = [item for item in known.values() if not tag or tag in item["tags"]]
            return 200, {kind: found, "meta": {"total": len(found)}}
        if rest[0] not in known:
            return 404, {"id": "not_found"}
        if request.method == "DELETE":
            del known[rest[0]]
        return (200, {kind[:-1]: known[rest[0]]}) if rest[0] in known else (204, None)


def _to_spaces(request: AWSRequest, **_others: object) -> None:
    request.headers["Host"] = "spaces.test"


def _completed(kind: str, asked: dict[str, Any], number: int) -> dict[str, Any]:
    """A new resource, in the form of https://github.com/digitalocean/openapi."""
    made = {**asked, "id": str(number), "status": "active"}
    made["region"] = {"slug": asked.get("region")}
    match kind:
        case "droplets":
            private = {"ip_address": f"10.77.0.{number}", "type": "private"}
            public = {"ip_address": f"192.0.2.{number}", "type": "public"}
            made |= {name: {"slug": asked[name]} for name in ("image", "size")}
            made |= {"id": number, "networks": {"v4": [public, private]}}
            made["volume_ids"] = [volume["id"] for volume in asked.get("volumes", ())]
        case "load_balancers":
            made["sticky_sessions"] = {"type": "none"}
        case "keys":
            [grant] = asked["grants"]
            name = f"{grant['bucket']}.{grant['permission']}"
            made |= {"id": name, "access_key": name, "secret_key": SECRET}
        case "tags":
            counted = ["droplets", "images", "volumes", "volume_snapshots", "databases"]
            made |= {"id": asked["name"], "resources": {name: {} for name in counted}}
    return made


def _is_allowed(request: Request) -> bool:
    """Whether botocore gets the same signature, and the key's grant suffices."""
    fields = dict(re.findall(r"(\w+)=([^, ]+)", request.headers["Authorization"]))
    key, _, region, *_ = fields["Credential"].split("/")
    headers = {
        name: request.headers[name] for name in fields["SignedHeaders"].split(";")
    }
    url = f"https://{request.host}{request.environ['RAW_URI']}"
    copy = AWSRequest(request.method, url, headers)
    copy.context["timestamp"] = request.headers["X-Amz-Date"]
    signer = S3SigV4Auth(Credentials(key, SECRET), "s3", region)
    text = signer.string_to_sign(copy, signer.canonical_request(copy))
    bucket, permission = key.split(".")
    return (
        signer.signature(text, copy) == fields["Signature"]
        and "x-amz-content-sha256" in headers
        and request.path.split("/")[1] == bucket
        and (permission == "readwrite" or request.method in {"GET", "HEAD"})
    )


def _adapt_to_old_provider(module: Path) -> None:
    """Remove five arguments, and replace the keys to Spaces by plain values."""
    for name, pattern in _FOR_OLD_PROVIDER.items():
        (module / name).write_text(re.sub(pattern, "", (module / name).read_text()))
    text = re.sub(
        r'(?s)"digitalocean_spaces_key" (\S+) .*?bucket += (\S+).*?"(\w+)"\s*}',
        r'"terraform_data" \1 {\n'
        r'input = { access_key = "${\2}.\3", secret_key = "' + SECRET + '" }',
        (module / "rights.tf").read_text(),
    )
    text = re.sub(r"digitalocean_spaces_key(\S+)", r"terraform_data\1.output", text)
    (module / "rights.tf").write_text(text)
