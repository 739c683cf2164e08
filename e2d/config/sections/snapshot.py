"""``snapshot``: backups, and the URLs of places where they are kept."""

from __future__ import annotations

import json
import re
from enum import Enum
from hashlib import sha256

from attrs import frozen

from e2d.advice.masking import MASK, masked_query
from e2d.config.document import Node, Scalar
from e2d.config.keys import ALPHA, Shared, key, moved_to
from e2d.config.kinds import (
    PATH,
    Boolean,
    Choice,
    Integer,
    Kind,
    ListOf,
    SecretText,
    StringMap,
    Text,
    Written,
    placeholder_refusal,
)
from e2d.config.problems import Place, ProblemLog, quoted
from e2d.config.quantities import Duration, Size
from e2d.config.secret import Secret
from e2d.model.summary import Cautious

ROLE_SESSION_NAME = "RoleSessionName"
"""The only name in ``snapshot.extraArgs`` that means anything."""

DEFAULT_INTERVAL = 60.0
"""The default seconds between two snapshots, unless the change log allows more."""

_MAXIMUM_URL = 2048
_SCHEMES = ("file://", "s3://", "http://", "https://")
_OTHER_SCHEME = re.compile(
    r"([a-z][a-z0-9+.-]{0,31})://(?=\S)[^\s/@]*(/\S*)?", re.ASCII
)
_BUCKET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}", re.ASCII)


def url_problem(url: str) -> tuple[str, str]:
    """
    Check the URL of a snapshot store by the rules of Go e2d.

    :return: what is wrong and what to write instead; twice "" for a valid URL.
    """
    scheme, separator, rest = url.partition("://")
    if scheme != "file" and "@" in rest.partition("/")[0]:
        return (
            "contains credentials",
            "leave them to the environment or the host's role",
        )
    if f"{scheme}{separator}" not in _SCHEMES:
        return "has an unsupported scheme", (
            "write `file:///path`, `s3://bucket/path`, `az://container/path` or "
            "`https://<region>.digitaloceanspaces.com/<bucket>/path`"
        )
    if len(url) > _MAXIMUM_URL or not url.isprintable() or " " in url:
        return "is not a URL", ""
    if scheme == "file":
        missing = ("names no file", "write `file:///path/to/snapshots/`")
        return ("", "") if rest else missing
    return _remote_problem(scheme, rest)


def _remote_problem(scheme: str, rest: str) -> tuple[str, str]:
    host, _, path = rest.partition("/")
    if "?" in rest or "#" in rest:
        return "has a query or a fragment", "end it with the path"
    if scheme == "s3":
        return _bucket_problem(host)
    if "digitaloceanspaces" not in host:
        hint = "use `s3://bucket/path` for S3, or `az://container/path` for Azure"
        return "is not a DigitalOcean Space", hint
    return _bucket_problem(path.partition("/")[0])


def _bucket_problem(bucket: str) -> tuple[str, str]:
    if not bucket:
        return "names no bucket", ""
    if _BUCKET.fullmatch(bucket) is None:
        return f"names a bucket {quoted(bucket)}, which is not a valid bucket name", ""
    return "", ""


def other_scheme(url: str) -> str | None:
    """
    The scheme of a snapshot store's URL if it is not built in, and so needs a plugin;
    else None.
    """
    found = _OTHER_SCHEME.fullmatch(url)
    if found is None or f"{found[1]}://" in _SCHEMES:
        return None
    return found[1]


def refuse_url(url: str, place: Place | None, key: str, findings: ProblemLog) -> None:
    """Report why a snapshot store's URL is invalid, without showing its credentials."""
    problem, hint = url_problem(url)
    shown = quoted(re.sub("//[^/]*@", "//***@", re.sub(r"(?s)\?.+", "?***", url)))
    findings.error(place, key, f"`{key}`: {shown} {problem}", hint)


