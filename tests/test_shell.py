"""Printed commands work when they are pasted, and `e2d.shell` makes all of them."""

import ast
import re
from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

import e2d.shell
from e2d.archive.errors import KeyMissing
from e2d.archive.refusals import Alternative, NotRestorable
from e2d.cli.backups.recover import recover
from e2d.cli.program import COMMANDS
from e2d.cli.terminal import Failed
from e2d.cli.text import section
from e2d.cluster.recovery.choosing import log_advice
from e2d.cluster.recovery.documents import (
    MAX_TEXT,
    as_text,
    state_from_json,
    state_to_json,
)
from e2d.etcd.process.diagnosis import Exit, diagnose
from e2d.etcd.process.log_lines import parse_line
from e2d.model import RecoveryState
from e2d.shell import split, with_config
from tests.cluster.restores import HEALTHY, SOURCE, typed
from tests.harness.pasting import ODD_NAMES, ODD_PATH, arguments, parameters
from tests.options import thorough


def last_command(text):
    """What an operator copies from between the last backquotes."""
    return split(text)[-2][1:-1]


def advised(text):
    """The parameters of the command at the end of the daemon's message."""
    return parameters(last_command(with_config(text, ODD_PATH)))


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

    def test_problem_of_an_older_node(self):
        """Its command is completed, too."""
        problem = "without the later changes, run e2d snapshot restore --revision 5"
        sent = state_to_json(RecoveryState()) | {"problem": problem}
        cause = state_from_json(sent).cause
        self.assertEqual(advised(log_advice(cause))["config"], ODD_PATH)

    def test_key_files(self):
        """They may have any name."""
        error = KeyMissing("no key", to_check=True)
        error.key_files = (*ODD_NAMES, ODD_PATH)
        given = advised(error.advice("e2d snapshot verify"))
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
            self.assertEqual(parameters(e2d.shell.keep(name))["keep"], name)

    def test_key_after_two_dashes(self):
        """Options that are added after ``--`` would be arguments."""
        error = KeyMissing("no key", to_check=True)
        given = advised(error.advice("e2d keys diff", "--revision=5", "--", "-a"))
        self.assertEqual((given["name"], given["unsigned"]), ("-a", True))

    def test_same_daemon(self):
        """The advice leads to the daemon that was asked, as there may be several."""
        for option in ("config", "socket"):
            with recover.make_context("recover", [f"--{option}={ODD_PATH}"]):
                for words in ("recover --keep n1", "gossip keys use 0badf00d"):
                    message = last_command(
                        Failed(Failed(f"`e2d {words}`").message).message
                    )
                    self.assertEqual(parameters(message)[option], ODD_PATH)
                    self.assertEqual(arguments(message).count(ODD_PATH), 1)

    def test_another_node(self):
        """This node's file is not advised there, and prose is not completed."""
        text = f"e2d etcdctl fails; run `{e2d.shell.keep_elsewhere('c2')}` there"
        with recover.make_context("recover", ["-c", "here.yaml"]):
            self.assertEqual(Failed(text).message, text)
        self.assertEqual(advised(text)["keep"], "c2")

    def test_split(self):
        """Only the marks tell where a command is."""
        self.assertEqual(
            split("run e2d status (see `e2d why`), or n1's `ls '/a b'`."),
            ["run e2d status (see ", "`e2d why`", "), or n1's ", "`ls '/a b'`", "."],
        )

    def test_backquote_in_a_value(self):
        """It does not end the command, even if the rest has been cut off."""
        for name in (*ODD_NAMES, "'`", "a` `"):
            text = f"run `{e2d.shell.keep(name)}`"
            self.assertEqual(advised(text)["keep"], name)
            for end in range(len(text)):
                self.assertEqual(split(f"{text[:end]}...")[1:], [])

    def test_unpaired_backquote(self):
        """It is text, and does not hide a later command."""
        for prose in ("a`b: run ", "`a isn't up: run ", "`a (", "a ` b "):
            self.assertEqual(split(f"{prose}`e2d why`"), [prose, "`e2d why`", ""])

    def test_long_text(self):
        """It is read once. Reading on from each backquote would take hours."""
        text = "'`\"'\" " * 100_000
        self.assertEqual("".join(split(text)), text)

    def test_cut(self):
        """A problem that is too long for gossip does not end with half a command."""
        prose = "x" * (MAX_TEXT - 20) + " run "
        self.assertEqual(as_text(f"{prose}`e2d recover --keep n1`"), prose)

    def test_problem_for_an_older_node(self):
        """It finds the command for a broken change log only without the marks."""
        problem = "changes, run `e2d snapshot restore --revision 5 -c CONFIG`; or wait"
        sent = state_to_json(RecoveryState(problem=problem))
        self.assertEqual(sent["problem"], problem.replace("`", ""))
        self.assertEqual(state_from_json(sent).problem, problem)

    def test_one_line_from_older_node(self):
        """Its command has no marks, and is not wrapped either."""
        whole = "e2d recover --keep n1 --gone n2,n3"
        for rest in ("then wait", "see `e2d why`"):
            lines = section("do:", [f"{'x' * 45} {whole}; {rest}"])
            self.assertIn(whole, "\n".join(each.text for each in lines))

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


