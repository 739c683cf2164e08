"""Tests of ``deploy/aws``, applied to moto. `tests.debian` boots its user data."""

from __future__ import annotations

import gzip
import json
import os
import re
import subprocess
import sys
from base64 import b64decode
from fnmatch import fnmatchcase
from hashlib import sha256
from pathlib import Path
from random import Random
from urllib.parse import urlsplit

import yaml
from attrs import evolve
from cryptography.x509 import load_pem_x509_certificate

from e2d.archive.names import PERMIT
from e2d.cluster.etcd_keys import DrillReason, DrillRecord
from e2d.config import HostFacts, load
from e2d.model.codes import Code
from e2d.status.warnings import coded
from simulation.fake_daemon import starting_report
from tests.api.page.samples import backed_up
from tests.api.reads import ReadsCase
from tests.docs.pages import blocks
from tests.harness.cases import SynchronousTestCase
from tests.harness.clouds.aws import now
from tests.harness.clouds.opentofu import (
    ON_DEMAND_VCPUS,
    REGION,
    ROOT,
    SPOT_VCPUS,
    Moto,
    Tofu,
    TofuFailed,
    make_subnets,
    publish_image,
)
from tests.harness.nodes.releases import PREVIOUS
from tests.options import long, scaled

ACCOUNT = "123456789012"
BUCKET = f"e2d-orders-{ACCOUNT}-{REGION}"
PARAMETERS = f"arn:aws:ssm:{REGION}:{ACCOUNT}:parameter/e2d/orders"
TOPIC = f"arn:aws:sns:{REGION}:{ACCOUNT}:pager"


class ModuleCase(SynchronousTestCase):
    """An empty account with Debian's image, and a package."""

    module = "aws"

    def setUp(self):
        """Nothing is applied yet."""
        self.directory = Path(self.mktemp()).resolve()
        self.moto = Moto()
        self.addCleanup(self.moto.close)
        self.tofu = Tofu(self.directory, self.module, self.moto.url)
        publish_image()
        self.package = self.directory / "e2d_1.0_amd64.deb"
        self.package.write_text("first")
        self.tofu.variables["package"] = self.package
        self.s3 = self.moto.client("s3")
        self.ssm = self.moto.client("ssm")

    def parameters(self):
        """The value of each parameter, by its last name."""
        found = self.ssm.get_parameters_by_path(
            Path="/e2d/orders", Recursive=True, WithDecryption=True
        )
        return {Path(one["Name"]).name: one["Value"] for one in found["Parameters"]}

    def stored(self):
        """The names of the objects in the snapshot store."""
        listed = self.s3.list_objects_v2(Bucket=BUCKET, Prefix="backups/")
        return [Path(one["Key"]).name for one in listed.get("Contents", ())]

    def assert_issued(self, certificate, ca):
        """The CA has signed this certificate."""
        issuer = load_pem_x509_certificate(ca.encode())
        leaf = load_pem_x509_certificate(certificate.encode())
        leaf.verify_directly_issued_by(issuer)

    def assert_fails(self, words, *arguments):
        """A command fails, and its errors have all of these words."""
        error = self.assertRaises(TofuFailed, self.tofu.run, *arguments)
        for word in words:
            self.assertIn(word, str(error))


