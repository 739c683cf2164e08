"""
The discovery providers ``aws/autoscaling-group`` and ``aws/tags``.

An instance is gone only if EC2 calls it ``terminated``. One that is shutting down, or
that its group has given up, may still run etcd. An id that EC2 does not know may be too
new, or of another region or account: see Note [Forgotten instances] in
`e2d.cluster.instances`.

Note [The scope of an answer]
    The credentials, ``AWS_REGION`` or the endpoint may lead to another place than this
    instance's, and a stale answer may lack recent instances
    (https://docs.aws.amazon.com/ec2/latest/devguide/eventual-consistency.html). So each
    request for ids also names this instance. Only if all of them find it does the
    answer have a scope: this instance's account and region.

Note [The outage of a zone]
    ``DescribeInstances`` then fails unless its ``InstanceId`` names only instances of
    healthy zones; a filter does not count
    (https://docs.aws.amazon.com/AWSEC2/latest/APIReference/API_DescribeInstances.html).
    So after a failure the ids are asked for zone by zone, or one by one where their
    zones are not known. The lookup still fails, and what was found is only seeds.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from itertools import batched
from typing import override

from attrs import frozen

from twisted.internet.defer import Deferred, FirstError, gatherResults
from zope.interface import implementer

from e2d.discovery.aws import answers
from e2d.discovery.aws.answers import EC2_ID, Described
from e2d.discovery.aws.api import QueryClient, Region
from e2d.discovery.aws.metadata import Identity, fetch_identity
from e2d.discovery.aws.settings import read_settings
from e2d.discovery.context import ProviderContext
from e2d.discovery.http import Session, Web
from e2d.interfaces import DiscoveryFailed, DiscoveryRefused, IDiscovery
from e2d.model import Address, Instance, InstanceState
from e2d.model.instances import read_instance_id
from e2d.support.deadlines import TimedOut, within

_MAX_FILTER_VALUES = 200
"""
The maximum number of filter values that EC2 accepts in one request.

https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/Using_Filtering.html
"""

_MAX_BATCHES = 16
"""
The maximum number of fallback requests by instance id after an EC2 lookup has failed.

They run at the same time, since some of them may hang.
"""

_BATCH_SECONDS = 8.0
"""The timeout of a fallback request that describes EC2 instances by their ids."""

_RUNNING_STATES = {"pending", "running"}

_OUTSIDE_THE_GROUP = ("Terminat", "Detach", "Warmed")
"""
The prefixes of the lifecycle states of instances outside their Auto Scaling group.

An instance on standby still belongs to its group.
https://docs.aws.amazon.com/autoscaling/ec2/userguide/ec2-auto-scaling-lifecycle.html
"""

_ENDING_STATES = {
    "Terminating",
    "Terminating:Wait",
    "Terminating:Proceed",
    "Terminated",
}
"""
The Auto Scaling lifecycle states of an instance that is being terminated.

