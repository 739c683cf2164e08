"""
The layout of a Kubernetes cluster's keys in etcd, and selections by namespace.

A key is ``ROOT/RESOURCE/NAMESPACE/NAME``; a cluster-wide object has no namespace. The
resource has two parts if it is a custom one, whose group always has a dot, or one of
``services/`` (``SpecialDefaultResourcePrefixes`` in ``pkg/kubeapiserver``).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from attrs import frozen

from e2d.archive.rows import Selection
from e2d.cluster.etcd_keys import PREFIX, VOLATILE

OPENSHIFT = b"/kubernetes.io/"
ROOTS = (b"/registry/", OPENSHIFT)

DEFINITIONS = b"apiextensions.k8s.io/customresourcedefinitions"
API_SERVICES = b"apiregistration.k8s.io/apiservices"
SERVICES = b"services/specs"
CLAIMS = b"persistentvolumeclaims"
JOBS = b"jobs"
NAMESPACES = b"namespaces"
PODS = b"pods"
VOLUMES = (b"persistentvolumes", b"snapshot.storage.k8s.io/volumesnapshotcontents")

WORKLOADS = {
    b"controllers",
    b"cronjobs",
    b"daemonsets",
    b"deployments",
    b"replicasets",
    JOBS,
    PODS,
}
"""The resources that an undo puts back only when their old pods have stopped."""

_FOREIGN = (PREFIX, VOLATILE, b"/e2db/")
"""
The prefixes that never hold Kubernetes objects, even if the API server's prefix is
``/``.
"""

_TRANSIENT = (
    b"events/",
    b"leases/",
    b"masterleases/",
    b"peerserverleases/",
    b"ranges/",
    # Cilium: pkg/endpointmanager/endpointsynchronizer.go, reconcileCESDelete, and
    # operator/identitygc/crd_gc.go.
    b"cilium.io/ciliumendpoints/",
    b"cilium.io/ciliumendpointslices/",
    b"cilium.io/ciliumidentities/",
    # Calico, in both of its API groups: ipamClient.decrementHandle.
    b"crd.projectcalico.org/ipamhandles/",
    b"projectcalico.org/ipamhandles/",
    # Whereabouts: pkg/storage/kubernetes/ipam.go.
    b"whereabouts.cni.cncf.io/overlappingrangeipreservations/",
    # The Secrets Store CSI driver: createOrUpdateSecretProviderClassPodStatus.
    b"secrets-store.csi.x-k8s.io/secretproviderclasspodstatuses/",
    # Trident's counterpart of a VolumeAttachment: the type TridentVolumePublication.
    b"trident.netapp.io/tridentvolumepublications/",
)
"""
The resources that only describe what runs now, so that an old object is stale.

Plugins delete theirs when pods end, and give them no controlling owner.
"""

IN_EVERY_NAMESPACE = {
    (b"serviceaccounts", b"default"),
    (b"configmaps", b"kube-root-ca.crt"),
}
_PLACE = re.compile(
    rb"((?:services|[^/.]*\.[^/]*)/[^/]+|(?!services/)[^/.]+)/(?:([^/]+)/)?(.*)",
    re.DOTALL,
)


class Place(NamedTuple):
    """
    The parts of a Kubernetes object's key. A cluster-wide object has no namespace.
    """

    resource: bytes
    namespace: bytes
    name: bytes


@frozen
class Kubernetes(Selection):
    """
    A selection of the etcd keys that hold a Kubernetes cluster's objects.

    ``key`` is their root prefix; it is empty until that has been found.

    :param namespaces: only these, with their objects; none for the whole cluster. An
        empty name stands for the cluster-wide objects.
    :param is_chosen: whether the user has named the root, so that commands repeat it.
    :param is_wide: whether cluster-wide objects and all services are included too.
    """

    key: bytes = b""
    is_prefix: bool = True
    excluded: tuple[bytes, ...] = ()
    namespaces: tuple[bytes, ...] = ()
    is_chosen: bool = False
    is_wide: bool = False

    @property
    def own_keys(self) -> list[bytes]:
        """The keys of the Namespace objects of the selected namespaces."""
        return [self.key + b"namespaces/" + name for name in self.namespaces]

    def place(self, key: bytes) -> Place | None:
        """
        Split a key into resource, namespace and name; None if it is no Kubernetes
        object's key.
        """
        is_below = key.startswith(self.key) and not key.startswith(_FOREIGN)
        match = _PLACE.match(key, len(self.key)) if is_below else None
        return None if match is None else Place(*match.groups(b""))

    def containers(self, key: bytes) -> Iterator[bytes]:
        """Yield the keys of an object's namespace and CRD, if it has them."""
        resource, namespace, _ = self.place(key) or Place(b"", b"", b"")
        if namespace:
            yield self.key + b"namespaces/" + namespace
        group, _, plural = resource.partition(b"/")
        if b"." in group and resource not in {DEFINITIONS, API_SERVICES}:
            yield self.key + b"%b/%b.%b" % (DEFINITIONS, plural, group)

    def volume_key(self, name: str) -> bytes:
        """The key of a PersistentVolume."""
        return self.key + b"persistentvolumes/" + name.encode()

    def comes_with_namespace(self, key: bytes) -> bool:
        """Whether Kubernetes creates this object in every namespace."""
        place = self.place(key)
        return place is not None and (place.resource, place.name) in IN_EVERY_NAMESPACE

    def is_transient(self, key: bytes) -> bool:
        """
        Whether a key holds a Kubernetes Event, a Lease, a table of allocated addresses,
        or a plugin's record of running pods.
        """
        return key.startswith(_TRANSIENT, len(self.key))

    def has_all(self, place: Place) -> bool:
        """
        Whether this selection includes every Kubernetes object of the resource in
        ``place``, whatever its namespace.
        """
        is_shared = not place.namespace or place.resource == SERVICES
        return not self.namespaces or (self.is_wide and is_shared)

    def has(self, key: bytes) -> bool:
        """Whether a key holds one of the selected Kubernetes objects."""
        place = self.place(key)
        if place is None or key.startswith(self.excluded):
            return False
        name = place.name if place.resource == b"namespaces" else place.namespace
        return name in self.namespaces or self.has_all(place)
