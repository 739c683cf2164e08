"""The options and the output of ``e2d init``."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import click

from e2d.cli.init import compose, files, instructions, settings, store, this_machine
from e2d.cli.init.distributions import PLAIN, Distribution, distribution_of
from e2d.cli.init.service_needs import proxy_notes, service_needs
from e2d.cli.options import path_option
from e2d.cli.terminal import Failed, WrongUsage, print_plain, run_with_reactor
from e2d.cli.version import installed_password_refusal
from e2d.config import Configuration
from e2d.interfaces import IDaemonReactor, StoreError

_NO_STORE = "none"


@click.command()
@click.option("--name", metavar="NAME", help="The cluster's name. Default: e2d.")
@click.option(
    "--peers",
    metavar="A,B,C",
    help="The addresses of all machines. Default: a single node.",
)
@click.option(
    "--discovery",
    metavar="TYPE",
    help="Find the machines instead: aws/autoscaling-group, "
    + ", ".join(f"{kind}={value}" for kind, value in settings.DISCOVERY_VALUES.items())
    + ".",
)
@click.option(
    "--size",
    type=int,
    metavar="N",
    help="How many members the cluster has. Default: the number of peers.",
)
@click.option(
    "--network",
    metavar="SUBNET|INTERFACE",
    help="The network that the nodes use, such as 10.9.0.0/24 or wg0. Default: that of"
    " the peers, or else each machine's first.",
)
@click.option(
    "--store",
    "url",
    metavar="URL",
    help="Required. An empty place for the backups: s3://bucket/path/,"
    " az://container/path/, or a directory. For no backups, give none.",
)
@click.option(
    "--passwords",
    is_flag=True,
    help="Clients need a password instead of a certificate. Root's is generated.",
)
@click.option(
    "--agent", is_flag=True, help="Only back up the etcd that runs on this machine."
)
@click.option(
    "--take-over",
    is_flag=True,
    help="Let e2d run the etcd member of this machine. An agent's store and keys stay.",
)
@path_option(
    "--keys-from",
    metavar="DIR",
    help="With --take-over, on each further machine: the node/ of the first, for its"
    " store and keys.",
)
@path_option(
    "--out-dir",
    metavar="DIR",
    default=".",
    help="Where node/ and keep/ are written. Default: the current directory.",
)
def init(
    *,
    name: str | None,
    peers: str | None,
    discovery: str | None,
    size: int | None,
    network: str | None,
    url: str | None,
    passwords: bool,
    agent: bool,
    take_over: bool,
    keys_from: str | None,
    out_dir: str,
) -> None:
    """
    Write a secure configuration for a new cluster, a backup agent or a takeover.

    Run it once for the whole cluster. node/ is the same for every machine, and keep/
    has all that you need if they are lost. Nothing is overwritten or started. A
    cluster's store gets the object new-cluster.json, which permits the first start.

    Without --peers or --discovery, node/ is for one machine only. To add more later,
    run e2d scale there.

    --take-over is run on each machine of an existing cluster. It carries over the
    settings of the running etcd, or says why it cannot, and prints the steps.
    """
    of_a_cluster = (peers, discovery, size, network, passwords or None)
    if take_over:
        if agent or set(of_a_cluster) != {None}:
            raise WrongUsage(
                "--take-over takes only --store, --name, --keys-from and --out-dir"
            )
        from e2d.cli.init.take_over.command import write_take_over

        with _failing_with_store():
            write_take_over(name, url, keys_from, Path(out_dir))
    elif keys_from is not None:
        raise WrongUsage("--keys-from needs --take-over")
    else:
        _check_options(url, *of_a_cluster, agent=agent)
        _write_new(
            name=name,
            peers=peers,
            discovery=discovery,
            size=size,
            network=network,
            url=None if url == _NO_STORE else url,
            passwords=passwords,
            agent=agent,
            directory=Path(out_dir),
        )


def _write_new(
    *,
    name: str | None,
    peers: str | None,
    discovery: str | None,
    size: int | None,
    network: str | None,
    url: str | None,
    passwords: bool,
    agent: bool,
    directory: Path,
) -> None:
    """Write the directories of a new cluster or an agent, and print the steps."""
    project = None if agent else compose.project()
    if project and (directory / "keep").exists():
        compose.reuse_keys(directory, peers)
        print_plain(*compose.REUSED, *compose.next_steps(project))
        return
    files.refuse_existing(directory)
    with _failing_with_store():
        snapshot = {} if url is None else store.settings_for(url, directory)
    if agent:
        configure = partial(_configure_agent, name, snapshot)
        text, configuration, secrets, kubernetes = run_with_reactor(configure)
    else:
        kubernetes = None
        members = settings.members(peers, discovery, size)
        text = settings.cluster_text(
            name, members, snapshot, network, passwords=passwords
        )
        configuration = settings.checked(text)
        settings.require_peers_in_network(configuration)
        secrets = files.cluster_secrets(passwords=passwords)
        secrets["keep/README"] += (
            compose.readme(project, configuration)
            if project
            else instructions.about_backups(configuration)
        ).encode()
        if url is not None:
            run_with_reactor(partial(_try_store, configuration))
    with _failing_with_store():
        needs = service_needs(configuration)
    if needs is not None:
        secrets |= needs.files
        secrets["keep/README"] += instructions.needs_in_readme(needs).encode()
    machine = this_machine.examine(text)
    files.write(directory, text, secrets)
    notes = [
        *machine.notes(),
        *settings.peer_notes(configuration),
        *proxy_notes(configuration),
        *filter(None, [installed_password_refusal(configuration)]),
        *store.prepare(configuration),
    ]
    if project:  # the notes are about machines, and the container of init is none
        print_plain(*compose.next_steps(project))
        return
    print_plain(*(f"Note: {note}." for note in notes), "")
    if not agent:
        print_plain(*instructions.about_clients(secrets.get(files.CLIENT_CERT)), "")
    print_plain(*instructions.next_steps(directory, configuration, needs, kubernetes))
    if machine.client_hosts and not agent:
        print_plain(
            *instructions.client_step(machine.client_hosts, passwords=passwords)
        )


def _check_options(url: str | None, *of_a_cluster: object, agent: bool) -> None:
    if agent and set(of_a_cluster) != {None}:
        raise WrongUsage(
            "--agent takes no --peers, --discovery, --size, --network or --passwords"
        )
    if agent and url in {None, _NO_STORE}:
        raise WrongUsage("--agent needs --store, such as --store s3://bucket/path/")
    if url is None:
        raise WrongUsage(
            "--store is missing: give a place for the backups, such as --store"
            " s3://bucket/path/ or a directory, or --store none for no backups"
        )


@contextmanager
def _failing_with_store() -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        raise Failed(f"{error}. Nothing was written") from None


async def _configure_agent(
    name: str | None, snapshot: settings.Keys, reactor: IDaemonReactor
) -> tuple[str, Configuration, dict[str, bytes], Distribution | None]:
    """
    Build a backup agent's configuration, and return its text, its parsed form, its
    secret files, and the distribution if Kubernetes uses this etcd.

    Both etcd and the store are tested here, since a reactor runs only once.
    """
    from e2d.cli.init.local_etcd import agent_settings

    etcd, findings, has_kubernetes = await agent_settings(reactor)
    print_plain(*findings)
    distribution = distribution_of(str(etcd["caCert"]) if "caCert" in etcd else None)
    kubernetes = distribution if has_kubernetes or distribution != PLAIN else None
    secrets = files.agent_secrets(etcd, instructions.agent_readme(kubernetes))
    text = settings.agent_text(name, etcd, snapshot)
    configuration = settings.checked(text)
    await _try_store(configuration, reactor)
    return text, configuration, secrets, kubernetes


async def _try_store(configuration: Configuration, reactor: IDaemonReactor) -> None:
    print_plain(await store.try_store(reactor, configuration))
