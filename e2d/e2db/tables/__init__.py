"""
Tables in etcd: their schemas, the changes of their rows, and migrations.

All of e2db is coroutines that wait through a ``Runtime``, which blocks or uses txaio.
A row is written in these steps:

1. ``Table.update`` hands its work to a scope: ``Autocommit`` makes a transaction and
   repeats it after conflicts, ``Explicit`` uses the program's.
2. ``Rows.update`` reads the row. ``Layout`` gives the keys and values of the row and
   its indexes.
3. ``STM`` collects these writes, and an ``Expectation`` for each read, unique value
   and lock.
4. ``Committer`` sends them as one transaction, and finds out what happened if the
   reply is lost.
5. ``Restores`` sees the header of each reply, and so notices a restore.
6. If the member fails, ``Search`` probes the given addresses and those that the
   ``Follower`` has learned.
"""
