"""
A seeded state machine that holds the real backup services against the truth.

``states`` and ``truth`` know what each cluster held at each moment, and share no
reasoning with e2d. ``etcd`` and ``stores`` are what the services talk to, ``product``
and ``questions`` wire the services, ``moves`` disturb a ``world``, and ``oracle`` and
``promises`` judge the answers after each move. To run seeds::

    python -m simulation.backups 0 5000
    python -m simulation.backups 0 200 --moves clone writer store
"""
