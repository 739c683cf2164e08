"""Remembers the address with which a member last ran. All functions block."""

from __future__ import annotations

import os
from contextlib import suppress
from urllib.parse import urlsplit

from e2d.config.host_addresses import MemberAddress, parse_ip
from e2d.etcd.data.member_files import WAL, read_wal_head
from e2d.etcd.data.membership import read_membership
from e2d.etcd.data.record_store import read_record, remove_record, write_record
from e2d.etcd.data.wal import WalError
from e2d.formats.fields import Fields, converted, list_of, string
from e2d.interfaces import DataDirectoryError

_RECORD = "address"

_ip = converted(string, "an IP address", parse_ip)


def recorded_address(data_dir: str) -> MemberAddress | None:
    """The address that e2d last chose here; None without a readable record."""
    with suppress(DataDirectoryError, ValueError):
        fields = Fields(read_record(os.path.join(data_dir, "e2d"), _RECORD))
        return MemberAddress(
            ip=fields.required("address", _ip),
            interface=fields.required("interface", string),
            others=fields.required("others", list_of(_ip)),
            name=fields.optional("name", string),
        )
    return None


def record_address(data_dir: str, address: MemberAddress | None) -> None:
    """
    Record the chosen address, unless it is unchanged.

    :param address: None if e2d has no choice to remember.
    :raises DataDirectoryError: the disk fails.
    """
    directory = os.path.join(data_dir, "e2d")
    if address == recorded_address(data_dir):
        return
    if address is None:
        remove_record(directory, _RECORD)
        return
    others = [str(ip) for ip in address.others or ()]
    record = {"address": str(address.ip), "interface": address.interface}
    if address.name is not None:
        record["name"] = address.name
    write_record(directory, _RECORD, {**record, "others": others})


def peer_url_address(data_dir: str) -> MemberAddress | None:
    """The IP address in this member's peer URL; None if there is none to read."""
    wal = os.path.join(data_dir, "member", WAL)
    with suppress(OSError, WalError, ValueError):
        head = read_wal_head(wal)
        for member in read_membership(wal) or ():
            if head and member.member_id == head.member_id and member.peer_urls:
                host = urlsplit(member.peer_urls[0]).hostname
                return MemberAddress(ip=parse_ip(host or ""))
    return None
