"""Finds the provider of a ``discovery.type``, among e2d's own and Twisted's plugins."""

from __future__ import annotations

from pkgutil import resolve_name

from e2d.discovery.context import ProviderContext
from e2d.interfaces import DiscoveryFailed, IDiscovery, IDiscoveryPlugin

BUILT_IN = {
    "aws/autoscaling-group": "e2d.discovery.aws.providers:AutoScalingGroup",
    "aws/tags": "e2d.discovery.aws.providers:TaggedInstances",
    "digitalocean/tags": "e2d.discovery.digitalocean:TaggedDroplets",
    "dns": "e2d.discovery.dns:DNSRecords",
    "exec": "e2d.discovery.program:PeersProgram",
    "file": "e2d.discovery.file:peers_file",
}
"""
The import paths of the built-in discovery providers, by ``discovery.type``.

Each path names a callable that creates the provider. Only the provider in use is
imported.
"""


def plugins() -> dict[str, IDiscoveryPlugin]:
    """Load the installed discovery plugins, by name. Blocks."""
    # Imported late, because few configurations need it.
    from twisted.plugin import getPlugins  # noqa: PLC0415

    return {plugin.name: plugin for plugin in getPlugins(IDiscoveryPlugin)}


def make_provider(context: ProviderContext) -> IDiscovery:
    """
    Import and create the configured discovery provider. Blocks.

    :raises DiscoveryFailed: that is not possible now.
    """
    name = context.settings.type or ""
    if name in BUILT_IN:
        return IDiscovery(resolve_name(BUILT_IN[name])(context))
    plugin = plugins().get(name)
    if plugin is None:
        raise DiscoveryFailed(
            f"no plugin provides the discovery type {name}",
            remedy="install the plugin, or correct discovery.type",
        )
    return IDiscovery(plugin.make(context))
