"""
Finds the line (the minor version, such as 3.5) of etcd for a data directory.

The database alone cannot tell. It has the version of the cluster's oldest member, and
none until all members have run once. It also lags behind the log, so a member that was
just upgraded could not start again on the line in its database. Therefore e2d records
the line that it starts. The record is in ``member/``, so that it moves with the data.
"""

from __future__ import annotations

import os

from e2d.etcd.data.database import read_stored_line
from e2d.etcd.data.member_files import LINE_RECORD, WAL
from e2d.etcd.data.record_store import read_field, write_record
from e2d.formats.fields import string
from e2d.interfaces import DataDirectoryError
from e2d.model.etcd import MinorVersion, line_text, parse_line
from e2d.support.files import database_in


def has_data(data_dir: str) -> bool:
    """Whether etcd would start on existing data here. Blocks."""
    return os.path.exists(os.path.join(data_dir, "member", WAL))


def cluster_line(data_dir: str) -> MinorVersion | None:
    """The cluster's minor version in etcd's database; None if it has none. Blocks."""
    return read_stored_line(database_in(data_dir))


def member_line(data_dir: str) -> MinorVersion | None:
    """The minor version of etcd that this member runs; None if not known. Blocks."""
    known = (recorded_line(data_dir), cluster_line(data_dir))
    return max(filter(None, known), default=None)


def recorded_line(data_dir: str) -> MinorVersion | None:
    """
    The minor version of etcd that e2d last started on this data. Blocks.

    :return: None without a readable record.
    """
    try:
        text = read_field(os.path.join(data_dir, "member"), LINE_RECORD, "line", string)
    except DataDirectoryError:
        return None
    return parse_line(text or "")


def record_line(data_dir: str, line: MinorVersion) -> None:
    """
    Record the minor version of etcd that runs on this data from now on. Blocks.

    :raises DataDirectoryError: the disk fails.
    """
    member = os.path.join(data_dir, "member")
    write_record(member, LINE_RECORD, {"line": line_text(line)})
