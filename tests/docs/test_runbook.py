"""The runbook's advice is easy to find, and a test follows it to its good end."""

from __future__ import annotations

import ast
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.runbook import blocks_of, read_pages
from e2d.model.codes import Code

ROOT = Path(__file__).parents[2]

ADVICE = "integration.daemon.test_advice"
FOUNDING = "system.clusters.test_founding_advice"
BY_HAND = "integration.snapshots.test_restore_by_hand.WithDaemonTests"

FOLLOWED = {
    "E2D-H01": f"{ADVICE}.DataTests.test_damaged",
    "E2D-H02": f"{ADVICE}.DataTests.test_not_understood",
    "E2D-H03": f"{ADVICE}.DataTests.test_begun_anew",
    "E2D-H04": f"{ADVICE}.DataTests.test_begun_anew",
    "E2D-H06": f"{ADVICE}.ConfigurationTests.test_discovery_of_another_kind",
    "E2D-H07": f"{ADVICE}.ConfigurationTests.test_a_store",
    "E2D-H08": "system.clusters.test_losses.EvictionTests.test_rejoin",
    "E2D-H09": f"{ADVICE}.ConfigurationTests.test_a_snapshot_is_required",
    "E2D-H10": f"{ADVICE}.DataTests.test_vanished_for_good",
    "E2D-H11": "system.clusters.test_repair_advice.DamagedTests.test_a_new_seat",
    "E2D-H12": "integration.daemon.test_addresses.ChangedAddressTests.test_clients",
    "E2D-H13": "system.restores.test_story.StoryTests.test_story",
    "E2D-H14": f"{FOUNDING}.TwoClustersTests.test_one_has_old_data",
    "E2D-H15": f"{FOUNDING}.FoundingTests.test_one_after_the_other",
    "E2D-H16": f"{FOUNDING}.FoundingTests.test_one_after_the_other",
    "E2D-H17": f"{FOUNDING}.FoundingTests.test_one_after_the_other",
    "E2D-H18": f"{FOUNDING}.TwoClustersTests.test_one_has_old_data",
    "E2D-H19": "system.clusters.test_set_back.NeededTests.test_needed",
    "E2D-H20": "system.clusters.test_operator_requests.WishTests"
    ".test_keys_that_nobody_understands",
    "E2D-H21": "system.clusters.test_operator_requests.AddressTests"
    ".test_all_addresses_change",
    "E2D-H22": "integration.etcd.test_upgrades.AloneTests.test_way_back",
    "E2D-H23": f"{ADVICE}.ConfigurationTests.test_snapshots_and_no_data",
    "E2D-H24": f"{BY_HAND}.test_newest_is_damaged",
    "E2D-H25": "system.restores.test_old_nodes.AfterwardsTests"
    ".test_majority_and_the_new_is_kept",
    "E2D-H26": "system.restores.test_rivals.KeepTests.test_keep",
    "E2D-H27": "system.agent.test_one_member.OthersTests.test_other_cluster",
    "E2D-H30": "system.restores.test_twin.TakeoverTests.test_takes_over",
    "E2D-H31": "system.restores.test_moved_store.MoveTests.test_moved",
    "E2D-H32": f"{ADVICE}.DataTests.test_one_level_off",
    "E2D-H33": "system.security.test_defaults.AdviceTests.test_both_ways",
    "E2D-H34": "system.security.test_encryption_choice.SingleNodeTests.test_choice",
    "E2D-W01": "system.clusters.test_losses.ColdStartTests.test_stopped",
    "E2D-W03": f"{ADVICE}.DataTests.test_damaged",
    "E2D-W04": f"{ADVICE}.DataTests.test_no_answer",
    "E2D-W05": "system.clusters.test_story.StoryTests.test_story",
    "E2D-W06": f"{ADVICE}.DataTests.test_begun_anew",
    "E2D-W63": "system.discovery.test_addresses.AddressTests.test_corrected",
    "E2D-W07": "integration.daemon.test_daemon.PauseTests"
    ".test_observing_founds_nothing_until_resumed",
    "E2D-H29": "system.restores.test_store_lost.OneNodeTests.test_deleted",
    "E2D-W09": "integration.daemon.test_surroundings.DataTests.test_disk_that_fills_up",
    "E2D-W11": "integration.daemon.test_remedies.DeniedTests.test_log_in",
    "E2D-W12": "integration.daemon.test_remedies.FullTests.test_make_room",
    "E2D-W14": f"{ADVICE}.ConfigurationTests.test_a_seed_that_is_gone",
    "E2D-W15": f"{ADVICE}.ConfigurationTests.test_a_name_that_another_has",
    "E2D-W16": f"{ADVICE}.ConfigurationTests.test_a_name_that_another_has",
    "E2D-W17": "integration.daemon.test_daemon.TakeoverTests"
    ".test_takes_over_from_the_original",
    "E2D-W18": f"{FOUNDING}.FoundingTests.test_one_after_the_other",
    "E2D-W20": "system.clusters.test_operator_requests.WishTests"
    ".test_replace_and_remove",
    "E2D-W21": "system.clusters.test_operator_requests.WishTests"
    ".test_one_becomes_three",
    "E2D-W23": f"{BY_HAND}.test_now",
    "E2D-W24": f"{BY_HAND}.test_stopped",
    "E2D-W25": "system.restores.test_story.StoryTests.test_story",
    "E2D-W26": "system.maintenance.test_rolling_restart.TroubleTests"
    ".test_does_not_come_back",
    "E2D-W27": "system.security.test_ca_rotation.TroubleTests.test_leaves_only",
    "E2D-W28": "system.security.test_ca_rotation.ChangedFileTests"
    ".test_broken_then_renewed",
    "E2D-W30": "system.security.test_wrong_certificates.CertificateTests"
    ".test_a_node_at_another_address",
    "E2D-W31": "system.security.test_tls_migration.MigrationTests.test_under_load",
    "E2D-W73": "system.monitoring.test_unserved.FaultTests.test_leaked_connections",
    "E2D-W79": "system.clusters.test_outdated_nodes.OutdatedTests.test_quota_and_store",
    "E2D-W49": "system.agent.test_one_member.LineTests.test_secure",
}
"""The test that does what the page says, below ``tests``."""