class ModuleTests(ModuleCase):
    """The module in a given network. A first apply takes a minute, so tests are few."""

    def setUp(self):
        """Give the required variables."""
        super().setUp()
        self.tofu.variables.update(
            name="orders", subnet_ids=make_subnets(), client_cidrs=["10.0.0.0/16"]
        )

    def template(self, version):
        """A version of the launch template."""
        found = self.moto.client("ec2").describe_launch_template_versions(
            LaunchTemplateName="e2d-orders", Versions=[str(version)]
        )
        return found["LaunchTemplateVersions"][0]["LaunchTemplateData"]

    def files(self, version):
        """The files of its user data, which leaves room for settings."""
        packed = b64decode(self.template(version)["UserData"])
        self.assertLess(len(packed), 12 * 1024)
        written = yaml.safe_load(gzip.decompress(packed))["write_files"]
        return {file["path"]: file["content"] for file in written}

    def configuration(self, version):
        """Its configuration, which e2d loads without a warning."""
        text = self.files(version)["/etc/e2d/e2d.yaml"]
        loaded = load(text, source="user data", host=HostFacts(host_ip="10.0.0.9"))
        self.assertEqual(loaded.warnings, ())
        return yaml.safe_load(text)

    def package_of(self, version):
        """The package that it names, which has the checksum that it names."""
        lines = self.files(version)["/etc/e2d-aws.conf"].splitlines()
        given = dict(line.split("=") for line in lines)
        content = self.s3.get_object(
            Bucket=given["BUCKET"],
            Key=given["PACKAGE_KEY"],
            VersionId=given["PACKAGE_VERSION"],
        )["Body"].read()
        self.assertEqual(sha256(content).hexdigest(), given["PACKAGE_SHA256"])
        return content

    def rights(self, role, arn):
        """The actions of a resource's service that the role may take on it."""
        policy = self.moto.client("iam").get_role_policy(
            RoleName=role, PolicyName="e2d"
        )
        return {
            action.split(":")[1]
            for statement in policy["PolicyDocument"]["Statement"]
            for action in statement["Action"]
            if action.split(":")[0] == arn.split(":")[2]
            and any(fnmatchcase(arn, pattern) for pattern in statement["Resource"])
        }

    def alarms(self):
        """All alarms."""
        return self.moto.client("cloudwatch").describe_alarms()["MetricAlarms"]

    def test_apply(self):
        """One apply gives all parts, and a newer image then changes nothing."""
        outputs = self.tofu.apply(alarm_topic_arns=[TOPIC])
        self.assert_node(outputs)
        self.assert_rights(outputs["role"])
        self.assert_hooks_come_first()
        self.assertEqual(self.stored(), [PERMIT])
        self.assertEqual(
            [(one["TreatMissingData"], one["AlarmActions"]) for one in self.alarms()],
            [("breaching", [TOPIC])] * 3,
        )
        [hosts] = (one for one in self.alarms() if one["Namespace"] != "e2d")
        self.assertEqual(hosts["Threshold"], 3)
        self.assertCountEqual(
            [one["Name"] for one in hosts["Dimensions"] if "orders/" in one["Value"]],
            ["LoadBalancer", "TargetGroup"],
        )
        publish_image(day="2026-02-01")
        self.tofu.run("plan", "-detailed-exitcode")

    def assert_node(self, outputs):
        """A node gets its package and settings, and no key, from the user data."""
        self.assertEqual(self.package_of(1), b"first")
        self.assertNotIn("PRIVATE KEY", str(self.files(1)))
        configuration = self.configuration(1)
        self.assertNotIn("acknowledged", configuration)
        self.assertEqual(
            configuration["recovery"], {"mode": "survivor", "requireSnapshot": True}
        )
        self.assertTrue(configuration["snapshot"]["encryption"])
        self.assertEqual(configuration["snapshot"]["s3"], {"region": REGION})
        balancer = urlsplit(outputs["endpoint"]).hostname
        self.assertEqual(configuration["certs"]["altNames"], [balancer])
        ca = self.parameters()["ca.crt"]
        self.assert_issued(outputs["clients"]["client"]["cert"], ca)
        self.assertIn("BEGIN PRIVATE KEY", outputs["clients"]["client"]["key"])

    def assert_rights(self, role):
        """A node cannot change its package, purge backups, or read the escrow key."""
        bucket = f"arn:aws:s3:::{BUCKET}"
        self.assertEqual(
            self.rights(role, f"{bucket}/package/e2d.deb"), {"GetObjectVersion"}
        )
        self.assertEqual(
            self.rights(role, f"{bucket}/backups/snapshot"),
            {
                "AbortMultipartUpload",
                "DeleteObject",
                "GetObject",
                "GetObjectVersion",
                "PutObject",
            },
        )
        for arn in (PARAMETERS, f"{PARAMETERS}/escrow.key"):
            self.assertEqual(self.rights(role, arn), {"UpdateInstanceInformation"})

    def assert_hooks_come_first(self):
        """The group is empty until it has both hooks."""
        actions = {
            "CreateAutoScalingGroup",
            "PutLifecycleHook",
            "UpdateAutoScalingGroup",
        }
        first, *hooks, last = (
            form.get("LifecycleHookName") or form.get("DesiredCapacity", "0")
            for form in self.moto.forms
            if form["Action"] in actions
        )
        self.assertEqual([first, last], ["0", "3"])
        self.assertCountEqual(hooks, ["e2d-launch", "e2d-terminate"])

    @long
    def test_changes(self):
        """A change starts a refresh, and keeps the keys and the earlier package."""
        self.tofu.apply()
        keys = self.parameters()
        image = publish_image("arm64")
        package = self.directory / "e2d_2.0_arm64.deb"
        package.write_text("second")
        settings = {
            "recovery": {"maxAge": "1h"},
            "etcd": {"version": "3.6"},
            "certs": {"altNames": ["etcd.example.com"]},
            "evictAfter": "2m",
        }
        self.tofu.apply(package=package, settings=settings, spot=True)
        [refresh] = self.moto.asked("StartInstanceRefresh")
        self.assertEqual(refresh["Preferences.MinHealthyPercentage"], "100")
        self.assertEqual(refresh["Preferences.MaxHealthyPercentage"], "110")
        self.assertEqual(
            [self.package_of(1), self.package_of(2)], [b"first", b"second"]
        )
        self.assertEqual(self.template(2)["ImageId"], image)
        self.assertEqual(self.template(2)["InstanceType"], "m6g.large")
        configuration = self.configuration(2)
        self.assertEqual(
            configuration["recovery"],
            {"mode": "survivor", "requireSnapshot": True, "maxAge": "1h"},
        )
        self.assertEqual(configuration["certs"]["altNames"][1:], ["etcd.example.com"])
        self.assertEqual(self.parameters(), keys)
        self.assert_refused(["renamed"], name="other")
        noise = Random(0).randbytes(16000).hex()
        self.assert_refused(["16 KB"], settings={"etcd": {"env": {"A": noise}}})

    @long
    def test_permit_once(self):
        """A saved plan writes the permit. It stays until it is used, and no longer."""
        self.tofu.run("plan", "-out=plan")
        self.tofu.run("apply", "plan")
        self.tofu.apply(running=False)
        self.assertEqual(self.stored(), [PERMIT])
        self.s3.delete_object(Bucket=BUCKET, Key=f"backups/{PERMIT}")
        self.tofu.apply()
        self.assertEqual(self.stored(), [])
        self.tofu.run("plan", "-detailed-exitcode")

    @long
    def test_after_1_6(self):
        """The store of an existing cluster gets no permit."""
        with self.tofu.as_of(
            PREVIOUS, "bucket.tf", "keys.tf", "main.tf", "../common/main.tf"
        ):
            self.tofu.apply()
        self.tofu.apply()
        self.assertEqual(self.stored(), [])
        self.assertTrue(self.configuration(2)["recovery"]["requireSnapshot"])

    @long
    def test_new_ca_at_zero(self):
        """A CA that the operator stores is kept and used. Zero nodes have no alarm."""
        self.tofu.apply()
        pki = self.directory / "pki"
        command = [sys.executable, "-m", "e2d", "certs", "init", "--cert-dir", pki]
        subprocess.run(command, check=True, capture_output=True)
        for name in ("ca.crt", "ca.key"):
            self.ssm.put_parameter(
                Name=f"/e2d/orders/pki/{name}",
                Value=(pki / name).read_text(),
                Type="SecureString",
                Overwrite=True,
            )
        keys = self.parameters()
        outputs = self.tofu.apply(running=False)
        self.assertEqual(self.parameters(), keys)
        self.assert_issued(outputs["clients"]["client"]["cert"], keys["ca.crt"])
        update = self.moto.asked("UpdateAutoScalingGroup")[-1]
        self.assertEqual(update["DesiredCapacity"], "0")
        self.assertEqual(self.alarms(), [])
        self.assertEqual(self.moto.asked("StartInstanceRefresh"), [])

    def assert_refused(self, words, **changed):
        """A plan with these variables fails."""
        path = self.directory / "changed.tfvars.json"
        path.write_text(json.dumps(changed))
        self.assert_fails(words, "plan", f"-var-file={path}")

    def test_default_quota(self):
        """The plan says how to get the vCPUs that a new account lacks."""
        self.moto.quotas = {}
        self.assert_refused(
            ["is 5 vCPUs", f"{ON_DEMAND_VCPUS} --desired-value 8"], check_capacity=True
        )

    @long
    def test_spot_quota(self):
        """Spot instances have their own quota, which a stopped cluster doesn't need."""
        self.moto.quotas[SPOT_VCPUS] = 7
        self.assert_refused([SPOT_VCPUS], spot=True, check_capacity=True)
        self.tofu.run(
            "plan", "-var=check_capacity=true", "-var=spot=true", "-var=running=false"
        )

    @long
    def test_quota_denied(self):
        """Only a user who asks for the check needs the right to read the quota."""
        self.moto.quotas = None
        self.assert_refused(
            ["AccessDenied", "check_capacity = false"], check_capacity=True
        )
        self.tofu.run("plan")

    @long
    def test_type_not_offered(self):
        """The plan names the zone in which no instance could start."""
        self.assert_refused(
            [f"offer m8id.large in {REGION}"],
            instance_type="m8id.large",
            check_capacity=True,
        )

    @long
    def test_bad_input(self):
        """The plan says what is wrong."""
        self.assert_refused(
            ["1 to 24", "Give three", "IPv4", "_amd64.deb", "other names"],
            name="n" * 25,
            subnet_ids=make_subnets("ab"),
            client_cidrs=["10.0.0.1/16"],
            package="e2d_1.0_all.deb",
            clients=["etcd-peer"],
        )
        self.assert_refused(
            ["three zones", "m6g.large cannot run", "The image_id"],
            subnet_ids=make_subnets("aab"),
            instance_type="m6g.large",
            image_id=publish_image("arm64"),
        )
        self.assert_refused(["not a file"], package="e2d_0_amd64.deb")
        self.assert_refused(["VPCs"], subnet_ids=make_subnets("ab") + make_subnets("c"))
        self.assert_refused(
            ["snapshot.file"], settings={"snapshot": {"file": "s3://b/"}}
        )


