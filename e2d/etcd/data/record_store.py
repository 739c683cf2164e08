"""E2d's records: JSON files in ``<dataDir>/e2d/``, replaced atomically."""

from __future__ import annotations

import json
import os
import re
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from attrs import define, field

from e2d.advice.problem import Problem
from e2d.etcd.data.disk import disk_errors
from e2d.formats.fields import Fields, InvalidDocument, parse_json
from e2d.interfaces import DataDirectoryError
from e2d.support.files import (
    RunInPool,
    make_directory,
    read_file,
    remove_file,
    write_file,
)

_LIMIT_BYTES = 64 * 1024
"""The maximum size of a JSON record, which has only a few names and numbers."""

_NAME = re.compile(r"[a-z][a-z0-9-]{0,63}")


def record_path(directory: str, name: str) -> str:
    """The path of e2d's JSON state file with this name."""
    assert _NAME.fullmatch(name), name
    return os.path.join(directory, f"{name}.json")


def read_record(directory: str, name: str) -> Mapping[str, object] | None:
    """
    Read one of e2d's JSON state files; None if it does not exist. Blocks.

    :raises DataDirectoryError: the file is damaged, is not a record, or can't be read.
        Such a file never counts as absent.
    """
    path = record_path(directory, name)
    try:
        with disk_errors(path, "read e2d's record"):
            content = read_file(path, _LIMIT_BYTES)
        if content is None:
            return None
        return Fields(parse_json(content, _LIMIT_BYTES)).document
    except ValueError as error:
        raise _invalid_record(path, error) from error


def read_field[T](
    directory: str, name: str, key: str, check: Callable[[object], T]
) -> T | None:
    """
    Read and check one field of a JSON record; None if there is no record.

    Blocks, and raises, as `read_record` does.
    """
    record = read_record(directory, name)
    if record is None:
        return None
    with fields_of(record, record_path(directory, name)) as fields:
        return fields.required(key, check)


@contextmanager
def fields_of(record: Mapping[str, object], path: str) -> Iterator[Fields]:
    """
    Yield the fields of a JSON state file; a decoding error in the block is reported
    with the file's path.

    :raises DataDirectoryError: the block raised `InvalidDocument`.
    """
    try:
        yield Fields(record)
    except InvalidDocument as error:
        raise _invalid_record(path, error) from error


def _invalid_record(path: str, error: ValueError) -> DataDirectoryError:
    return DataDirectoryError(
        Problem(
            f"{path}: this file is not a valid e2d record ({error})",
            "repair it or, if that is impossible, move it out of the directory",
        )
    )


def write_record(directory: str, name: str, record: Mapping[str, object]) -> None:
    """
    Durably replace one of e2d's JSON state files. Blocks. One writer at a time.

    :raises DataDirectoryError: it is too long or the disk fails; the old record stays.
    """
    path = record_path(directory, name)
    content = json.dumps(dict(record), indent=1, sort_keys=True).encode() + b"\n"
    if len(content) > _LIMIT_BYTES:
        raise DataDirectoryError(
            f"{path}: the record was not written, because it would be longer than"
            f" {_LIMIT_BYTES} bytes"
        )
    with disk_errors(path, "write e2d's record"):
        make_directory(directory)
        write_file(path, content)


def remove_record(directory: str, name: str) -> None:
    """
    Durably remove one of e2d's JSON state files, if it exists. Blocks.

    :raises DataDirectoryError: the disk fails.
    """
    path = record_path(directory, name)
    with disk_errors(path, "remove e2d's record"):
        remove_file(path)


@define(eq=False, repr=False)
class RecordStore:
    """
    E2d's JSON records in one directory, read and written in a thread pool.

    :param directory: the first write makes it (0700); its parent exists.
    :param run_in_pool: runs blocking functions.
    """

    _directory: str
    _run_in_pool: RunInPool
    _write_lock: threading.Lock = field(factory=threading.Lock, init=False)

    async def read(self, name: str) -> Mapping[str, object] | None:
        """
        Read one of e2d's JSON state files; None if it does not exist.

        :param name: the file's name without ``.json``: lower-case letters, digits and
            ``-``.
        :raises DataDirectoryError: as for `read_record`.
        """
        return await self._run_in_pool(lambda: read_record(self._directory, name))

    async def write(self, name: str, record: Mapping[str, object]) -> None:
        """
        Replace one of e2d's JSON state files. After a crash the file has the old
        content or the new one.

        :param record: a JSON object of at most 64 KiB.
        :raises DataDirectoryError: the disk fails; the old record is still there.
        """

        def write() -> None:
            with self._write_lock:
                write_record(self._directory, name, record)

        await self._run_in_pool(write)

    async def remove(self, name: str) -> None:
        """
        Remove one of e2d's JSON state files, if it exists.

        :raises DataDirectoryError: the disk fails.
        """

        def remove() -> None:
            with self._write_lock:
                remove_record(self._directory, name)

        await self._run_in_pool(remove)
