"""The account as instances reach it: by HTTPS, and with the rights of their role."""

from __future__ import annotations

import json
import re
import ssl
from collections.abc import Callable, Iterable, Iterator, Mapping
from io import BytesIO
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qsl
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from moto.autoscaling.models import autoscaling_backends
from moto.core import DEFAULT_ACCOUNT_ID
from moto.ec2.models import ec2_backends
from moto.iam.models import iam_backends
from werkzeug import Request, Response
from werkzeug.serving import make_server

from simulation.certificates import TestAuthority
from tests.harness.clouds.aws import now
from tests.harness.clouds.fleet.policy import Call, Right, rights_of, s3_call
from tests.harness.clouds.opentofu import REGION, Moto
from tests.harness.machines.network import Machine

ACCESS_KEY = "ASIAINSTANCEROLE0000"

Form = Mapping[str, str]

_SIGNED = re.compile(rf"Credential={ACCESS_KEY}/\d+/{REGION}/(\w+)/")
_HOOK_ACTIONS = {"CompleteLifecycleAction", "RecordLifecycleActionHeartbeat"}


def _error(status: int, code: str, message: str) -> Response:
    inner = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
    return Response(f"<ErrorResponse>{inner}</ErrorResponse>", status)


class Account(Moto):
    """
    An account for one group, whose instances moto leaves to the caller.

    :ivar lock: guards moto's models.
    :ivar calls: all signed calls of the instances.
    :ivar refused: the calls and requests that the role does not allow.
    :ivar act_on_hook: takes a lifecycle action, and says whether a hook waited for it.
    """

    def __init__(self, directory: Path, machine: Machine) -> None:
        super().__init__()
        self.machine = machine
        self.lock = self._lock
        self.ec2 = ec2_backends[DEFAULT_ACCOUNT_ID][REGION]
        self.scaling = autoscaling_backends[DEFAULT_ACCOUNT_ID][REGION]
        self.calls: set[Call] = set()
        self.refused: set[str] = set()
        self.act_on_hook: Callable[[Form], bool] = lambda _form: False
        self._ssm = self.client("ssm")
        self._kms = self.client("kms")
        authority = TestAuthority.make(directory, now())
        leaf = authority.issue("aws", names=[machine.host])
        self.ca = Path(authority.ca).read_bytes()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        self.endpoint = self.serve(self._answer_instance, machine, machine.host, tls)

    def serve(
        self,
        application: WSGIApplication,
        machine: Machine,
        host: str,
        tls: ssl.SSLContext | None = None,
    ) -> str:
        """Start a server at an address of a machine, and return its URL."""
        with machine.entered():
            server = make_server(host, 0, application, threaded=True)
        if tls is not None:
            server.ssl_context = tls
            server.socket = tls.wrap_socket(
                server.socket, server_side=True, do_handshake_on_connect=False
            )
        Thread(target=server.serve_forever, args=(0.2,), daemon=True).start()
        self._open.callback(server.shutdown)
        return f"{'https' if tls else 'http'}://{host}:{server.port}"

    def rights(self) -> list[Right]:
        """The rights of the role in the only instance profile."""
        [profile] = iam_backends[DEFAULT_ACCOUNT_ID]["aws"].instance_profiles.values()
        [role] = profile.roles
        assert not role.managed_policies, "only inline policies are evaluated"
        policies = map(json.loads, role.policies.values())
        return [right for policy in policies for right in rights_of(policy)]

    def _missing_result(self, form: Form) -> str | None:
        if form["Action"] in {"UpdateAutoScalingGroup", "SetDesiredCapacity"}:
            group = self.scaling.autoscaling_groups[form["AutoScalingGroupName"]]
            # moto would launch and terminate at once.
            group.set_desired_capacity = lambda _capacity: None
            if "DesiredCapacity" in form:
                group.desired_capacity = int(form["DesiredCapacity"])
        return "" if form["Action"] in _HOOK_ACTIONS else super()._missing_result(form)

    def _answer_instance(
        self, environ: WSGIEnvironment, start: StartResponse
    ) -> Iterable[bytes]:
        request = Request(environ, populate_request=False)
        body = request.get_data()
        environ["wsgi.input"] = BytesIO(body)
        is_form = request.mimetype == "application/x-www-form-urlencoded"
        form = dict(parse_qsl(body.decode())) if is_form else {}
        if refused := self._refusals(request, form):
            self.refused |= refused
            return _error(403, "AccessDenied", "Access Denied")(environ, start)
        if form.get("Action") in _HOOK_ACTIONS and not self.act_on_hook(form):
            why = "No active Lifecycle Action found"
            return _error(400, "ValidationError", why)(environ, start)
        return self._answer(environ, start)

    def _refusals(self, request: Request, form: Form) -> set[str]:
        signature = request.headers.get("Authorization", "")
        if not signature and request.path.startswith(f"/amazon-ssm-{REGION}/"):
            return set()
        if not (signed := _SIGNED.search(signature)):
            return {f"{request.url} is not signed by the role for {REGION}"}
        try:
            calls = set(self._calls(signed[1], request, form))
            self.calls |= calls
            return {
                str(call)
                for call in calls
                if not any(right.allows(call) for right in self.rights())
            }
        except (KeyError, ValueError) as error:
            return {f"{request.method} {request.url} is not understood: {error!r}"}

    def _calls(self, service: str, request: Request, form: Form) -> Iterator[Call]:
        target = request.headers.get("X-Amz-Target", "").rpartition(".")[2]
        match service, form.get("Action", target):
            case "s3", _ if request.method == "POST" and "delete" in request.args:
                for key in re.findall("<Key>(.*?)</Key>", request.get_data().decode()):
                    yield s3_call("DELETE", f"{request.path.rstrip('/')}/{key}")
            case "s3", _:
                yield s3_call(request.method, request.environ["RAW_URI"])
            case "ec2" | "autoscaling", action if action.startswith("Describe"):
                yield Call(f"{service}:{action}")
            case "autoscaling", action:
                group = self.scaling.autoscaling_groups[form["AutoScalingGroupName"]]
                yield Call(f"autoscaling:{action}", group.arn)
            case "monitoring", "PutMetricData":
                key = ("cloudwatch:namespace", form["Namespace"])
                yield Call("cloudwatch:PutMetricData", keys=(key,))
            case "ssm", "GetParametersByPath":
                yield from self._parameter_calls(json.loads(request.get_data())["Path"])
            case unknown:
                raise KeyError(unknown)

    def _parameter_calls(self, path: str) -> Iterator[Call]:
        """Parameter Store decrypts each value with the rights of its caller."""
        prefix = f"arn:aws:ssm:{REGION}:{DEFAULT_ACCOUNT_ID}:parameter"
        yield Call("ssm:GetParametersByPath", prefix + path)
        for parameter in self._ssm.describe_parameters()["Parameters"]:
            if parameter["Name"].startswith(path) and "KeyId" in parameter:
                key = self._kms.describe_key(KeyId=parameter["KeyId"])["KeyMetadata"]
                keys = {
                    "kms:EncryptionContext:PARAMETER_ARN": prefix + parameter["Name"],
                    "kms:ViaService": f"ssm.{REGION}.amazonaws.com",
                }
                yield Call("kms:Decrypt", key["Arn"], tuple(keys.items()))
