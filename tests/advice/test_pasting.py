"""Printed commands work when they are pasted."""

import json
import re
from os.path import abspath

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import ELSEWHERE, HERE, Advice, Command, commands_of
from e2d.advice.encoding import with_commands
from e2d.advice.target import PACKAGED_FILE, PACKAGED_SOCKET, UNKNOWN_CONFIG, Target
from e2d.archive.errors import KeyMissing
from e2d.archive.refusals import Alternative, NotRestorable
from e2d.cli.backups.recover import recover
from e2d.cli.terminal import Failed
from e2d.cli.text import section
from e2d.cluster.etcd_keys import (
    DRILL,
    DrillReason,
    DrillRecord,
    encode_drill,
    read_keys,
)
from e2d.cluster.recovery.choosing import failure_advice
from e2d.cluster.recovery.documents import (
    MAX_TEXT,
    as_text,
    state_from_json,
    state_to_json,
)
from e2d.cluster.restarts.record import RestartRecord, encode_restart, read_restart
from e2d.cluster.situation import Situation
from e2d.etcd.process.diagnosis import Exit, diagnose
from e2d.etcd.process.log_lines import parse_line
from e2d.model import RecoveryState
from e2d.model.summary import NodeSummary, NodeWarning
from tests.cluster.restores import HEALTHY, POLICY, SOURCE, typed
from tests.harness.manual.pasting import (
    ODD_NAMES,
    ODD_PATH,
    arguments,
    parameters,
    subcommand,
)


def last_command(text):
    """What an operator copies from between the last backquotes."""
    return commands_of(text)[-1].line


def keep(name, where=HERE):
    """The command that chooses between two clusters."""
    return Command("e2d recover --keep", name, where=where)


def advised(text):
    """The parameters of the command at the end of the daemon's message."""
    return parameters(last_command(Target(config=ODD_PATH).complete(text)))


class PastedTests(SynchronousTestCase):
    """Messages, through a shell and e2d's parser."""

    def test_gone(self):
        """A name arrives as it is."""
        preview = typed(HEALTHY, snapshot=SOURCE)
        for name in ODD_NAMES:
            option = last_command(evolve(preview, unnamed=(name, "n3")).refusal)
            given = parameters(f"e2d recover {option}")
            self.assertEqual(given["gone"], (f"{name},n3",))

    def test_restore(self):
        """A restore has no default configuration, so each choice names the file."""
        given = advised(
            str(NotRestorable("no", [Alternative("it", revision=5, generation=2)]))
        )
        self.assertEqual(
            (given["revision"], given["generation"], given["config"]), (5, 2, ODD_PATH)
        )

    def test_offer_of_another_node(self):
        """It arrives with its version, whatever the text says."""
        error = NotRestorable("no", [Alternative("it", "0badf00d", 5)])
        sent = state_to_json(RecoveryState(problem="no", cause=error.failure.cause))
        advice = failure_advice(Situation(HEALTHY, POLICY), state_from_json(sent).cause)
        self.assertEqual(advised(advice)["version"], "0badf00d")

    def test_key_files(self):
        """They may have any name."""
        error = KeyMissing("no key", to_check=True)
        error.key_files = (*ODD_NAMES, ODD_PATH)
        given = advised(error.advice(Command("e2d snapshot verify")))
        self.assertEqual(given["key"], error.key_files)

    def test_data_directory(self):
        """The advice after a failure of etcd names it in one word."""
        member = f"{ODD_PATH}/member"
        for logged, pattern, paths in (
            ("permission denied", "`chown -R USER (.*)`", [ODD_PATH]),
            ("cannot lock", "`fuser -v (.*)` and stop", [f"{member}/snap/db"]),
            ("walpb: crc mismatch", "`mv (.*)`; if", [member, f"{member}.damaged"]),
        ):
            remedy = diagnose(
                Exit(code=1), [parse_line(logged.encode())], data_dir=ODD_PATH
            ).remedy
            self.assertEqual(arguments(re.search(pattern, remedy)[1]), paths)

    def test_keep(self):
        """A name that begins with a dash is not taken for an option."""
        for name in ODD_NAMES:
            self.assertEqual(parameters(keep(name).line)["keep"], name)

    def test_key_after_two_dashes(self):
        """Options that are added after ``--`` would be arguments."""
        error = KeyMissing("no key", to_check=True)
        given = advised(
            error.advice(Command("e2d keys diff", "--revision=5", "--", "-a"))
        )
        self.assertEqual((given["name"], given["unsigned"]), ("-a", True))

    def test_same_daemon(self):
        """The advice leads to the daemon that was asked, as there may be several."""
        for option in ("config", "socket"):
            with recover.make_context("recover", [f"--{option}={ODD_PATH}"]):
                for words in (
                    "recover --keep n1",
                    "gossip keys use 0badf00d",
                    "recover",
                    "member remove n1",
                    "resume",
                    "restart --rolling",
                ):
                    message = last_command(
                        Failed(Failed(Advice(Command(f"e2d {words}"))).message).message
                    )
                    self.assertEqual(parameters(message)[option], ODD_PATH)
                    self.assertEqual(arguments(message).count(ODD_PATH), 1)

    def test_another_node(self):
        """This node's file is not advised there, and prose is not completed."""
        text = Advice("`e2d etcdctl` fails; run ", keep("c2", ELSEWHERE), " there")
        with recover.make_context("recover", ["-c", "here.yaml"]):
            self.assertEqual(Failed(text).message, text)
        self.assertEqual(advised(text)["keep"], "c2")

    def test_cut(self):
        """A problem that is too long for gossip does not end with half a command."""
        prose = "x" * (MAX_TEXT - 20) + " run "
        self.assertEqual(as_text(Advice(prose, keep("n1"))), prose)

    def test_problem_of_1_6(self):
        """The command for a broken change log arrives without its backquotes."""
        command = Command("e2d snapshot restore --revision 5", selector=UNKNOWN_CONFIG)
        problem = Advice("without the later changes, run ", command, "; or wait")
        sent = state_to_json(RecoveryState(problem=problem))
        for text in (sent["problem"], sent["problem"].replace("`", "")):
            received = state_from_json(sent | {"problem": text}).problem
            self.assertEqual((received, commands_of(received)[0]), (problem, command))

    def test_one_line(self):
        """No command is wrapped, wherever it begins: half of it would run."""
        for whole in (
            "e2d recover --keep node --gone 'it'\"'\"'s,n3'",
            "e2d recover --keep node --now",
            "e2d snapshot restore --now --generation 1 -c '/a; b c'",
            "e2d snapshot restore 20260301T140320Z-0badf00d -c /a --key KEYFILE",
            "e2d etcdctl member promote a1",
            "mv '/my data'/member '/my data'/member.damaged",
            "chown -R USER /data",
            "rm -r /data/e2d/aside/NAME",
            "kill 1234",
        ):
            for column in range(70):
                lines = section("do:", [f"{'x' * column} `{whole}`; then wait"])
                self.assertIn(whole, "\n".join(each.text for each in lines))


