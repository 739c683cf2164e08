"""Registers ``e2d`` as a twistd plugin."""

from twisted.application.service import ServiceMaker

from e2d.support.machine.linux import require_linux


class _LinuxServiceMaker(ServiceMaker):
    """A twistd plugin that requires Linux, but checks that only when it is run."""

    @property
    def options(self) -> object:
        """The class of the options. twistd asks for it before it runs e2d."""
        require_linux()
        return super().options


e2d = _LinuxServiceMaker("e2d", "e2d.tap", "Deploys and keeps alive etcd.", "e2d")