``Terminating:Retained`` is left out: in that state an instance waits for an operator.
"""


@frozen
class _Listing:
    """
    The EC2 instances that belong to the cluster by their group or their tags.

    :param lifecycle_states: the lifecycle state of each listed instance, by id.
    :param described: the descriptions that EC2 has returned so far, by id.
    """

    lifecycle_states: dict[str, str]
    described: dict[str, Described]


class _Provider:
    """
    The base class of the two AWS discovery providers. The constructor blocks.

    :param missing: the settings that the metadata service has to stand in for.
    """

    def __init__(self, context: ProviderContext, *missing: str) -> None:
        self._context = context
        self._settings = read_settings(context.environment)
        self._missing = missing if self._settings.region else (*missing, "AWS_REGION")
        self._web = Web(context, self._settings.ca_file)
        self._identity: Identity | None = None
        self._region: Region | None = None

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        """Look up the cluster's EC2 instances; see `IDiscovery.discover`."""
        with self._web.session() as session:
            await self._identify(session)
            own = {self._identity.instance_id} if self._identity else set()
            finds_own = True
            client = QueryClient(self._context, session, await self._find_region())
            try:
                listing = await self._list(client)
                listed = listing.lifecycle_states
                described = listing.described
                wanted = {*listed, *filter(EC2_ID.fullmatch, watched)}
                rest = sorted(wanted - described.keys())
                # As a filter: with InstanceId, one unknown id fails the whole request.
                for part in batched(rest, _MAX_FILTER_VALUES - 1):
                    batch = {*own, *part}
                    found = await _describe(client, {"instance-id": sorted(batch)})
                    finds_own = finds_own and own <= found.keys()
                    described |= found
            except DiscoveryFailed as failed:
                if not client.may_be_outage:
                    raise
                raise await self._with_seeds(client, failed) from None
        scope = self._scope(described) if finds_own else None
        return [
            Instance(
                self._address(described.get(name)),
                name,
                _state(described.get(name), listed.get(name)),
                is_self=name in own,
                is_ending=_is_ending(described.get(name), listed.get(name)),
                scope=scope if name in described else None,
            )
            for name in sorted({*listed, *own, *(wanted & described.keys())})
        ]

    def _scope(self, described: Mapping[str, Described]) -> str | None:
        """
        This instance's ``account/region``; None if EC2's answer lacks its account.

        See Note [The scope of an answer].
        """
        own = described.get(self._identity.instance_id) if self._identity else None
        if own is None or not own.account:
            return None
        return read_instance_id(f"{own.account}/{self._own_identity().region}")

    async def _list(self, client: QueryClient) -> _Listing:
        raise NotImplementedError

    async def _batches(self, client: QueryClient) -> list[list[str]]:
        """
        The EC2 instance ids to look up, in batches, none of which spans two
        availability zones.
        """
        raise NotImplementedError

    async def _with_seeds(
        self, client: QueryClient, failed: DiscoveryFailed
    ) -> DiscoveryFailed:
        """
        After a failed discovery lookup, ask EC2 for instances by id, and return the
        error with those that were found.

        They serve only as gossip seeds. See Note [The outage of a zone].
        """
        try:
            batches = await self._batches(client)
        except DiscoveryRefused as refused:
            return DiscoveryFailed(
                f"{failed.problem.text}; the fallback by instance id failed too:"
                f" {refused.problem.text}",
                remedy=refused.problem.remedy,
            )
        except DiscoveryFailed:
            return failed
        described: dict[str, Described] = {}

        async def describe(ids: list[str]) -> None:
            asking = _describe_ids(client, ids)
            with suppress(DiscoveryFailed, TimedOut):
                described.update(
                    await within(self._context.reactor, _BATCH_SECONDS, asking)
                )

        requests = [
            Deferred.fromCoroutine(describe(batch)) for batch in batches[:_MAX_BATCHES]
        ]
        try:
            await gatherResults(requests, consumeErrors=True)
        except FirstError as first:
            first.subFailure.raiseException()
        if not described:
            return failed
        ids = {instance_id for batch in batches for instance_id in batch}
        others = ids - {self._identity and self._identity.instance_id}
        return DiscoveryFailed(
            f"{failed.problem.text}; {len(described)} of {len(ids)} instances could be"
            " described by id, and e2d uses them only to find other nodes",
            [
                Instance(self._address(described.get(instance_id)), instance_id)
                for instance_id in sorted(others)
                if instance_id not in described
                or described[instance_id].state in _RUNNING_STATES
            ],
            remedy=failed.problem.remedy,
        )

    async def _identify(self, session: Session) -> None:
        if self._identity is not None:
            return
        try:
            self._identity = await fetch_identity(session, self._settings.metadata_url)
        except DiscoveryFailed as failed:
            if self._missing:
                raise type(failed)(
                    failed.problem.text,
                    remedy="let e2d reach the instance metadata service, or set"
                    f" {' and '.join(self._missing)}",
                ) from None

    async def _find_region(self) -> Region:
        if self._region is None:
            name = self._settings.region or self._own_identity().region
            self._region = await self._context.run_in_pool(
                lambda: Region(self._context, name)
            )
        return self._region

    def _own_identity(self) -> Identity:
        assert self._identity is not None
        return self._identity

    def _address(self, described: Described | None) -> Address | None:
        # The address of a terminated instance may already belong to another instance.
        if described is None or described.state == "terminated":
            return None
        ipv4 = described.ipv4
        ipv6 = described.ipv6
        host = (ipv6 or ipv4) if self._context.uses_ipv6 else (ipv4 or ipv6)
        return None if host is None else Address(host, self._context.port)


