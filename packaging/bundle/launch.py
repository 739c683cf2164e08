"""The second half of a launcher: ``launch.py NAME RUNTIME INVOKED_AS ARGUMENT...``."""

import sys

name = sys.argv[1]
# `e2d reexec` executes sys.argv[0], whose link may lead to a newer release by then.
del sys.argv[:3]
try:
    # For ps, pgrep and the journal, which would show "python3".
    with open("/proc/self/comm", "wb") as file:
        file.write(name.encode())
except OSError:
    pass

if name == "twistd":
    from twisted.scripts.twistd import run

    run()
else:
    from e2d.cli import main

    main()