@frozen
class StoreUrl(Kind[str]):
    """The type of a configuration value that is the URL of a snapshot store."""

    words = "a URL that starts with `file://`, `s3://`, `az://` or `https://`"

    def parse(self, node: Node, key: str, findings: ProblemLog) -> str | None:
        """
        Parse the URL of a snapshot store. Credentials in it are refused, and the
        message does not repeat them.
        """
        text = node.value if isinstance(node, Scalar) else None
        if not isinstance(text, str):
            raise self.refusal(node, key)
        if f"?{MASK}" in text:
            raise placeholder_refusal(key)
        if other_scheme(text) or not url_problem(text)[0]:
            return text  # building checks whether a plugin serves it
        refuse_url(text, node.place, key, findings)
        return None

    def write(self, value: object) -> Written:
        """Write the URL. Its query is secret, since a plugin may expect a token."""
        return Secret(str(value), masked_query(str(value)))

    def schema(self) -> dict[str, object]:
        """The JSON Schema of a store's URL, with a pattern for each scheme."""
        return {
            "type": "string",
            "anyOf": [
                {"pattern": "^file://."},
                {"pattern": "^s3://[^/@?#]+[^?#]*$"},
                {"pattern": "^https?://[^/@]*digitaloceanspaces[^/@]*/[^/?#]+"},
                {"pattern": "^(?!file:|s3:|https?:)[a-z][a-z0-9+.-]*://(?![^/]*@)."},
            ],
        }


class Compression(Enum):
    """How snapshots are compressed."""

    NONE = "none"
    GZIP = "gzip"
    ZSTD = "zstd"


class ServerEncryption(Enum):
    """The values of the header ``x-amz-server-side-encryption``."""

    AES256 = "AES256"
    KMS = "aws:kms"


def _count(counted: str) -> Integer:
    return Integer(minimum=0, maximum=10_000, counted=counted)


@frozen(kw_only=True)
class Retention:
    """The rules for keeping snapshots. A snapshot stays if any rule selects it."""

    last: int = key(
        "snapshot.retention.last",
        _count("snapshots"),
        default=10,
        old=1,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="How many of the newest snapshots are kept. Those that an operator has"
        " saved or kept are counted apart from e2d's own.",
    )
    hourly: int = key(
        "snapshot.retention.hourly",
        _count("hours"),
        default=24,
        old=0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how many hours the newest snapshot of each is kept.",
    )
    daily: int = key(
        "snapshot.retention.daily",
        _count("days"),
        default=7,
        old=0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how many days the newest snapshot of each is kept.",
    )
    weekly: int = key(
        "snapshot.retention.weekly",
        _count("weeks"),
        default=0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how many weeks the newest snapshot of each is kept.",
    )
    monthly: int = key(
        "snapshot.retention.monthly",
        _count("months"),
        default=0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how many months the newest snapshot of each is kept.",
    )
    yearly: int = key(
        "snapshot.retention.yearly",
        _count("years"),
        default=0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how many years the newest snapshot of each is kept.",
    )


@frozen(kw_only=True)
class Drills:
    """The settings for drills."""

    enabled: bool = key(
        "snapshot.drill.enabled",
        Boolean(),
        default=True,
        old=False,
        shared=Shared.YES,
        cautious=Cautious.ON,
        about="A follower tests backups by restoring them into a scratch directory.",
    )
    interval: float = key(
        "snapshot.drill.interval",
        Duration(minimum=1.0),
        default=24 * 3600.0,
        about="The time from one drill to the next.",
    )
    every: int | None = key(
        "snapshot.drill.every",
        Integer(minimum=1, maximum=1_000_000, counted="snapshots"),
        default=500,
        none_word="none",
        about="A drill is also due after so many snapshots.",
    )
    delay: float = key(
        "snapshot.drill.delay",
        Duration(minimum=1.0),
        default=600.0,
        about="How long after its start, or after a restore, a node runs no drills.",
    )
    timeout: float = key(
        "snapshot.drill.timeout",
        Duration(minimum=1.0),
        default=3 * 3600.0,  # six passes over 8 GB at 10 MB/s take 80 minutes
        about="A drill fails if fetching, checking and restoring take longer.",
    )


