"""
``e2d init``, which writes a configuration with its keys.

It needs no daemon, and starts nothing. ``command.py`` takes these steps:

1. For an agent, ``local_etcd.py`` finds this machine's etcd, and how to reach it.
   ``distributions.py`` has what differs between kubeadm, k3s and RKE2.
2. ``settings.py`` makes the text of the configuration, and checks it.
3. ``store.py`` tests the store, and leaves the permit for the first cluster there.
   ``service_needs.py`` finds which of the user's variables the service lacks.
4. Only then does ``files.py`` write the configuration and the keys.
   ``instructions.py`` has the next steps.

``take_over/`` uses these parts for ``--take-over``. ``permit.py`` writes the permit
later, for ``e2d recover --new-cluster``.
"""
