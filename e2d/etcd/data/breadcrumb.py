"""
The breadcrumb: a small file outside the data volume that names this host's member.

See "Missing is not empty" in docs/internals/safety.rst.

A data directory looks empty while its volume is not mounted. The breadcrumb tells such
a directory from an empty one, so it must be on another volume. There are two places:

- systemd's state directory;
- beside the mount point, if the data directory is on a volume of its own, unless the
  state directory is on another volume already.

If the host has neither place, there is no breadcrumb. Then the data directory is on the
host's own disk, and can't be missing while the host runs.

Note [Program on the data volume]: if e2d is installed on the volume of its data, as in
a checkout below ``/home``, it can't run while that volume is missing. Then there is no
breadcrumb beside the mount point, where e2d can seldom write.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator, Sequence

from attrs import frozen

from e2d.advice.problem import Problem
from e2d.formats.fields import Fields, integer, string
from e2d.model import ClusterID, MemberID, NodeID, NodeName
from e2d.support.files import chown_to_data_owner, make_directory, read_file, write_file

_LIMIT_BYTES = 4096


@frozen(kw_only=True)
class Breadcrumb:
    """
    A file outside the data volume that names the member whose data this host had last.

    :param data_directory: the directory with that data.
    """

    data_directory: str
    node_id: NodeID
    name: NodeName | None
    member_id: MemberID
    cluster_id: ClusterID


def write_breadcrumb(
    breadcrumb: Breadcrumb, state_directory: str | None, program: str = __file__
) -> Sequence[Problem]:
    """
    Write the breadcrumb file, which reveals an unmounted data volume, to each of its
    places outside that volume. Blocks. Idempotent.

    :param state_directory: systemd's state directory, None if there is none.
    :param program: a file of e2d's program; see Note [Program on the data volume].
    :return: a warning for each place that can't be written.
    """
    content = _encode(breadcrumb)
    problems = []
    try:
        places = list(
            _paths_to_write(breadcrumb.data_directory, state_directory, program)
        )
    except OSError as error:
        return [_problem(error, breadcrumb.data_directory)]
    for path in places:
        try:
            if read_file(path, _LIMIT_BYTES) == content:
                continue
            make_directory(os.path.dirname(path))
            write_file(path, content)
            chown_to_data_owner(path, breadcrumb.data_directory)
        except (OSError, ValueError) as error:
            problems.append(_problem(error, path))
    return problems


def _problem(error: OSError | ValueError, path: str) -> Problem:
    reason = error.strerror if isinstance(error, OSError) else str(error)
    return Problem(
        f"{path}: could not write this file, which lets e2d distinguish an unmounted"
        f" data volume from an empty one: {reason}",
        "give e2d write access there, or set $STATE_DIRECTORY to a directory on the"
        " host's own disk",
    )


def find_breadcrumb(
    data_directory: str, state_directory: str | None
) -> tuple[str, Breadcrumb | None] | None:
    """
    Find a data directory's breadcrumb. Blocks.

    The search includes the places beside all directories above, because any of them may
    have been the mount point.

    :return: its path, and its content if that can be read; None if there is none.
    """
    for path in _paths_to_search(data_directory, state_directory):
        try:
            content = read_file(path, _LIMIT_BYTES)
        except (OSError, ValueError):
            # A file with this name is enough to say that the data is missing. If we
            # may not even see whether it exists, e2d can't have written it.
            if not os.path.lexists(path):
                continue
            return path, None
        if content is not None:
            return path, _decode(content)
    return None


def _paths_to_write(
    data_directory: str, state_directory: str | None, program: str
) -> Iterator[str]:
    """
    Yield the paths at which to write the breadcrumb.

    :param program: a file of e2d's program. If it is on the data volume, no breadcrumb
        is written beside the mount point.
    """
    if state_directory is not None:
        yield _path_in_state_directory(data_directory, state_directory)
    mount_point = _mount_point(data_directory)
    if mount_point == "/" or _is_on_other_volume(state_directory, data_directory):
        return
    if os.stat(program).st_dev != os.stat(data_directory).st_dev:
        yield _path_beside(mount_point, data_directory)


def _is_on_other_volume(state_directory: str | None, data_directory: str) -> bool:
    if state_directory is None or not os.path.isdir(state_directory):
        return False
    return os.stat(state_directory).st_dev != os.stat(data_directory).st_dev


def _paths_to_search(data_directory: str, state_directory: str | None) -> Iterator[str]:
    """The paths at which the breadcrumb may be."""
    if state_directory is not None:
        yield _path_in_state_directory(data_directory, state_directory)
    above = data_directory
    while above != "/":
        yield _path_beside(above, data_directory)
        above = os.path.dirname(above)


def _mount_point(path: str) -> str:
    """The root of the volume that a directory is on."""
    device = os.stat(path).st_dev
    while path != "/" and os.stat(os.path.dirname(path)).st_dev == device:
        path = os.path.dirname(path)
    return path


def _digest(data_directory: str) -> str:
    """
    A short hash of a data directory's path, for a file name that is unique to the
    directory.
    """
    return hashlib.sha256(os.fsencode(data_directory)).hexdigest()[:16]


def _path_in_state_directory(data_directory: str, state_directory: str) -> str:
    name = f"breadcrumb-{_digest(data_directory)}.json"
    return os.path.join(state_directory, name)


def _path_beside(directory: str, data_directory: str) -> str:
    name = f".e2d-breadcrumb-{_digest(data_directory)}.json"
    return os.path.join(os.path.dirname(directory), name)


def _encode(breadcrumb: Breadcrumb) -> bytes:
    record = {
        "dataDir": breadcrumb.data_directory,
        "node": breadcrumb.node_id,
        "name": breadcrumb.name or "",
        "member": breadcrumb.member_id,
        "cluster": breadcrumb.cluster_id,
    }
    return json.dumps(record, indent=1, sort_keys=True).encode() + b"\n"


def _decode(content: bytes) -> Breadcrumb | None:
    try:
        fields = Fields(json.loads(content))
        return Breadcrumb(
            data_directory=fields.required("dataDir", string),
            node_id=NodeID(fields.required("node", string)),
            name=NodeName(fields.required("name", string)) or None,
            member_id=MemberID(fields.required("member", integer)),
            cluster_id=ClusterID(fields.required("cluster", integer)),
        )
    except (ValueError, RecursionError):
        return None
