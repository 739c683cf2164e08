"""Three nodes that take an operator's commands."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from twisted.internet.defer import Deferred

from e2d.interfaces import ClusterChangeRefused
from e2d.loop.operator_requests import OperatorRequests
from e2d.model import MemberID
from tests.loop.nodes import NodesCase


class RequestsCase(NodesCase):
    """Three nodes, of which any may be asked."""

    def setUp(self) -> None:
        """They have formed a cluster."""
        super().setUp()
        self.hosts = self.form()
        self.first, self.second, self.third = self.hosts

    @property
    def requests(self) -> OperatorRequests:
        """Of the first node."""
        return self.nodes[self.first].requests

    def told(self, request: Coroutine[Any, Any, str]) -> str:
        """What a person reads who asked."""
        asking = Deferred.fromCoroutine(request)
        for _ in range(100):
            self.run_for(0)
            if not asking.called:
                self.run_for(0.1)
        return self.successResultOf(asking)

    def refused(self, request: Coroutine[Any, Any, str]) -> str:
        """Why it is not done."""
        asking = Deferred.fromCoroutine(request)
        self.run_for(6)
        return str(self.failureResultOf(asking, ClusterChangeRefused).value)

    def member_id(self, host: str) -> MemberID:
        """As the node tells it."""
        status = self.nodes[host].view.report().cluster.status
        assert status is not None
        return status.member_id
