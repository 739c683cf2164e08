"""
Decides when a node takes the next step in a rotation of the CA.

No node leads the rotation. The operator's order names a stage as its goal, and spreads
by gossip. Each node writes the order to disk before reporting it, and steps towards the
goal only if all nodes report the same order. Old reports do no harm: under one order,
each node only comes closer to the goal.

Note [Undoing the last step]
    A client that is not ready for the new CA shows only at ``drop``, the step that
    stops trusting the old CA, whose restarts end its old connections. By then other
    clients, or the same one, have certificates of the new CA, which the stage
    `Stage.OLD` would refuse. So an abort after ``drop`` has the goal `Stage.TRUST`,
    which serves them all. A second abort goes further back.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from attrs import evolve, frozen

from e2d.advice import Advice, Command
from e2d.cluster.conditions import NoQuorum
from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.members import title
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.rules import restart_under_way
from e2d.cluster.situation import Situation
from e2d.cluster.trust.reloading import NO_QUORUM_SECONDS
from e2d.model import Starting
from e2d.model.trust import RotationOrder, Stage, TrustReport


@frozen(kw_only=True)
class Rotation:
    """
    The progress of a CA rotation across the cluster, as one node sees it.

    :param others: the TLS reports of the nodes to wait for, by name; None for a node
        that reports nothing.
    :param quorum: whether etcd's member list is known, so that ``others`` omits no
        serving member.
    :param paused: the reason why the rotation may not go on now, or None.
    :param restarting: whether a member's etcd is still restarting.
    """

    name: str
    own: TrustReport
    others: Mapping[str, TrustReport | None]
    quorum: bool
    paused: str | None = None
    restarting: bool = False

    @property
    def nodes(self) -> Mapping[str, TrustReport | None]:
        """The TLS reports of all nodes, this one included, by name."""
        return {self.name: self.own, **self.others}

    def newest_order(self) -> RotationOrder | None:
        """
        The newest rotation order that any node knows, or None.

        An order is obsolete if the peer that reports it has other CAs by now.
        """
        reported = [
            report.order
            for report in self.others.values()
            if report and report.stage is not None
        ]
        return max(filter(None, [self.own.order, *reported]), default=None)

    def next_stage(self) -> Stage | None:
        """The stage of the CA rotation that this node enters now, if any."""
        order = self.own.order
        stage = self.own.stage
        if order is None or stage is None or self.paused or any(self._not_ready()):
            return None
        if self._ahead(self.own, order.goal) >= 0:
            return None
        target = Stage(stage - 1 if order.goal < stage else stage + 1)
        # An abort need not wait until etcd has loaded what is taken out again.
        needs_loaded = stage.trusts_both and target is not Stage.OLD
        for report in filter(None, self.nodes.values()):
            ahead = self._ahead(report, stage)
            if ahead < 0 or (ahead == 0 and needs_loaded and not report.loaded):
                return None
        return target if self._is_backed(target) else None

    def waits_for(self) -> list[str]:
        """The reasons why the requested stage of the CA rotation is not reached yet."""
        order = self.own.order
        if order is None:
            return []
        lines = list(self._not_ready()) or [
            f"{name} has yet to "
            + ("update its certificate files" if report.loaded else "restart its etcd")
            for name, report in self.nodes.items()
            if report and (self._ahead(report, order.goal) < 0 or not report.loaded)
        ]
        if self.restarting and not lines:
            lines.append("a member is not back from its restart")
        if not self._is_backed(order.goal) and not lines:
            lines.append(
                Advice(
                    f"the rotation continues when {self.name} has quorum again: see ",
                    Command("e2d status"),
                )
            )
        return [self.paused, *lines] if lines and self.paused else lines

    def _ahead(self, report: TrustReport, stage: Stage) -> int:
        """
        The number of stages by which a node is closer to the CA rotation's goal than
        ``stage`` is.
        """
        assert report.stage is not None
        assert self.own.order is not None
        goal = self.own.order.goal
        return abs(stage - goal) - abs(report.stage - goal)

    def _is_backed(self, stage: Stage) -> bool:
        """
        Whether this node has a quorum, or another node has reached this stage of the CA
        rotation.

        A node without quorum may not reach all others, so it only follows them.
        """
        return self.quorum or any(
            report and report.stage is not None and self._ahead(report, stage) >= 0
            for report in self.others.values()
        )

    def _not_ready(self) -> Iterator[str]:
        for name, report in self.nodes.items():
            if report is None:
                yield f"e2d on {name} is unreachable, or has not reported its CA"
            elif report.problem is not None:
                yield f"on {name}, {report.problem}"
            elif report.order != self.own.order or report.stage is None:
                yield f"{name} has not acknowledged the rotation step yet"

    def command(
        self, goal: Stage, new: str | None, serial: int
    ) -> RotationOrder | RequestRefusal:
        """
        Turn an operator's command into an order, or refuse it. A repeated command
        returns the order that is already in force.

        :param goal: the stage of the rotation that the nodes are to reach.
        :param new: the fingerprint of the new CA that is prepared on this node, unless
            a rotation is under way.
        :param serial: milliseconds since 1970, used to number the order.
        """
        order = self.own.order
        if order != self.newest_order():
            return RequestRefusal("another rotation command was just run: try again")
        serial = max(serial, order.serial + 1 if order else 1)
        if order is not None and order.goal is goal:
            return order
        if order is not None and order.goal is not Stage.OLD and goal is Stage.OLD:
            return self._abort(order, serial)
        if order is None or not order.goal.trusts_both:
            return self._begin(goal, new, serial)
        following = Stage(order.goal + 1)
        waits = self.waits_for()
        # An undo that has changed no certificate yet can be called off.
        calls_off = goal is Stage.DROP and all(self._undoing(order))
        if calls_off or (goal is following and not waits):
            return evolve(order, serial=serial, goal=goal)
        return RequestRefusal(
            Advice(f"the rotation step {order.goal.word} is not finished: ", waits[0])
            if waits
            else Advice(
                "the next step of the rotation is ",
                Command("e2d certs rotate", following.word),
            )
        )

    def _abort(self, order: RotationOrder, serial: int) -> RotationOrder:
        """
        Build the order that rolls back the rotation that ``order`` asked for.

        If the rotation was to drop the old CA, the nodes only go back to trusting both
        CAs, since clients may already use the new one. See Note [Undoing the last
        step].

        :param serial: the sequence number for the new order.
        """
        if order.goal is Stage.DROP:
            return evolve(order, serial=serial, goal=Stage.TRUST)
        if any(self._undoing(order)):
            return order  # the command is repeated, to follow the undo
        return evolve(order, serial=serial, goal=Stage.OLD)

    def _undoing(self, order: RotationOrder) -> Iterator[bool]:
        """
        Yield for each node whether it has yet to go back to the old CA's certificates,
        after an aborted CA rotation.
        """
        for report in self.nodes.values():
            yield (
                order.goal is Stage.TRUST
                and report is not None
                and report.order is not None
                and (report.order.old, report.order.new) == (order.old, order.new)
                and report.stage in {Stage.ISSUE, Stage.DROP}
            )

    def _begin(
        self, goal: Stage, new: str | None, serial: int
    ) -> RotationOrder | RequestRefusal:
        old = self.own.issuer
        if goal is not Stage.TRUST or new is None:
            return RequestRefusal(
                Advice(
                    "no rotation of the CA is under way, or its last step has already"
                    " been requested; to begin one, run ",
                    Command("e2d certs rotate trust"),
                )
            )
        if not self.quorum or old is None:
            return RequestRefusal(
                Advice(
                    "this node is not serving with quorum: see ", Command("e2d status")
                )
            )
        if new == old:
            return RequestRefusal(
                f"the CA {new} in next/ is already the current CA: put a new CA there"
            )
        for name, report in self.nodes.items():
            if report and (
                not report.loaded or (report.stage and report.stage.trusts_both)
            ):
                return RequestRefusal(
                    Advice(
                        f"{name} has not finished the last change of the CA: see ",
                        Command("e2d status", where=name),
                        " there",
                    )
                )
        return RotationOrder(serial=serial, old=old, new=new, goal=goal)


def rotation_of(situation: Situation, own: TrustReport) -> Rotation:
    """
    Build this node's view of the CA rotation, from its ``own`` TLS report and those of
    its peers.

    The rotation waits for live nodes, and for members whose etcd may run without its
    e2d.
    """
    observation = situation.observation
    membership = situation.membership
    others: dict[str, TrustReport | None] = {
        peer.name: None if peer.state is None else peer.state.trust
        for peer in situation.peers
        if peer.alive
    }
    for view in () if membership is None else membership.voters:
        is_down = observation.answers.get(view.member_id, "not asked") is None
        if not (view.local or is_down or (view.peer and view.peer.alive)):
            others[title(view.member)] = None
    paused = paused_anywhere(situation, "no file is changed")
    return Rotation(
        name=observation.local_name,
        own=own,
        others=others,
        quorum=membership is not None,
        restarting=_may_be_restarting(observation),
        paused=None if paused is None else paused.reason,
    )


def _may_be_restarting(observation: Observation) -> bool:
    """
    Whether any member's etcd may still be restarting, so that the CA rotation has to
    wait.

    A node reports its CAs as loaded when its etcd starts. The observation may be older
    than that, or from the election afterwards, when the lock cannot be read.
    """
    file = observation.ca_file
    no_quorum = observation.lasted(NoQuorum())
    return (
        restart_under_way(observation)
        or isinstance(observation.child, Starting)
        or (file is not None and not file.report.loaded)
        or (no_quorum is not None and no_quorum < NO_QUORUM_SECONDS)
    )
