"""All members are replaced, and the clients of the page "Connecting clients" go on."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping

from tests.docs.pages import commands
from tests.harness.clients.balanced import BALANCER, BalancedCase
from tests.harness.kubernetes.control_plane import (
    SETTLING,
    Kubernetes,
    kubernetes_missing,
)
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.watching import until
from tests.options import long, scaled
from tests.packaging.tree import ROOT

GO = """package main

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	tlsConfig, _ := transport.TLSInfo{TrustedCAFile: "shop/ca.crt",
		CertFile: "shop/client.crt", KeyFile: "shop/client.key"}.ClientConfig()
	BLOCK
	if err != nil {
		panic(err)
	}
	put := func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, err := client.Put(ctx, "go", "x")
		return err
	}
	for ; ; time.Sleep(50 * time.Millisecond) {
		if first := put(); first == nil {
			fmt.Println("ok")
		} else if time.Sleep(time.Second); put() == nil {
			fmt.Println("retried", first)
		} else {
			fmt.Println("failed", first)
		}
	}
}
"""
"""Does what `tests.harness.clients.retrying_client` does."""

MODULES = ROOT / "build/go"
"""Has etcd's library since ``scripts/fetch-etcd`` built etcd."""


Outputs = Mapping[str, Callable[[], str]]
"""For each client's name, a function that reads all that it has printed."""


def await_writes(outputs: Outputs) -> None:
    """Wait until each client has had three more requests succeed at once."""

    def count(name: str) -> int:
        return outputs[name]().splitlines().count("ok")

    before = {name: count(name) for name in outputs}
    until(
        f"more requests succeed than {before}",
        lambda: all(count(name) >= old + 3 for name, old in before.items()),
        FORMING,
        POLL,
    )


class ClientsCase(BalancedCase):
    """Starts the clients."""

    def client(self, kind: str, endpoints: str) -> Callable[[], str]:
        """Start a `tests.harness.clients.retrying_client`."""
        program = (sys.executable, "-m", "tests.harness.clients.retrying_client")
        name = f"client-{len(list(self.home.glob('client-*')))}"
        return self.start(name, self.outside, *program, kind, endpoints)

    def clients(self) -> Outputs:
        """Start e2db, etcdctl, and clients behind HAProxy."""
        first = ",".join(each.endpoint for each in self.nodes.running())
        etcdctl = commands(self.block("console", "etcdctl"))[-1].line
        return {
            "e2db": self.client("e2db", first),
            "etcdctl": self.client("shell", etcdctl),
            # HAProxy gives each of them another member.
            **{f"HAProxy {n}": self.client("grpc", BALANCER) for n in range(3)},
            "e2db behind HAProxy": self.client("e2db", BALANCER),
        }


@long
class EarlyRemovalTests(ClientsCase):
    """A member is removed before ``evictAfter``, as on request or by discovery."""

    evict_after = None

    def test_clients(self) -> None:
        """The removal may stall etcd, but every client comes back by itself."""
        outputs = self.clients()
        await_writes(outputs)
        self.replace_early()
        await_writes(outputs)


@long
class FollowingTests(ClientsCase):
    """One member is retired, one shuts down, and one loses power."""

    def go_on(self, outputs: Outputs) -> None:
        """Replace all members. No request fails twice, and every client goes on."""

        def all_write() -> None:
            await_writes(outputs)
            for name, output in outputs.items():
                failed = [e for e in output().splitlines() if e.startswith("failed")]
                self.assertEqual(failed, [], name)

        all_write()
        self.replace_all(all_write)

    def test_clients(self) -> None:
        """e2db, etcdctl, and a client behind HAProxy retry at most once."""
        self.go_on(self.clients())

    def test_go(self) -> None:
        """So does etcd's library for Go with ``AutoSyncInterval``."""
        (sources := self.home / "go").mkdir()
        (sources / "main.go").write_text(GO.replace("BLOCK", self.block("go", "Sync")))
        [library] = sorted(MODULES.glob("go.etcd.io/etcd/client/v3@*"))[-1:]
        offline = {
            "GOMODCACHE": str(MODULES),
            "GOPROXY": f"file://{MODULES}/cache/download",
            "GOSUMDB": "off",
            "GOFLAGS": "-mod=mod",
            "CGO_ENABLED": "0",
        }
        for words in (
            "mod init e2d.test/follow",
            f"mod edit -require {library.relative_to(MODULES)}",
            "build -trimpath -o follow .",
        ):
            subprocess.run(
                ["nice", "go", *words.split()],
                cwd=sources,
                env={**os.environ, **offline},
                timeout=scaled(600),
                check=True,
            )
        self.go_on({"Go": self.start("go", self.outside, "go/follow")})

    if not (shutil.which("go") and MODULES.exists()):
        test_go.skip = "no Go: with it on PATH, run make programs"  # type: ignore[attr-defined]

    def test_kubernetes(self) -> None:
        """So does kubectl, whose API server is behind HAProxy. A watch goes on too."""
        kube = Kubernetes(self.home / "kubernetes", self.outside)
        self.addCleanup(kube.close)
        shop = self.home / "shop"
        kube.serve(
            [],
            None,
            f"--etcd-servers=https://{BALANCER}",
            f"--etcd-cafile={shop / 'ca.crt'}",
            f"--etcd-certfile={shop / 'client.crt'}",
            f"--etcd-keyfile={shop / 'client.key'}",
        )
        kube.kubectl("create", "namespace", "shop")
        variables = " ".join(f"{key}='{each}'" for key, each in kube.variables.items())
        write = (
            f"{variables} kubectl --request-timeout=5s annotate --overwrite"
            " namespace shop at=$(date +%s%N)"
        )
        watch = kube.start("kubectl", "get", "namespaces", "--watch", "--output=name")
        self.go_on({"kubectl": self.client("shell", write)})
        kube.kubectl("create", "namespace", "last")
        until(
            "the watch has seen it", lambda: "last" in kube.output("kubectl"), SETTLING
        )
        self.assertIsNone(watch.poll())

    if kubernetes_missing():
        test_kubernetes.skip = kubernetes_missing()  # type: ignore[attr-defined]