class OutputTests(SynchronousTestCase):
    """Commands on their way from a rule to an operator."""

    def test_backquote_is_not_wrapped(self):
        """A value cannot end its command."""
        command = keep("a` b `c d")
        for column in range(70):
            lines = section("do:", [Advice("x" * column, " ", command, " and wait")])
            self.assertIn(command.line, "\n".join(line.text for line in lines))

    def test_named_node(self):
        """Its own socket is advised, and none if that is not known or the default."""
        sockets = {"n2": "/2.sock", "n3": PACKAGED_SOCKET, "n4": "/\x1b[2J"}
        target = Target(socket="/1.sock", config="/1.yaml", sockets=sockets)
        for node in ("n2", "n3", "n4", "n5"):
            text = target.complete(Advice(Command("e2d resume", where=node)))
            option = " --socket /2.sock" if node == "n2" else ""
            self.assertEqual(text, f"`e2d resume{option}`")

    def test_packaged_daemon(self):
        """In a service or the image, only the commands that destroy get the file."""
        for socket in (PACKAGED_SOCKET, "/tmp/e2d.sock"):  # noqa: S108 - not opened
            target = Target(socket=socket, config=PACKAGED_FILE)
            for words in ("status", "config check", "snapshot save", "keys top"):
                advice = Advice(Command(f"e2d {words}"))
                self.assertEqual(target.complete(advice), f"`e2d {words}`")
            for words in ("snapshot restore", "snapshot prune", "snapshot rekey"):
                advice = target.complete(Advice(Command(f"e2d {words}")))
                self.assertEqual(advice, f"`e2d {words} -c {PACKAGED_FILE}`")

    def test_warning_of_another_node(self):
        """Its command keeps that node's socket."""
        remedy = Target(socket="/2.sock").complete(Advice("run ", keep("n1")))
        sent = NodeSummary(ready=True, details=(NodeWarning("E2D-H25", "a", remedy),))
        (read,) = NodeSummary.from_values(json.loads(json.dumps(sent.values()))).details
        shown = Target(socket="/1.sock").complete(str(read))
        self.assertEqual(parameters(last_command(shown))["socket"], "/2.sock")

    def test_problem_of_a_restore(self):
        """Each node that shows it completes it for itself."""
        state = RecoveryState(problem=Advice("run ", Command("e2d recover")))
        read = state_from_json(json.loads(json.dumps(state_to_json(state))))
        self.assertEqual(advised(read.problem)["config"], ODD_PATH)

    def test_stored_forms(self):
        """A summary keeps its commands. Etcd's keys do not."""
        text = Advice("run ", Command("e2d resume"))
        restart = encode_restart(RestartRecord(generation=1, ended=text))
        drill = encode_drill(DrillRecord(generation=1, store_problem=DrillReason(text)))
        summary = NodeSummary(ready=True, outlooks=(("a1", text),)).values()
        read = NodeSummary.from_values(json.loads(json.dumps(summary))).outlooks[0][1]
        self.assertEqual(advised(read)["config"], ODD_PATH)
        for read in (
            read_restart(restart, 1).ended,
            read_keys([(DRILL, drill)]).drill.problem.line,
        ):
            self.assertEqual((read, commands_of(read)), (text, []))

    def test_relative_path(self):
        """In another directory, it would name no file or that of another node."""
        with recover.make_context("recover", ["-c", "e2d.yaml"]):
            message = Failed(Advice(keep("n1"))).message
        self.assertEqual(
            parameters(last_command(message))["config"], abspath("e2d.yaml")
        )

    def test_option_with_another_name(self):
        """Without the file, this would create a CA in the working directory."""
        command, words = subcommand(["e2d", "certs", "generate", "all", "-c", ODD_PATH])
        with command.make_context("generate", words):
            message = Failed(Advice(Command("e2d certs init"))).message
        self.assertEqual(parameters(last_command(message))["path"], ODD_PATH)

    def test_wrong_commands(self):
        """Whatever comes with a text, it does not change the text."""
        text = "run `e2d why`"
        for item in (
            [4, ["e2d", "recover"], [], 0],
            [-9, ["e2d", "why"], [], 0],
            [4, [1], [], 0],
            [4, [], [], 0],
            None,
        ):
            self.assertIs(with_commands(text, [item]), text)