_PROGRAMS = (
    f"e2d (?:{'|'.join(COMMANDS)})|etcdctl|etcdutl|systemctl|journalctl|openssl|curl"
    "|chown|chmod|chgrp|mkdir|mv|cp|rm|ln|kill|fuser|lsof|ss|sudo|df|du"
)
_PROSE = "on|there|and|or|to|with|for|it|shows|may"
_BY_HAND = re.compile(
    rf"(?<![\w-])(?:(?:{_PROGRAMS})(?: (?!(?:{_PROSE}) )[\w=-]+)* [:'\"]?"
    r"|(?:--[a-z][a-z-]*|-c)[ =]['\"]?)(?:\{(?!shell\.)|%s)"
)
_HARMLESS = re.compile(
    r"e2d explain \{[\w.]*code\}|e2d certs rotate \{following.word\}"  # e2d's own words
    r"|\{[\w.]+\.(?:pid|port)\}|--revision \{end\}|enable \{back\}"  # numbers
    r"|\{_DATA_DIR\}"  # replaced with a quoted path: see test_data_directory
)
_NOT_PRINTED = {"shell.py", "etcd/scratch/restore_tool.py", "etcd/scratch/tools.py"}
"""Apart from the first, they make lists of arguments, which no shell reads."""


def _template(node):
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.JoinedStr(values=parts):
            return "".join(map(_template, parts))
        case ast.BinOp(op=ast.Add()):
            return _template(node.left) + _template(node.right)
        case ast.FormattedValue():
            return _template(node.value)
    return f"{{{ast.unparse(node)}}}"


def made_by_hand(source):
    """The texts in which a value follows a command or an option without `e2d.shell`."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {each.value for each in nodes if isinstance(each, ast.Expr)}
    kinds = ast.Constant | ast.JoinedStr | ast.BinOp
    texts = (
        _template(e) for e in nodes if isinstance(e, kinds) and e not in docstrings
    )
    found = [each for each in texts if _BY_HAND.search(_HARMLESS.sub("", each))]
    return found + re.findall(r"shlex\.(?:quote|join)|from shlex", source)


class OnePlaceTests(SynchronousTestCase):
    """No other module puts a value into a command."""

    @thorough
    def test_source(self):
        """If this fails, use `e2d.shell.command`."""
        root = Path(e2d.__file__).parent
        found = [
            f"{path.relative_to(root)}: {text}"
            for path in root.rglob("*.py")
            if str(path.relative_to(root)) not in _NOT_PRINTED
            for text in made_by_hand(path.read_text())
        ]
        self.assertFalse(found, "\n".join(found))

    def test_noticed(self):
        """The check knows each way to format a text."""
        for source in (
            'x = f"run e2d member remove {name}"',
            "x = f\"add --gone '{name}'\"",
            'x = "chown -R USER " + path',
            'x = "etcdctl del %s" % key',
            'log.warn("run rm -r {path}", path=path)',
            "x = shlex.quote(path)",
        ):
            self.assertTrue(made_by_hand(source), source)


_WORD = r"""(?:'[^']*'|"'"|[^\s';`])+(?<![.,:)])"""
_SWITCH = r"--(?:abort|drill|json-gateway|now|renew|rolling|stop|unsigned)\b"
_ARGUMENT = rf" (?:{_SWITCH}|-[\w-]+ (?!-){_WORD}|(?=[-/'A-Z]|[a-f]*\d){_WORD})"
_GROUP = "certs|config|gossip keys|gossip|keys|member|snapshot"
_NOUNS = {"run", "version"}
_COMMAND = re.compile(
    r"\b(e2d etcdctl [^;,`]*(?<!\.)"
    rf"|e2d (?:(?:{_GROUP}) [a-z]+|{'|'.join(sorted(set(COMMANDS) - _NOUNS))}"
    rf"|(?:[a-z]+ )?[a-z]+(?= -))\b(?:{_ARGUMENT})*"
    rf"|(?:mv|rm|chown|fuser|kill)(?:{_ARGUMENT})+)"
    r"|\{shell\..*\}"
)
_NO_MESSAGE = re.compile(r" v1$|\(\?:")
"""Labels for deriving keys, and patterns."""


def _messages(node):
    """The texts in a piece of code, without docstrings and help texts."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.keyword(arg="help" | "epilog"):
            pass
        case ast.Constant(value=str()) | ast.JoinedStr():
            yield _template(node)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _messages(child)


def unmarked(source):
    """The texts that have a command without backquotes within a sentence."""
    return [
        text
        for text in _messages(ast.parse(source))
        if not _NO_MESSAGE.search(text)
        and _COMMAND.search(re.sub("`+[^`]+`+", "", text))
        and not _COMMAND.fullmatch(re.sub(r"\{[\w.]+\}", "VALUE", text))
    ]


class MarkedTests(SynchronousTestCase):
    """Messages mark their commands."""

    @thorough
    def test_source(self):
        """If this fails, put the command between backquotes."""
        paths = Path(e2d.__file__).parent.rglob("*.py")
        found = [text for path in paths for text in unmarked(path.read_text())]
        self.assertFalse(found, "\n".join(found))

    def test_noticed(self):
        """The check finds commands that are written out, and those that are made."""
        self.assertTrue(unmarked('x = "run `e2d why` or e2d" " status"'))
        self.assertTrue(unmarked('x = f"run {shell.keep(name)} there"'))
        self.assertFalse(unmarked('x = f"e2d explain {code}"'))
