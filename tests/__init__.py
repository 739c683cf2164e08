"""The tests, a package for each of e2d's."""

import atexit
import gc
import os

from tests import lost_commands, prose

# With the default of 700, collecting garbage takes a tenth of the time of the tests.
gc.set_threshold(50_000)
atexit.register(gc.freeze)
lost_commands.install()
prose.note_reads()
os.environ["LIBMOUNT_FSTAB"] = os.devnull  # no test depends on the machine's
