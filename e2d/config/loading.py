"""
Loads a configuration from a file or a text, and reports all its errors at once.

Files are opened by the caller: this module has only the rules about them.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from json import detect_encoding
from typing import BinaryIO

from attrs import evolve, field, frozen

from e2d.config.building import HostFacts, address_settings, build
from e2d.config.checks import check
from e2d.config.configuration import Configuration
from e2d.config.document import MAXIMUM_BYTES, parse
from e2d.config.keys import BETA, KIND
from e2d.config.needs import EVERYTHING, Needs
from e2d.config.network import Listen
from e2d.config.original_flags import NO_FLAGS, OriginalFlags, given_settings
from e2d.config.own_address import AddressSettings
from e2d.config.portable import relative_keys, resolve_paths
from e2d.config.problems import ConfigProblem, ConfigurationError, Place, ProblemLog
from e2d.config.settings import Given, Settings, is_for_agent, read_settings
from e2d.config.writing import in_one_line
from e2d.formats.text_files import text_of

DEFAULT_FILE = "config.yaml"
"""The configuration file to look for in the working directory if none is named."""

STANDARD_INPUT = "-"

_WITHOUT_FILE = f"apiVersion: {BETA}"


@frozen(kw_only=True)
class Loaded:
    """
    A loaded configuration, with the warnings about it.

    :param source: the file's name, or a label if there is no file.
    :param warnings: the warnings, in the order of the configuration's text.
    :param notice: a line that shows which configuration keys correspond to the given
        flags and environment variables of Go e2d; "" if none were given.
    :param ignored: errors in keys that the caller does not need.
    :param relative_keys: the keys whose paths depend on the working directory.
    :param on_host: loads the same text again, with other facts about the host.
    """

    configuration: Configuration
    warnings: tuple[ConfigProblem, ...]
    source: str
    notice: str = ""
    ignored: tuple[ConfigProblem, ...] = ()
    relative_keys: tuple[str, ...] = field(default=(), eq=False)
    address_settings: AddressSettings = field(eq=False)
    on_host: Callable[[HostFacts], Loaded] = field(eq=False)


def load(
    text: str,
    *,
    source: str,
    host: HostFacts,
    original: OriginalFlags = NO_FLAGS,
    needs: Needs = EVERYTHING,
    directory: str | None = None,
) -> Loaded:
    """
    Read a configuration.

    :param text: YAML, or JSON, which is YAML.
    :param source: what messages call the text: a file's name.
    :param host: the facts about this host that the configuration depends on.
    :param original: Go e2d's flags and environment variables, which fill in keys that
        the text does not give.
    :param needs: the keys that the caller reads; others may have any value.
    :param directory: the file's directory, if the text is from a file.
    :raises ConfigurationError: with every error that concerns the keys in ``needs``.
    """
    findings = ProblemLog(source)
    root = parse(text, findings)
    if root is None:
        raise ConfigurationError(findings.errors())
    if is_for_agent(root) and original.texts:
        findings.warn(None, "", "a backup agent ignores Go e2d's flags and variables")
    given = {} if is_for_agent(root) else given_settings(original, findings)
    settings = read_settings(root, findings, given)
    if settings.get("portable"):
        resolve_paths(settings, directory, findings)
    _apply_listen_flag(settings, original.flags.get("listen"))
    if "insecure" in original.flags and not settings.is_agent:
        settings.values.setdefault("insecure", True)
    configuration = build(settings, host, findings)
    check(settings, configuration, findings)
    errors = findings.errors()
    if stopping := [error for error in errors if needs.stopped_by(error)]:
        raise ConfigurationError(stopping)
    if not configuration.gossip_ring.enabled:
        given = {key: node for key, node in given.items() if key != "gossipAddr"}
    _warn_of_unused(given, settings, findings)
    return Loaded(
        configuration=configuration,
        warnings=findings.warnings(),
        source=source,
        notice=_notice(given, settings),
        ignored=errors,
        relative_keys=relative_keys(settings),
        address_settings=address_settings(settings),
        on_host=lambda other: load(
            text,
            source=source,
            host=other,
            original=original,
            needs=needs,
            directory=directory,
        ),
    )


def _apply_listen_flag(settings: Settings, flag: str | None) -> None:
    """The Compose file always gives ``--listen``, so a file overrides it silently."""
    if flag and not (settings.is_agent or settings.given("network")):
        settings.values.setdefault("listen", Listen(flag))


def _warn_of_unused(given: Given, settings: Settings, findings: ProblemLog) -> None:
    unused = []
    for key, node in given.items():
        place = settings.place(key)
        if place is not None and not place.origin:
            unused.append(f"{node.place.origin} (`{key}`)")
    if unused:
        findings.warn(None, "", f"this file takes precedence over {', '.join(unused)}")


def _notice(given: Given, settings: Settings) -> str:
    used = [key for key, node in given.items() if settings.place(key) == node.place]
    if not used:
        return ""
    origins = dict.fromkeys(given[key].place.origin for key in used)
    written = in_one_line((key, settings.get(key)) for key in used)
    return f"{', '.join(origins)}: the equivalent in a configuration file is {written}"


def default(
    host: HostFacts, original: OriginalFlags = NO_FLAGS, needs: Needs = EVERYTHING
) -> Loaded:
    """
    The configuration that e2d uses without a file: by default one node, on loopback
    only.

    The defaults are those of the newest version of the configuration format. If
    ``original`` has any flags or environment variables of Go e2d, then Go e2d's
    defaults apply.
    """
    if original.texts:
        text = f"kind: {KIND}"
        source = "flags and variables"
        return load(text, source=source, host=host, original=original, needs=needs)
    if "insecure" not in original.flags:
        # Also for a member with another address: its forgotten file may have had TLS.
        host = evolve(host, host_ip="127.0.0.1", choose_address=None)
    return load(_WITHOUT_FILE, source="defaults", host=host, original=original)


def read_configuration(
    path: str | None,
    *,
    opener: Callable[[str], BinaryIO],
    standard_input: BinaryIO,
    host: HostFacts,
    original: OriginalFlags = NO_FLAGS,
    needs: Needs = EVERYTHING,
) -> Loaded:
    """
    Read the configuration from the file that a command line names.

    :param path: a file, ``-`` for standard input, None for ``config.yaml`` if there
        is one, else no file at all: a single node on loopback.
    :param opener: opens a file for reading bytes, as the built-in ``open`` does.
    :param standard_input: read only for ``-``.
    :param original: flags and variables, for keys that the file does not give.
    :param needs: as for `load`.
    :raises ConfigurationError: also for a file that was named and is not there.
    """
    load_text = partial(load, host=host, original=original, needs=needs)
    if path == STANDARD_INPUT:
        return load_text(_read(standard_input, "<stdin>"), source="<stdin>")
    name = DEFAULT_FILE if path is None else path
    try:
        with opener(name) as stream:
            text = _read(stream, name)
        return load_text(text, source=name, directory=host.directory_of(name))
    except FileNotFoundError:
        if path is None:
            return default(host, original, needs)
        raise _unusable(name, "there is no such file") from None
    except IsADirectoryError:
        raise _unusable(
            name, "this is a directory", "give the path of the configuration file"
        ) from None
    except PermissionError:
        if path is None:
            raise _unusable(
                name,
                "no permission to read it, or to look for it in the working directory",
                "use -c FILE, or run the command in a directory that you can read",
            ) from None
        raise _unusable(name, "no permission to read it") from None
    except OSError as error:
        raise _unusable(name, f"it can't be read: {error.strerror}") from None


def _read(stream: BinaryIO, source: str) -> str:
    content = stream.read(MAXIMUM_BYTES + 1)
    if len(content) > MAXIMUM_BYTES:
        limit = f"the file is larger than the limit of {MAXIMUM_BYTES >> 20} MiB"
        raise _unusable(source, limit)
    encoding = detect_encoding(content)
    try:
        content.decode(encoding)
    except UnicodeDecodeError as error:
        before = text_of(error.object[: error.start])
        place = Place(before.count("\n") + 1, len(before) - before.rfind("\n"))
        byte = error.object[error.start]
        # Leave out a suffix such as the byte order: "utf-16-le" is shown as "UTF-16".
        name = "-".join(encoding.upper().split("-")[:2])
        raise _unusable(
            source,
            f"the file is not valid {name}: it has the byte 0x{byte:02x}",
            "save it as UTF-8",
            place,
        ) from None
    return text_of(content)


def _unusable(
    source: str, message: str, suggestion: str = "", place: Place | None = None
) -> ConfigurationError:
    problem = ConfigProblem(
        source=source, place=place, key="", message=message, suggestion=suggestion
    )
    return ConfigurationError([problem])
