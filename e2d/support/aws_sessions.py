"""Creates the botocore sessions with which e2d gets credentials and reaches AWS."""

from __future__ import annotations

import ctypes
import os
import ssl
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from subprocess import TimeoutExpired

from botocore import credentials
from botocore.configprovider import ConfiguredEndpointProvider
from botocore.httpsession import get_cert_path
from botocore.session import Session

from e2d.support.files import refuse_pipes
from e2d.support.machine.host_cas import cas_in, host_cas
from e2d.support.processes import BlockingProcess

PROCESS_SECONDS = 60.0
"""Seconds until a ``credential_process`` is killed. botocore would wait for ever."""

_MFD_CLOEXEC = 1

_FILE_VARIABLES = (
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_CREDENTIAL_FILE",
    "REQUESTS_CA_BUNDLE",
)
"""These name files that botocore opens unchecked. It ignores a pipe in ``~/.aws``."""


class ProcessHung(OSError):
    """A ``credential_process`` was killed because it took too long."""


def create_session(profile: str | None = None) -> Session:
    """
    Create a session that trusts the host's CAs, and ends a ``credential_process`` that
    hangs. Blocks.

    :param profile: if one is given, botocore ignores keys in the environment.
    :raises OSError: a file with credentials or CAs is a pipe.
    """
    session = Session(profile=profile)
    refuse_pipes(
        *map(os.environ.get, _FILE_VARIABLES),
        session.get_config_variable("ca_bundle"),
        session.get_scoped_config().get("web_identity_token_file"),
    )
    session.lazy_register_component("credential_provider", partial(_chain, session))
    _trust_host_cas(session)
    return session


def configured_s3_endpoint(session: Session) -> str | None:
    """The endpoint of S3 that the variables or the profile name, if any. Blocks."""
    if session.get_config_variable("ignore_configured_endpoint_urls"):
        return None
    provider = ConfiguredEndpointProvider(
        session.full_config, session.get_scoped_config(), "s3"
    )
    return provider.provide() or None


class _LimitedProcess(BlockingProcess):
    def communicate(self, *_args: object, **_kwargs: object) -> tuple[bytes, bytes]:
        """Read all output, or raise `ProcessHung`."""
        try:
            return super().communicate(timeout=PROCESS_SECONDS)
        except TimeoutExpired:  # its text has the arguments, which may be secret
            raise ProcessHung(
                f"the AWS profile's credential_process did not finish in"
                f" {PROCESS_SECONDS:g} s; run it as e2d's user to see what it waits for"
            ) from None


def _chain(session: Session) -> credentials.CredentialResolver:
    """Build botocore's usual chain of providers, but with `_LimitedProcess`."""

    def process(profile: str) -> credentials.ProcessProvider:
        return credentials.ProcessProvider(
            profile, lambda: session.full_config, _LimitedProcess
        )

    class SourceProfiles(credentials.ProfileProviderBuilder):  # type: ignore[misc]  # botocore has no types
        def providers(self, profile_name: str, **options: object) -> object:
            """List the providers for the ``source_profile`` of a role."""
            usual = super().providers(profile_name, **options)
            return _replaced(usual, process(profile_name))

    chain = credentials.create_credential_resolver(session)
    profile = session.profile or "default"
    machine = map(chain.get_provider, ("container-role", "iam-role"))
    role = credentials.AssumeRoleProvider(
        load_config=lambda: session.full_config,
        client_creator=session.create_client,
        cache={},
        profile_name=profile,
        credential_sourcer=credentials.CanonicalNameCredentialSourcer(
            [credentials.EnvProvider(), *machine]
        ),
        profile_provider_builder=SourceProfiles(session),
    )
    chain.providers = _replaced(chain.providers, role, process(profile))
    return chain


def _replaced(usual: list[object], *own: object) -> list[object]:
    by_type = {type(provider): provider for provider in own}
    return [by_type.get(type(provider), provider) for provider in usual]


def _trust_host_cas(session: Session) -> None:
    """
    Add the host's CAs to botocore's, unless a CA bundle is configured.

    This includes the clients for STS and SSO. botocore takes only a single file.
    """
    configured = session.get_config_variable("ca_bundle")
    if configured is not None or "REQUESTS_CA_BUNDLE" in os.environ:
        return
    cas = cas_in(get_cert_path(True))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    botocore_cas = set(cas)
    for pem in sorted(set(host_cas(os.environ)) - botocore_cas):
        with suppress(ssl.SSLError):  # OpenSSL would refuse the whole file
            context.load_verify_locations(cadata=pem)
            cas.append(pem)
    if set(cas) != botocore_cas:
        with suppress(OSError, AttributeError):  # not Linux: botocore's own remain
            session.set_config_variable("ca_bundle", _file_with("\n".join(cas)))


@cache
def _file_with(text: str) -> str:
    """
    Write a text to a file in memory, and return the file's path.

    There may be no writable disk. The file stays open, since each client reads it.
    """
    # A Python that was built for an old C library has no `os.memfd_create`.
    path = f"/proc/self/fd/{ctypes.CDLL(None).memfd_create(b'cas', _MFD_CLOEXEC)}"
    Path(path).write_text(text, "ascii")
    return path
