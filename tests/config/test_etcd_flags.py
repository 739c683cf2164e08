"""Flags and variables of etcd: which are the operator's, and their older names."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.etcd_flags import OWNED_FLAGS, environment_refusal, known_as
from tests.config.loading import loaded, refused, warned


class FlagTests(SynchronousTestCase):
    """``etcd.extraArgs``."""

    def test_both_forms(self) -> None:
        """A list and a mapping come to the same flags, in their order."""
        flags = (("heartbeat-interval", "250"), ("enable-pprof", None))
        listed = loaded("etcd: {extraArgs: [--heartbeat-interval=250, -enable-pprof]}")
        mapped = loaded("etcd: {extraArgs: {heartbeat-interval: 250, enable-pprof: }}")
        self.assertEqual(flags, listed.etcd.extra_args)
        self.assertEqual(flags, mapped.etcd.extra_args)

    def test_null(self) -> None:
        """A flag that is left empty is not given, so it cannot take the next one."""
        made = loaded("etcd: {extraArgs: {cors: , max-txn-ops: 9, host-whitelist: ''}}")
        flags = (("max-txn-ops", "9"), ("host-whitelist", ""))
        self.assertEqual(flags, made.etcd.extra_args)

    def test_listed_without_value(self) -> None:
        """In a list, a flag that lacks its value is left out with a warning."""
        text = "etcd: {extraArgs: [--cors, --experimental-memory-mlock]}"
        (warning,) = warned(text)
        self.assertIn("`--cors=VALUE`", warning)
        flags = (("experimental-memory-mlock", None),)
        self.assertEqual(flags, loaded(text).etcd.extra_args)

    def test_open_peer_port(self) -> None:
        """An empty name for peers keeps its meaning."""
        made = loaded("etcd: {extraArgs: {peer-cert-allowed-cn: }}")
        self.assertEqual((("peer-cert-allowed-cn", None),), made.etcd.extra_args)

    def test_value_with_equals(self) -> None:
        """Only the first ``=`` ends the flag."""
        made = loaded("etcd: {extraArgs: ['--cors=a=b']}")
        self.assertEqual((("cors", "a=b"),), made.etcd.extra_args)

    def test_owned_in_any_spelling(self) -> None:
        """One dash or two, listed or mapped: an owned flag is refused."""
        for text in ("[-name=x]", "[--name=x]", "{name: x}", "{--name: x}"):
            said = refused(f"etcd: {{extraArgs: {text}}}")
            self.assertEqual(1, len(said))
            self.assertIn("may not set `--name`", said[0])

    def test_wal_dir(self) -> None:
        """A log on another disk could not be swapped with the data."""
        self.assertIn("`dataDir`", OWNED_FLAGS["wal-dir"])


class EnvironmentTests(SynchronousTestCase):
    """``etcd.env``."""

    def test_sorted(self) -> None:
        """Variables are sorted by name."""
        made = loaded("etcd: {env: {GOGC: '50', GODEBUG: x=1}}")
        self.assertEqual((("GODEBUG", "x=1"), ("GOGC", "50")), made.etcd.env)

    def test_flags_in_disguise(self) -> None:
        """``ETCD_`` variables would set flags, owned or not."""
        self.assertIn("`dataDir`", environment_refusal("ETCD_DATA_DIR"))
        self.assertIn("extraArgs", environment_refusal("ETCD_SNAPSHOT_COUNT"))
        self.assertEqual("", environment_refusal("GOMAXPROCS"))


class KnownAsTests(SynchronousTestCase):
    """``etcd.extraArgs`` goes with etcd through its upgrades, and back."""

    def test_written_for_3_5(self) -> None:
        """3.6 has both names, 3.7 the newer alone."""
        given = (("experimental-corrupt-check-time", "1h"), ("snapshot-count", "9"))
        self.assertEqual(known_as(given, (3, 5)), (dict(given), {}))
        newer = {"corrupt-check-time": "1h", "snapshot-count": "9"}
        self.assertEqual(known_as(given, (3, 6)), (newer, {}))
        self.assertEqual(known_as(given, (3, 7)), (newer, {}))

    def test_written_for_3_7(self) -> None:
        """The newer name is translated back."""
        given = (("compaction-batch-limit", "9"), ("backend-bbolt-freelist-type", "x"))
        names = [list(known_as(given, (3, minor))[0]) for minor in (4, 5, 6)]
        self.assertEqual(
            names,
            [
                [
                    "experimental-compaction-batch-limit",
                    "experimental-backend-bbolt-freelist-type",
                ],
                ["experimental-compaction-batch-limit", "backend-bbolt-freelist-type"],
                ["compaction-batch-limit", "backend-bbolt-freelist-type"],
            ],
        )

    def test_flags_and_gates(self) -> None:
        """What was a flag to 3.5 is a gate from 3.6 on."""
        flag = (("experimental-enable-lease-checkpoint", None),)
        gate = (("feature-gates", "LeaseCheckpoint=true, CompactHashCheck=false"),)
        self.assertEqual(known_as(flag, (3, 6)), ({}, {"LeaseCheckpoint": "true"}))
        self.assertEqual(
            known_as(gate, (3, 5)),
            (
                {
                    "experimental-enable-lease-checkpoint": "true",
                    "experimental-compact-hash-check-enabled": "false",
                },
                {},
            ),
        )

    def test_unknown_to_the_line(self) -> None:
        """What an older etcd never had is left for it to refuse."""
        given = (("feature-gates", "FastLeaseKeepAlive=true"),)
        self.assertEqual(known_as(given, (3, 5)), ({}, {"FastLeaseKeepAlive": "true"}))

    def test_both_names(self) -> None:
        """Two names of one flag are one flag: the last counts, with a warning."""
        given = (("experimental-memory-mlock", "true"), ("memory-mlock", "false"))
        self.assertEqual(known_as(given, (3, 6))[0], {"memory-mlock": "false"})
        (warning,) = warned(
            "etcd: {extraArgs: {experimental-memory-mlock: true, memory-mlock: false}}"
        )
        self.assertIn("same flag", warning)
