"""``e2d discover``: shows the machines that the discovery provider finds."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click
from attrs import asdict, evolve

from e2d.cli.config import file_option, file_or_default, json_option, load_or_refuse
from e2d.cli.terminal import Failed, WrongUsage, print_json, run_with_reactor
from e2d.config.needs import DISCOVER
from e2d.status.text import format_count, printable

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.interfaces import IDaemonReactor


@click.command()
@file_option
@click.option(
    "--instance",
    "watched",
    metavar="ID",
    multiple=True,
    help="Also ask whether this instance was terminated.",
)
@json_option
def discover(path: str | None, watched: Sequence[str], *, as_json: bool) -> None:
    """
    Query the provider in discovery.type, and show the machines and the calls made.

    This needs no daemon, and uses the credentials of whoever runs it. The exit code is
    1 if the provider refuses or can't be reached.
    """
    loaded = load_or_refuse(file_or_default(path), DISCOVER)
    if not loaded.configuration.discovery.is_asked:
        raise WrongUsage(
            f"no discovery provider is configured in {loaded.source}; use -c to give "
            "a file that sets discovery.type and the key that this type needs"
        )
    answer = run_with_reactor(
        lambda reactor: _ask(reactor, loaded.configuration, watched)
    )
    if as_json:
        print_json(answer)
    else:
        _print(answer)
    if answer["problem"] is not None:
        kind = "refused" if answer["refused"] else "no answer"
        raise Failed(f"{answer['source']}: {kind}: {answer['problem']}")


async def _ask(
    reactor: IDaemonReactor, configuration: Configuration, watched: Sequence[str]
) -> dict[str, Any]:
    from e2d.discovery.building import provider_context
    from e2d.discovery.documents import instance_document
    from e2d.discovery.providers import make_provider
    from e2d.discovery.service import look_up
    from e2d.interfaces import DiscoveryFailed, DiscoveryRefused

    answer: dict[str, Any] = {
        "source": configuration.discovery.type,
        "instances": None,
        "problem": None,
        "refused": False,
        "calls": [],
    }
    threads, context = provider_context(reactor, configuration)
    context = evolve(context, on_call=lambda call: answer["calls"].append(asdict(call)))
    threads.startService()
    try:
        source = await context.run_in_pool(lambda: make_provider(context))
        answer["source"] = source.label
        instances = await look_up(source, watched, reactor)
        answer["instances"] = [instance_document(instance) for instance in instances]
    except DiscoveryFailed as failed:
        answer |= {
            "problem": failed.with_output,
            "refused": isinstance(failed, DiscoveryRefused),
        }
    finally:
        threads.stopService()
    return answer


def _print(answer: dict[str, Any]) -> None:
    for call in answer["calls"]:
        click.echo(
            printable(
                f"{call['seconds'] * 1000:5.0f} ms  {call['what']}: {call['outcome']}"
            )
        )
    instances = answer["instances"]
    if instances is None:
        return
    count = format_count(len(instances), "machine") if instances else "nobody"
    click.echo(printable(f"{answer['source']}: {count}"))
    for instance in instances:
        row = (
            f"  {instance['address'] or 'no address':21}  {instance['state']:7} "
            f" {instance['id'] or ''}"
        )
        click.echo(
            printable(row.rstrip() + ("  (this one)" if instance["self"] else ""))
        )
