"""
Auto Scaling's part, with the settings that the account was given.

It follows "How lifecycle hooks work", "Retrieve the target lifecycle state", "How an
instance refresh works" and "Capacity Rebalancing" in Auto Scaling's user guide.
Where they leave an order open, it takes the harder one: the metadata say ``Terminated``
before the hook waits, and a refresh goes on while the last instance is still ending.

Two idle waits are shorter than at AWS. A warm-up ends once nothing else happens, and
a refresh fails at its first abandoned launch, which AWS would repeat for an hour.
"""

from __future__ import annotations

import json
import math
import time
from base64 import b64decode
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from threading import Event, RLock, Thread
from typing import Any

from attrs import define
from moto.autoscaling.models import InstanceState

from tests.harness.clouds.aws import now
from tests.harness.clouds.fleet.account import Account, Form
from tests.harness.clouds.fleet.balancer import Balancer
from tests.harness.clouds.fleet.instance import Instance
from tests.harness.machines.network import Machine, Network

_TARGET_STATE = "autoscaling/target-lifecycle-state"
_STATE_CODES = {"shutting-down": 32, "terminated": 48}
_SPOT_NOTICE_SECONDS = 120
_SHUTTING_DOWN_SECONDS = 10
"""AWS names no time. It is about as long as a launch, which is shorter here too."""


class _Closed(Exception):
    """Ends a thread of the group."""


@define(eq=False)
class Hook:
    """A lifecycle hook that waits for one instance."""

    name: str
    heard: float
    result: str | None = None


class GroupInstance(Instance):
    """
    An instance, and what its group knows of it.

    :ivar listed: moto's entry for it in the group.
    :ivar version: of its launch template.
    :ivar results: by hook, the result that the instance sent, or ``timeout``.
    """

    def __init__(self, listed: InstanceState, machine: Machine, version: int) -> None:
        super().__init__(listed.instance.id, machine)
        self.metadata["placement/availability-zone/"] = listed.availability_zone
        self.listed = listed
        self.version = version
        self.hook: Hook | None = None
        self.results: dict[str, str] = {}
        self.is_wanted = True
        self.has_power = True

    @property
    def state(self) -> str:
        """Its lifecycle state."""
        return self.listed.lifecycle_state