@implementer(IDiscovery)
class AutoScalingGroup(_Provider):
    """
    Discovers the EC2 instances of an Auto Scaling group.

    The group is ``discovery.matches.name``, or else the group of this instance.
    """

    def __init__(self, context: ProviderContext) -> None:
        self._name = dict(context.settings.matches).get("name")
        missing = () if self._name else ("discovery.matches.name",)
        super().__init__(context, *missing)
        self._zones: dict[str, list[str]] = {}
        self.label = f"the Auto Scaling group {self._name or 'of this instance'}"

    async def _list(self, client: QueryClient) -> _Listing:
        # The name is kept, so that a detached instance still finds the others.
        name = self._name or await self._own_group(client)
        self._name = name
        groups = await client.describe(
            "autoscaling:DescribeAutoScalingGroups",
            {"AutoScalingGroupNames.member.1": name},
            answers.groups,
        )
        if not groups:
            raise DiscoveryFailed(
                f"{client.region.name} has no Auto Scaling group {name}",
                remedy="check discovery.matches.name and AWS_REGION",
            )
        listed = {}
        self._zones = {}
        for group in groups:
            for instance_id, member in group.items():
                listed[instance_id] = member.state
                self._zones.setdefault(member.zone, []).append(instance_id)
        if len(listed) <= _MAX_FILTER_VALUES:
            return _Listing(listed, {})
        described = await _describe(client, {"tag:aws:autoscaling:groupName": [name]})
        return _Listing(listed, described)

    @override
    async def _batches(self, client: QueryClient) -> list[list[str]]:
        return list(self._zones.values())

    async def _own_group(self, client: QueryClient) -> str:
        own = self._own_identity().instance_id
        names = await client.describe(
            "autoscaling:DescribeAutoScalingInstances",
            {"InstanceIds.member.1": own},
            answers.group_names,
        )
        if not names:
            raise DiscoveryFailed(
                f"this instance, {own}, is in no Auto Scaling group of"
                f" {client.region.name}",
                remedy="attach it to one, or set discovery.matches.name",
            )
        return names[0]


@implementer(IDiscovery)
class TaggedInstances(_Provider):
    """
    Discovers pending and running EC2 instances with all tags of ``discovery.matches``.
    """

    def __init__(self, context: ProviderContext) -> None:
        super().__init__(context)
        tags = sorted(context.settings.matches)
        if not tags:
            raise DiscoveryFailed("aws/tags needs a tag in discovery.matches")
        self._filters = {f"tag:{key}": [value] for key, value in tags}
        self.label = "the EC2 instances with " + ", ".join(map("=".join, tags))

    async def _list(self, client: QueryClient) -> _Listing:
        # Ask for instances in any state, which saves a request for the watched ones.
        described = await _describe(client, self._filters)
        running = (
            key
            for key, instance in described.items()
            if instance.state in _RUNNING_STATES
        )
        return _Listing(dict.fromkeys(running, "InService"), described)

    async def _batches(self, client: QueryClient) -> list[list[str]]:
        ids_per_tag = []
        for key, value in self._context.settings.matches:
            filters = {"resource-type": ["instance"], "key": [key], "value": [value]}
            ids = await client.describe(
                "ec2:DescribeTags", _filter_parameters(filters), answers.tagged_ids
            )
            ids_per_tag.append(set(ids))
        return [[instance_id] for instance_id in sorted(set.intersection(*ids_per_tag))]


def _filter_parameters(filters: Mapping[str, Sequence[str]]) -> dict[str, str]:
    parameters = {}
    for number, (name, values) in enumerate(filters.items(), start=1):
        parameters[f"Filter.{number}.Name"] = name
        for position, value in enumerate(values, start=1):
            parameters[f"Filter.{number}.Value.{position}"] = value
    return {**parameters, "MaxResults": "1000"}


async def _describe(
    client: QueryClient, filters: Mapping[str, Sequence[str]]
) -> dict[str, Described]:
    return await _instances(client, _filter_parameters(filters))


async def _describe_ids(client: QueryClient, ids: list[str]) -> dict[str, Described]:
    numbered = enumerate(ids, start=1)
    return await _instances(
        client,
        {f"InstanceId.{number}": instance_id for number, instance_id in numbered},
    )


async def _instances(
    client: QueryClient, parameters: Mapping[str, str]
) -> dict[str, Described]:
    instances = await client.describe(
        "ec2:DescribeInstances", parameters, answers.instances
    )
    return {instance.instance_id: instance for instance in instances}


def _state(described: Described | None, lifecycle: str | None) -> InstanceState:
    # A group lists a new instance before EC2 does.
    state = "pending" if described is None else described.state
    if state == "terminated":
        return InstanceState.GONE
    if (
        lifecycle
        and not lifecycle.startswith(_OUTSIDE_THE_GROUP)
        and state in _RUNNING_STATES
    ):
        return InstanceState.RUNNING
    return InstanceState.GOING


def _is_ending(described: Described | None, lifecycle: str | None) -> bool:
    state = None if described is None else described.state
    return state == "shutting-down" or (
        state != "terminated" and lifecycle in _ENDING_STATES
    )
