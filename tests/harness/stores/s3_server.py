"""Runs SeaweedFS on loopback: a real S3 service that checks signatures."""

from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
import tempfile
from base64 import b64encode
from contextlib import suppress
from functools import cache
from pathlib import Path

import boto3
from attrs import frozen
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.harness.children import dying_with_parent
from tests.harness.ports import free_ports
from tests.harness.watching import until

__all__ = ["CREDENTIALS", "ROLE", "S3Server", "s3_missing", "shared_s3", "start_s3"]

ROOT = Path(__file__).resolve().parents[3]
REGION = "us-east-1"

CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": "reader-and-writer",
    "AWS_SECRET_ACCESS_KEY": "s3cret",
    # No test may ask an address that only clouds have.
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
"""The environment of who may do everything there."""

ROLE = "arn:aws:iam::000000000000:role/saver"
"""Whoever has credentials may assume it, and do everything."""


@cache
def _binary() -> str | None:
    built = ROOT / "build/seaweedfs/bin/weed"
    return str(built) if built.exists() else shutil.which("weed")


def s3_missing() -> str | None:
    """Why tests of S3 are skipped."""
    return None if _binary() else "no SeaweedFS: run scripts/fetch seaweedfs"


@frozen
class S3Server:
    """
    A server that runs.

    :param endpoint: its URL.
    """

    endpoint: str

    def client(self) -> object:
        """Of ``boto3``, that may do everything."""
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            region_name=REGION,
            aws_access_key_id=CREDENTIALS["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=CREDENTIALS["AWS_SECRET_ACCESS_KEY"],
            config=Config(s3={"addressing_style": "path"}),
        )

    def bucket(self) -> str:
        """The name of a new one."""
        name = f"backups-{os.urandom(4).hex()}"
        self.client().create_bucket(Bucket=name)
        return name

    def locked_bucket(self) -> str:
        """The name of a new one, whose versions nobody can delete for a day."""
        name = f"locked-{os.urandom(4).hex()}"
        client = self.client()
        client.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        client.put_object_lock_configuration(Bucket=name, ObjectLockConfiguration=lock)
        return name

    def keep_versions(self, bucket: str) -> None:
        """Turn its versioning on."""
        self.client().put_bucket_versioning(
            Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )

    def delete_all(self, bucket: str, part: str = "") -> None:
        """Delete the objects with this in their names, as ``aws s3 rm`` does."""
        client = self.client()
        for page in client.get_paginator("list_objects_v2").paginate(Bucket=bucket):
            for found in page.get("Contents", ()):
                if part in found["Key"]:
                    client.delete_object(Bucket=bucket, Key=found["Key"])

    def keep_everything(self, bucket: str) -> None:
        """Nobody may remove anything from it any more."""
        statement = {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:DeleteObject",
            "Resource": f"arn:aws:s3:::{bucket}/*",
        }
        policy = {"Version": "2012-10-17", "Statement": [statement]}
        self.client().put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))

    def keys(self) -> dict[str, object]:
        """Of ``snapshot.s3``."""
        return {"endpoint": self.endpoint, "region": REGION, "pathStyle": True}


def _roles() -> dict[str, object]:
    """See https://github.com/seaweedfs/seaweedfs/tree/master/test/s3/iam."""
    anyone = _allowing("sts:AssumeRole", Principal={"AWS": "*"})
    everything = _allowing("s3:*", Resource=["arn:aws:s3:::*"])
    role = {"roleName": "saver", "roleArn": ROLE}
    return {
        "sts": {
            "issuer": "sts",
            "signingKey": b64encode(os.urandom(32)).decode(),
            "tokenDuration": "1h",
            "maxSessionLength": "12h",
        },
        "policy": {"defaultEffect": "Deny", "storeType": "memory"},
        "roles": [{**role, "trustPolicy": anyone, "attachedPolicies": ["all"]}],
        "policies": [{"name": "all", "document": everything}],
    }


def _allowing(action: str, **others: object) -> dict[str, object]:
    """A policy."""
    statement = {"Effect": "Allow", "Action": [action], **others}
    return {"Version": "2012-10-17", "Statement": [statement]}


@cache
def shared_s3() -> S3Server:
    """One server for all tests of a process; it ends with it."""
    return start_s3("127.0.0.1")


def start_s3(host: str) -> S3Server:
    """Start a server at an address of this network namespace."""
    binary = _binary()
    assert binary is not None
    root = Path(tempfile.mkdtemp(prefix="s3-", dir="/tmp"))
    ports = free_ports(9)
    identity = {
        "name": "e2d",
        "credentials": [
            {
                "accessKey": CREDENTIALS["AWS_ACCESS_KEY_ID"],
                "secretKey": CREDENTIALS["AWS_SECRET_ACCESS_KEY"],
            }
        ],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (root / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (root / "iam.json").write_text(json.dumps(_roles()))
    (root / "data").mkdir()
    names = [
        "master.port", "master.port.grpc", "volume.port", "volume.port.grpc",
        "filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port.iceberg", "s3.port",
    ]  # fmt: skip
    with (root / "log").open("wb") as log:
        process = subprocess.Popen(
            dying_with_parent([
                binary, f"-logdir={root}", "server", f"-dir={root}/data",
                "-master.telemetry=false", f"-ip={host}",
                f"-ip.bind={host}", "-filer", "-s3", f"-s3.config={root}/s3.json",
                f"-s3.iam.config={root}/iam.json",
                "-master.peers=none",  # or it waits twenty seconds for an election
                "-master.volumeSizeLimitMB=64", "-volume.max=100",
                *(f"-{name}={port}" for name, port in zip(names, ports, strict=True)),
            ]),
            cwd=root,
            # Each bucket begins with so many of the volumes.
            env={**os.environ, "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"},
            stdout=log,
            stderr=log,
        )  # fmt: skip

    def end() -> None:
        process.kill()
        process.wait()
        shutil.rmtree(root, ignore_errors=True)
        # No option moves the sockets of its gRPC services. They are named by our ports.
        for port in ports:
            for left in root.parent.glob(f"seaweedfs-*-{port}.sock"):
                with suppress(OSError):
                    left.unlink()

    atexit.register(end)
    server = S3Server(f"http://{host}:{ports[-1]}")

    def serves() -> bool:
        assert process.poll() is None, (root / "log").read_text()[-3000:]
        try:
            server.bucket()
        except (BotoCoreError, ClientError):
            return False
        return True

    until("the S3 server serves", serves)
    return server