@frozen(kw_only=True)
class Continuous:
    """The settings for the change log, which backs up changes between snapshots."""

    enabled: bool = key(
        "snapshot.continuous.enabled",
        Boolean(),
        default=True,
        old=False,
        shared=Shared.YES,
        cautious=Cautious.ON,
        about="Whether the changes between snapshots are stored too.",
    )
    interval: float = key(
        "snapshot.continuous.interval",
        Duration(minimum=0.2, maximum=60.0),
        default=1.0,
        shared=Shared.YES,
        cautious=Cautious.MAJORITY,
        about="How often they are stored, if there are any.",
    )
    keep: float = key(
        "snapshot.continuous.keep",
        Duration(minimum=60.0),
        default=86400.0,
        shared=Shared.YES,
        cautious=Cautious.LONGER,
        about="For how long each revision can be restored.",
    )


@frozen(kw_only=True)
class S3Options:
    """The settings for reaching an S3 bucket. None leaves a setting to ``boto3``."""

    endpoint: str | None = key(
        "snapshot.s3.endpoint",
        Text(
            words="a URL such as `https://s3.example.org`",
            pattern=r"https?://[^\s@?#]+",
        ),
        default=None,
        default_words="Amazon's, or what `AWS_ENDPOINT_URL_S3` says",
        shared=Shared.YES,
        cautious=Cautious.MAJORITY,
        about="The URL of an S3-compatible store.",
    )
    region: str | None = key(
        "snapshot.s3.region",
        Text(words="a region such as `eu-west-1`", pattern=r"[A-Za-z0-9-]+"),
        default=None,
        default_words="from `AWS_REGION`, from `~/.aws/config`, or the instance's",
        about="The bucket's region.",
    )
    path_style: bool | None = key(
        "snapshot.s3.pathStyle",
        Boolean(),
        default=None,
        default_words="`true` with `snapshot.s3.endpoint`",
        about="Whether URLs have the bucket's name in the path, not in the host's "
        "name.",
    )
    profile: str | None = key(
        "snapshot.s3.profile",
        Text(words="a profile's name", pattern=r"[!-~]{1,256}"),
        default=None,
        about="The profile in `~/.aws` that has the credentials. Keys in the "
        "environment are then ignored.",
    )
    role: str | None = key(
        "snapshot.s3.role",
        Text(words="a role's ARN", pattern=r"arn:[^\s]+"),
        default=None,
        about="A role to be assumed (STS) with the credentials that are found.",
    )
    sse: ServerEncryption | None = key(
        "snapshot.s3.sse",
        Choice(choices=ServerEncryption),
        default=None,
        default_words="the bucket's default",
        shared=Shared.YES,
        cautious=Cautious.ON,
        about="How the store is asked to encrypt each object, for buckets whose policy "
        "demands that.",
    )
    kms_key_id: str | None = key(
        "snapshot.s3.kmsKeyId",
        Text(words="a KMS key's ARN, ID or alias", pattern=r"[!-~]{1,2048}"),
        default=None,
        default_words="the store's own key",
        shared=Shared.YES,
        cautious=Cautious.SAME_KEY,
        about="The key for `snapshot.s3.sse: aws:kms`.",
    )


@frozen(kw_only=True, field_transformer=moved_to("snapshot.copy.retention"))
class CopyRetention(Retention):
    """
    The rules for keeping snapshots in the second store, which backups are copied to.
    """


@frozen(kw_only=True, field_transformer=moved_to("snapshot.copy.s3"))
class CopyS3Options(S3Options):
    """The S3 settings of the second store, which backups are copied to."""


def store_id(url: str | None, s3: S3Options) -> str:
    """A digest of a store's address, as the inventory of backups has it."""
    return sha256(json.dumps((url, s3.endpoint)).encode()).hexdigest()[:16]


@frozen(kw_only=True)
class Copy:
    """A second store, to which the backups are copied."""

    file: str | None = key(
        "snapshot.copy.file",
        StoreUrl(),
        default=None,
        default_words="no copy",
        shared=Shared.YES,
        cautious=Cautious.ON,
        about="Where the copy is kept: a URL as for `snapshot.file`.",
    )
    interval: float = key(
        "snapshot.copy.interval",
        Duration(minimum=1.0),
        default=300.0,
        about="How often the daemon or agent copies what is new.",
    )
    retention: CopyRetention = CopyRetention()
    s3: CopyS3Options = CopyS3Options()


