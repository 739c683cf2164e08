"""A test case with a small application in Kubernetes."""

from twisted.trial.unittest import SynchronousTestCase

from tests.undo.clusters import ROOT, Cluster, incidents, report, selected

SHOP = "namespaces/shop"
WEB = "deployments/shop/web"
PRICES = "configmaps/shop/prices"
SECRET = "secrets/shop/db"
OTHER = "configmaps/bank/tls"
RELEASE = "secrets/shop/sh.helm.release.v1.web.v1"


class ShopCase(SynchronousTestCase):
    """A Helm release with a few objects. Secrets are encrypted."""

    def setUp(self) -> None:
        """Install it."""
        self.cluster = Cluster(encrypted=("secrets",))
        for path in (SHOP, RELEASE, WEB, PRICES, SECRET, OTHER):
            self.cluster.create(1, path)
        self.cluster.put(2, RELEASE, spec="deployed")

    def delete(self, second, *paths):
        """Delete objects together."""
        for path in paths:
            self.cluster.delete(second, path)

    def found(self, **options):
        """The incidents."""
        return incidents(*self.cluster.recorded(), **options)

    def restored(self, **options):
        """The values that the one incident's command puts back, by their paths."""
        (incident,) = self.found(**options)
        values = selected(self.cluster.recorded()[0], incident)
        return {key.removeprefix(ROOT).decode(): values[key] for key in values}

    def text(self):
        """The whole output, without the breaks within long lines."""
        return "\n".join(report(*self.cluster.recorded()).lines).replace("\n    ", " ")
