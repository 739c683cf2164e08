"""Tells twistd that there is an ``e2d``."""

from twisted.application.service import ServiceMaker

from e2d.support.linux import require_linux


class _LinuxServiceMaker(ServiceMaker):
    """Refuses other systems, but only when it is the plugin that twistd runs."""

    @property
    def options(self) -> object:
        """The class of the options. twistd imports the daemon by asking for it."""
        require_linux()
        return super().options


e2d = _LinuxServiceMaker("e2d", "e2d.tap", "Deploys and keeps alive etcd.", "e2d")
