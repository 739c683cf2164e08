"""Small objects of Kubernetes, as JSON."""

import json


def stored(kind, uid, owner=None, spec=None, status=None, **metadata):
    """An object. The owner is ``KIND/NAME``, and has its name for a UID."""
    if owner:
        of_kind, name = owner.split("/")
        reference = {"kind": of_kind, "name": name, "uid": name, "controller": True}
        metadata["ownerReferences"] = [reference]
    metadata["uid"] = uid
    document = {"kind": kind, "metadata": metadata, "spec": spec}
    return json.dumps(document | ({"status": status} if status else {})).encode()


def volume(uid, claim, policy="Delete"):
    """A volume that is bound to a UID."""
    bound = {"kind": "PersistentVolumeClaim", "name": "data", "uid": claim}
    bound["namespace"] = "shop"
    spec = {"claimRef": bound, "persistentVolumeReclaimPolicy": policy}
    return stored("PersistentVolume", uid, spec=spec)


def claim(uid, name):
    """A claim that is bound to a volume."""
    return stored("PersistentVolumeClaim", uid, spec={"volumeName": name})
