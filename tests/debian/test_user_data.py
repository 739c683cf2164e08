"""AWS's user data with both versions of cloud-init. Other tests boot the rest."""

from __future__ import annotations

import base64
import gzip

from tests.debian.cloud_hosts import CloudTestCase
from tests.harness.clouds.opentofu import Moto, Tofu, make_subnets, publish_image
from tests.options import long


@long
class SchemaTests(CloudTestCase):
    """Debian 12 has cloud-init 22.4, which refuses newer keys."""

    server_name = "unused.test"

    def test_aws(self) -> None:
        """Both accept it."""
        moto = Moto()
        self.addCleanup(moto.close)
        publish_image()
        package = self.directory / "e2d_1_amd64.deb"
        package.write_text("a package")
        Tofu(self.directory, "aws", moto.url).apply(
            name="orders",
            subnet_ids=make_subnets(),
            client_cidrs=["10.0.0.0/16"],
            package=package,
        )
        [template] = moto.asked("CreateLaunchTemplate")
        packed = base64.b64decode(template["LaunchTemplateData.UserData"])
        files = self.seed("idle", "#cloud-config\nruncmd: [':']\n")
        files["/srv/aws"] = gzip.decompress(packed).decode()
        for release in (12, 13):
            host = self.boot(release, release, files)
            host.sh("cloud-init schema --config-file /srv/aws")