class Group:
    """
    Runs the account's group as soon as there is one, with a thread for each instance.

    :ivar instances: all that were ever launched.
    :ivar images: by an image's ID, the files in which it differs from the stock one.
    :ivar refreshes: the final status of each refresh.
    :ivar holds_shutdowns: keeps instances in the state ``shutting-down``.
    :ivar errors: what has ended its threads.
    """

    balancer: Balancer

    def __init__(
        self, account: Account, network: Network, log: Callable[[str], None]
    ) -> None:
        self.instances: list[GroupInstance] = []
        self.images: dict[str, Mapping[str, str]] = {}
        self.refreshes: list[str] = []
        self.holds_shutdowns = False
        self.errors: list[Exception] = []
        self._account = account
        self._network = network
        self._log = log
        self._ec2 = account.client("ec2")
        self._elb = account.client("elbv2")
        self._surplus = 0
        self._scaling = RLock()
        self._closed = Event()
        self._threads: list[Thread] = []
        account.act_on_hook = self._act_on_hook
        self._start(self._run)
        self._start(self._run_refreshes)

    def close(self) -> None:
        """End all threads and machines."""
        self._closed.set()
        for thread in self._threads:
            thread.join()
        for instance in self.instances:
            instance.destroy()

    def wanted(self) -> list[GroupInstance]:
        """The instances that count for the capacity, the oldest first."""
        return [instance for instance in self.instances if instance.is_wanted]

    def is_quiet(self) -> bool:
        """Whether all machines are in service, and enough are healthy targets."""
        healthy = self.balancer.hosts("healthy")
        return len(healthy) >= self._model.desired_capacity and all(
            instance.is_wanted and instance.state == "InService"
            for instance in self.instances
            if instance.listed.instance.state != "terminated"
        )

    def template(self, version: int) -> dict[str, Any]:
        """The data of a version of the launch template."""
        [found] = self._ec2.describe_launch_template_versions(
            LaunchTemplateId=self._model.ec2_launch_template.id, Versions=[str(version)]
        )["LaunchTemplateVersions"]
        return found["LaunchTemplateData"]

    def lose(self, *instances: GroupInstance) -> None:
        """Terminate instances without notice. Not even their connections are closed."""
        for instance in instances:
            self._network.cut(instance.machine)
        for instance in instances:
            instance.has_power = False
            self._start(self._end_in_ec2, instance)
            instance.listed.health_status = "Unhealthy"
            instance.is_wanted = False

    def give_spot_notice(self, instance: GroupInstance) -> None:
        """Announce an interruption."""
        end = now() + timedelta(seconds=_SPOT_NOTICE_SECONDS)
        notice = {"action": "terminate", "time": f"{end:%Y-%m-%dT%H:%M:%SZ}"}
        instance.metadata["spot/instance-action"] = json.dumps(notice)
        self._log(f"{instance.name} has a spot notice")
        self._start(self._interrupt, instance)

    def recommend_rebalance(self, instance: GroupInstance) -> None:
        """Tell the group that a spot instance is at risk."""
        if self._model.capacity_rebalance:
            self._start(self._replace, [instance], self._version, 0)

    def expire_hooks(self) -> None:
        """Let the heartbeat timeouts of all waiting hooks run out now."""
        for instance in self.instances:
            if hook := instance.hook:
                hook.heard = -math.inf

    def forget(self) -> None:
        """Forget the terminated instances, as EC2 does after about an hour."""
        with self._account.lock:
            reservations = self._account.ec2.reservations
            for key, reservation in list(reservations.items()):
                if reservation.instances[0].state == "terminated":
                    del reservations[key]

    @property
    def _model(self) -> Any:  # noqa: ANN401 - of moto
        [model] = self._account.scaling.autoscaling_groups.values()
        return model

    @property
    def _version(self) -> int:
        return int(self._model.launch_template_version)

    def _start(self, work: Callable[..., object], *arguments: object) -> None:
        def run() -> None:
            try:
                with suppress(_Closed):
                    work(*arguments)
            except Exception as error:
                self.errors.append(error)
                raise

        thread = Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _wait(self, is_over: Callable[[], object], seconds: float = math.inf) -> None:
        end = time.perf_counter() + seconds
        while not is_over() and time.perf_counter() < end:
            self._sleep(0.1)

    def _sleep(self, seconds: float) -> None:
        if self._closed.wait(seconds):
            raise _Closed

    def _run(self) -> None:
        self._wait(lambda: self._account.scaling.autoscaling_groups)
        assert not self._model.instance_states, "launched before there were hooks"
        assert self._model.health_check_type == "EC2"
        [arn] = self._model.target_group_arns
        [settings] = self._elb.describe_target_groups(TargetGroupArns=[arn])[
            "TargetGroups"
        ]
        attributes = self._elb.describe_target_group_attributes(TargetGroupArn=arn)
        settings |= {item["Key"]: item["Value"] for item in attributes["Attributes"]}
        self.balancer = Balancer(self._account.machine, settings)
        try:
            while True:
                self._keep_capacity()
                self._sleep(0.2)
        finally:
            self.balancer.close()

    def _keep_capacity(self) -> None:
        with self._scaling:
            while len(self.wanted()) < self._model.desired_capacity:
                self._launch(self._version)
            while len(self.wanted()) > self._model.desired_capacity + self._surplus:
                self.wanted()[0].is_wanted = False

    def _run_refreshes(self) -> None:
        while True:
            self._sleep(0.5)
            asked = self._account.asked("StartInstanceRefresh")
            for form in asked[len(self.refreshes) :]:
                self.refreshes.append(self._refresh(form))
                self._log(f"the refresh has ended: {self.refreshes[-1]}")

    def _refresh(self, form: Form) -> str:
        assert form["Preferences.MinHealthyPercentage"] == "100", "terminates first"
        size = self._model.desired_capacity
        most = math.ceil(size * int(form["Preferences.MaxHealthyPercentage"]) / 100)
        step = max(1, most - size)
        warmup = int(form["Preferences.InstanceWarmup"])
        version = int(
            form.get("DesiredConfiguration.LaunchTemplate.Version", self._version)
        )
        while old := [one for one in self.wanted() if one.version != version]:
            if not self._replace(old[:step], version, warmup):
                return "Failed"
        self._model.launch_template_version = str(version)
        return "Successful"

    def _replace(self, old: list[GroupInstance], version: int, warmup: float) -> bool:
        """Launch successors, and give the old instances up if those go into service."""
        with self._scaling:
            self._surplus += len(old)
            new = [self._launch(version) for _ in old]
        self._wait(lambda: not any(one.state.startswith("Pending") for one in new))
        self._wait(self.is_quiet, warmup)
        with self._scaling:
            self._surplus -= len(old)
            for instance, successor in zip(old, new, strict=True):
                if successor.is_wanted:
                    instance.is_wanted = False
        return all(successor.is_wanted for successor in new)

    def _launch(self, version: int) -> GroupInstance:
        machine = self._network.machine(10 + len(self.instances))
        subnets = self._model.vpc_zone_identifier.split(",")
        used = [instance.listed.instance.subnet_id for instance in self.wanted()]
        data = self.template(version)
        tags = self._model.get_propagated_tags()
        with self._account.lock:
            [model] = self._account.ec2.run_instances(
                *(data["ImageId"], 1, None, []),
                instance_type=data["InstanceType"],
                is_instance_type_default=False,
                subnet_id=min(subnets, key=used.count),
                tags={
                    "instance": tags | {"aws:autoscaling:groupName": self._model.name}
                },
            ).instances
            model.nics[0].private_ip_address = machine.host
            listed = InstanceState(model, "Pending", autoscaling_group=self._model)
            self._model.instance_states.append(listed)
        instance = GroupInstance(listed, machine, version)
        self.instances.append(instance)
        image = self.images.get(data["ImageId"], {})
        self._start(instance.boot, self._account, b64decode(data["UserData"]), image)
        self._start(self._live, instance)
        return instance

    def _live(self, instance: GroupInstance) -> None:
        address = instance.machine.host
        instance.metadata[_TARGET_STATE] = "InService"
        self._enter(instance, "Pending:Wait")
        result = self._hold(instance, "LAUNCHING", lambda: not instance.is_wanted)
        if result == "CONTINUE":
            self.balancer.register(address)
            self._enter(instance, "InService")
            self._wait(lambda: not instance.is_wanted)
        instance.is_wanted = False
        instance.metadata[_TARGET_STATE] = "Terminated"
        self._enter(instance, "Terminating")
        if result == "CONTINUE":
            self.balancer.deregister(address)
            self._sleep(self.balancer.drain_seconds)
            self.balancer.end_draining(address)
        self._enter(instance, "Terminating:Wait")
        self._hold(instance, "TERMINATING", lambda: False)
        self._enter(instance, "Terminating:Proceed")
        if instance.has_power:
            self._end_in_ec2(instance)
        with self._account.lock:
            self._model.instance_states.remove(instance.listed)
        self._enter(instance, "Terminated")

    def _enter(self, instance: GroupInstance, state: str) -> None:
        instance.listed.lifecycle_state = state
        self._log(f"{instance.name} is {state}")

    def _hold(
        self, instance: GroupInstance, transition: str, is_cancelled: Callable[[], bool]
    ) -> str:
        """Wait for the hook of a transition, and return its result."""
        [settings] = [
            hook
            for hook in self._account.scaling.describe_lifecycle_hooks(self._model.name)
            if hook.lifecycle_transition == f"autoscaling:EC2_INSTANCE_{transition}"
        ]
        hook = instance.hook = Hook(settings.name, time.perf_counter())

        def is_over() -> bool:
            is_late = time.perf_counter() > hook.heard + settings.heartbeat_timeout
            return hook.result is not None or is_late or is_cancelled()

        self._wait(is_over, 100 * settings.heartbeat_timeout)
        instance.hook = None
        instance.results[hook.name] = hook.result or "timeout"
        self._log(f"{instance.name} ends {hook.name}: {instance.results[hook.name]}")
        return hook.result or settings.default_result

    def _act_on_hook(self, form: Form) -> bool:
        hooks = {instance.id: instance.hook for instance in self.instances}
        hook = hooks.get(form["InstanceId"])
        if hook is None or hook.result or hook.name != form["LifecycleHookName"]:
            return False
        hook.heard = time.perf_counter()
        hook.result = form.get("LifecycleActionResult")
        return True

    def _interrupt(self, instance: GroupInstance) -> None:
        self._sleep(_SPOT_NOTICE_SECONDS)
        if instance.has_power:
            self.lose(instance)

    def _end_in_ec2(self, instance: GroupInstance) -> None:
        self._set_ec2_state(instance, "shutting-down")
        self._wait(lambda: instance.host)
        if instance.has_power:
            instance.has_power = False
            instance.host.shut_down()
            self._network.cut(instance.machine)
        else:
            self._start(instance.host.cut_power)
            self._sleep(_SHUTTING_DOWN_SECONDS)
        self._wait(lambda: not self.holds_shutdowns)
        self._set_ec2_state(instance, "terminated")
        self._start(instance.destroy)

    def _set_ec2_state(self, instance: GroupInstance, name: str) -> None:
        with self._account.lock:
            state = instance.listed.instance.instance_state
            state.name = name
            state.code = _STATE_CODES[name]
        self._log(f"{instance.name} is {name} in EC2")