class ExampleTests(ModuleCase):
    """The example, which makes its own network."""

    module = "aws/example"

    @long
    def test_new_account(self):
        """It fits the default quota, with either architecture."""
        self.moto.quotas = {}
        self.assertIn("m7a.medium", self.tofu.run("plan"))
        publish_image("arm64")
        package = self.package.rename(self.directory / "e2d_1.0_arm64.deb")
        self.assertIn("m6g.medium", self.tofu.run("plan", f"-var=package={package}"))

    def destroy(self):
        """Destroy all but the bucket and the keys."""
        self.assert_fails(["BucketNotEmpty"], "destroy", "-auto-approve")
        groups = self.moto.client("autoscaling").describe_auto_scaling_groups()
        self.assertEqual(groups["AutoScalingGroups"], [])
        versioning = self.s3.get_bucket_versioning(Bucket=BUCKET)
        self.assertEqual(versioning["Status"], "Suspended")

    @long
    def test_destroy(self):
        """The backups and the keys outlast a destroy, and then a loss of the state."""
        first = self.tofu.apply()
        keys = self.parameters()
        kms = self.moto.client("kms")
        key = self.ssm.describe_parameters()["Parameters"][0]["KeyId"]
        self.s3.put_object(Bucket=BUCKET, Key="backups/snapshot", Body=b"data")
        self.destroy()
        self.assertTrue(kms.describe_key(KeyId=key)["KeyMetadata"]["Enabled"])
        self.assertEqual(self.tofu.apply()["ca_cert"], first["ca_cert"])
        self.assertEqual(self.stored(), ["snapshot"])

        self.destroy()
        state = self.tofu.directory / "terraform.tfstate"
        state.unlink()
        target = "-target=module.etcd.aws_s3_bucket.store"
        self.assert_fails(["ParameterAlreadyExists"], "apply", "-auto-approve", target)
        state.unlink()
        [imports] = blocks("aws-keys", "terraform")
        imports = imports.replace("ACCOUNT-REGION", f"{ACCOUNT}-{REGION}")
        state.with_name("imports.tf").write_text(imports.replace("KEY", key))
        last = self.tofu.apply()
        self.assertEqual(self.parameters(), keys)
        self.assertEqual(last["escrow_key"], first["escrow_key"])
        self.assert_issued(last["client_cert"], first["ca_cert"])
        self.assertEqual(self.stored(), ["snapshot"])


