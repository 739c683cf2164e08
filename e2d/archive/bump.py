"""
Raises the revision of a database, and marks all earlier revisions as compacted.

The result is that of ``etcdutl snapshot restore --bump-revision --mark-compacted``,
which the tools before 3.4.27 and 3.5.10 lack. etcd takes its revision from the last row
of the bucket ``key``, and carries out a scheduled compaction when it starts.
"""

from __future__ import annotations

from e2d.archive.bbolt.writer import BboltWriter
from e2d.archive.rows import REVISION_KEY


def bump_revision(file: BboltWriter, revision: int) -> None:
    """
    Raise an etcd database's revision, and mark the earlier revisions as compacted.

    The caller commits the transaction.

    :param revision: the new revision, greater than the current revision.
    :raises BboltError: the file is damaged.
    """
    stored = REVISION_KEY.pack(revision, b"_", 0)
    file.append_to(b"key").add([(stored, b"")])
    meta = {**dict(file.old.pairs(b"meta")), b"scheduledCompactRev": stored}
    file.replace(b"meta").add(sorted(meta.items()))