NOTHING_TO_TYPE = {
    "E2D-H28": "an address is corrected",
    "E2D-W02": "it ends by itself, or the machine is repaired",
    "E2D-W08": "it ends by itself, or the disk is repaired",
    "E2D-W10": "a defect of e2d is reported",
    "E2D-W13": "it ends by itself, or the disk or the network is too slow",
    "E2D-W19": "it ends by itself, or what the members say is done: other pages",
    "E2D-W29": "it ends by itself",
    "E2D-W32": "it ends by itself within seconds",
    "E2D-W45": "the disk is repaired, or a defect of e2d is reported",
    "E2D-W60": "it ends by itself, or becomes E2D-H23",
    "E2D-W22": "an address, a firewall or a certificate is mended",
}

WARNINGS = [each.value for each in Code if not each.traits.is_plan]
"""Each has several causes. Its text names the remedy, and its page the manual."""


def exists(name: str) -> bool:
    """Whether there is a test of that name."""
    *module, case, method = name.split(".")
    source = ROOT.joinpath("tests", *module).with_suffix(".py")
    return any(
        isinstance(part, ast.FunctionDef) and part.name == method
        for each in ast.parse(source.read_text()).body
        if isinstance(each, ast.ClassDef) and each.name == case
        for part in each.body
    )


class RunbookTests(SynchronousTestCase):
    """Advice that nobody has tried does not help at night."""

    def test_every_page(self) -> None:
        """A new page needs a test that follows it, and an entry in ``FOLLOWED``."""
        pages = {page.stem for page in ROOT.glob("docs/runbook/E2D-*.rst")}
        known = [*FOLLOWED, *NOTHING_TO_TYPE, *WARNINGS]
        self.assertEqual(len(known), len(set(known)))
        self.assertEqual(set(known) ^ pages, set())

    def test_the_tests_exist(self) -> None:
        """A test that was renamed or removed is missed."""
        missing = {name for name in FOLLOWED.values() if not exists(name)}
        self.assertEqual(missing, set())


class LayoutTests(SynchronousTestCase):
    """A reader in a hurry finds what to do."""

    def test_order(self) -> None:
        """A page says what happened and what to do before anything else."""
        for code, source in read_pages().items():
            _title, *blocks = blocks_of(source)
            headings = [each.texts[0] for each in blocks if each.kind == "heading"]
            self.assertEqual(headings[:2], ["What happened", "What to do"], code)

    def test_advice_comes_early(self) -> None:
        """The advice starts within the first 100 words, the title included."""
        for code, source in read_pages().items():
            before, _advice = source.split("\nWhat to do\n")
            self.assertLess(len(before.split()), 100, code)

    def test_one_click(self) -> None:
        """The index of the disasters links to the page of every code."""
        index = (ROOT / "docs/disasters/index.rst").read_text()
        missing = [code for code in read_pages() if f"runbook/{code}>" not in index]
        self.assertEqual(missing, [])