class HealthTests(ReadsCase, SynchronousTestCase):
    """``files/health`` reads the API's metrics. Its ``aws`` prints the arguments."""

    def reported(self):
        """The values of its first report, by metric."""
        directory = Path(self.mktemp()).resolve()
        directory.mkdir()
        metrics = directory / "metrics"
        metrics.write_bytes(self.get("/metrics").body)
        for name, line in {"aws": 'echo "$@"', "sleep": ":"}.items():
            (directory / name).write_text(f"#!/bin/sh\n{line}\n")
            (directory / name).chmod(0o755)
        script = ROOT / "deploy/aws/files/health"
        with subprocess.Popen(
            ["timeout", str(scaled(30)), "sh", script, metrics.as_uri()],
            env={"PATH": f"{directory}:{os.defpath}", "GROUP": "e2d-orders"},
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            line = process.stdout.readline()
            process.terminate()
        return dict(re.findall(r"MetricName=(\w+),Value=(\d)", line))

    def test_healthy(self):
        """A node that serves and knows of a snapshot reports both."""
        self.daemon.current = backed_up()
        self.assertEqual(self.reported(), {"Serving": "1", "BackedUp": "1"})

    def test_no_snapshot(self):
        """Without a snapshot, the alarm gets no data."""
        self.assertEqual(self.reported(), {"Serving": "1"})

    def test_joining(self):
        """A node that does not serve says nothing of the backups."""
        self.daemon.current = starting_report()
        self.assertEqual(self.reported(), {"Serving": "0"})

    def test_full(self):
        """A full database does not count as serving."""
        self.alarm("NOSPACE")
        self.assertEqual(self.reported(), {"Serving": "0"})

    def test_late(self):
        """An earlier snapshot does not hide a warning."""
        warnings = tuple(coded(Code.BACKUP, "late"))
        self.daemon.current = evolve(backed_up(), warnings=warnings)
        self.assertEqual(self.reported()["BackedUp"], "0")

    def test_vanished(self):
        """Nor does it hide that other backups are gone."""
        warnings = tuple(coded(Code("E2D-W58"), "gone"))
        self.daemon.current = evolve(backed_up(), warnings=warnings)
        self.assertEqual(self.reported()["BackedUp"], "0")

    def test_failed_drill(self):
        """Nor does it hide a failed drill."""
        record = DrillRecord(
            generation=1, ended_at=now(), store_problem=DrillReason("keys differ")
        )
        drill = evolve(backed_up().snapshots.drill, record=record)
        self.daemon.current = backed_up(drill=drill)
        self.assertEqual(self.reported()["BackedUp"], "0")