@frozen(kw_only=True)
class Snapshots:
    """The settings for backups: the ``snapshot`` section of the configuration."""

    file: str | None = key(
        "snapshot.file",
        StoreUrl(),
        default=None,
        default_words="no snapshots",
        zero_is_default=True,
        since=ALPHA,
        shared=Shared.YES,
        cautious=Cautious.MAJORITY,
        about="Where snapshots are kept: `file://<path>`, `s3://<bucket>[/path]`, "
        "`az://<account>.blob.core.windows.net/<container>[/path]` or "
        "`https://<region>.digitaloceanspaces.com/<bucket>[/path]`.",
    )
    interval: float | None = key(
        "snapshot.interval",
        Duration(minimum=1.0, zero=True),
        default=None,
        old=DEFAULT_INTERVAL,
        default_words="`1h` while the change log works on all nodes, else `1m`",
        zero_is_default=True,
        since=ALPHA,
        shared=Shared.YES,
        cautious=Cautious.MAJORITY,
        about="How often a snapshot is taken if anything changed.",
    )
    compression: Compression = key(
        "snapshot.compression",
        Choice(
            choices=Compression,
            booleans={False: Compression.NONE, True: Compression.ZSTD},
        ),
        old_kind=Choice(
            choices=Compression,
            booleans={False: Compression.NONE, True: Compression.GZIP},
        ),
        default=Compression.ZSTD,
        old=Compression.NONE,
        since=ALPHA,
        about="How snapshots are compressed. `true` is `zstd`, and `gzip` in v1alpha1.",
    )
    encryption: bool | None = key(
        "snapshot.encryption",
        Boolean(),
        default=None,
        default_words="in v1beta1, `true` if a backup key or passphrase decrypts",
        since=ALPHA,
        shared=Shared.YES,
        cautious=Cautious.ENCRYPTED,
        about="Snapshots are encrypted for the CA's key, and for the keys in "
        "`snapshot.keyFiles` and `snapshot.passphraseFile`. At least one of them "
        "is needed. Without a value, unencrypted backups go on and encrypted ones "
        "stop; only a v1alpha1 file begins new ones, unencrypted.",
    )
    retention: Retention
    continuous: Continuous
    drill: Drills
    s3: S3Options
    copy: Copy = Copy()
    key_files: tuple[str, ...] = key(
        "snapshot.keyFiles",
        ListOf(item=PATH, what="paths", single=True),
        default=(),
        shared=Shared.YES,
        cautious=Cautious.SAME_KEY,
        about="Files of further keys that decrypt snapshots: a public key or "
        "certificate (PEM), whose private key is kept elsewhere; a private key; "
        "or a secret of 32 bytes in hexadecimal or base64.",
    )
    passphrase_file: str | None = key(
        "snapshot.passphraseFile",
        PATH,
        default=None,
        shared=Shared.YES,
        cautious=Cautious.SAME_KEY,
        about="A file whose first line is a passphrase that decrypts and signs "
        "snapshots.",
    )
    limit_rate: int | None = key(
        "snapshot.limitRate",
        Size(minimum=1024, per=" per second"),
        default=None,
        none_word="none",
        about="The highest rate at which snapshots are uploaded.",
    )
    extra_args: tuple[tuple[str, str], ...] = key(
        "snapshot.extraArgs",
        StringMap(what="names to values"),
        default=(),
        since=ALPHA,
        about="`RoleSessionName`: the name of the session in which `snapshot.s3.role` "
        "is assumed.",
    )
    signing_key: Secret | None = key(
        "snapshot.signingKey",
        SecretText(words="a secret"),
        default=None,
        default_words="derived from the CA's key",
        shared=Shared.SECRET,
        cautious=Cautious.SIGNED,
        about="A secret with which backups are signed, so that e2d notices if they are"
        " edited.",
    )
    signing_key_file: str | None = key(
        "snapshot.signingKeyFile",
        PATH,
        default=None,
        shared=Shared.YES,
        cautious=Cautious.SIGNED,
        about="A file whose first line is that key, instead of `snapshot.signingKey`.",
    )

    @property
    def shortest_interval(self) -> float:
        """The seconds between two snapshots when the change log is not in use."""
        return self.interval or DEFAULT_INTERVAL

    @property
    def role_session_name(self) -> str | None:
        """The name of the STS session in which S3 is reached."""
        return dict(self.extra_args).get(ROLE_SESSION_NAME)
