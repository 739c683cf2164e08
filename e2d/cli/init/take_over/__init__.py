"""
``e2d init --take-over``, which writes the file with which e2d runs an existing member.

No setting of etcd is dropped in silence: it is carried over, or it stops the command.
One that cannot affect clients or data, such as the place of the log, gets a note.

``command.py`` joins the parts. ``earlier.py`` reads the file of an agent or of the
first node, ``flags.py`` translates etcd's flags, ``machine.py`` finds etcd's program
and files, and ``steps.py`` has the instructions.
"""
