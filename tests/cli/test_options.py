"""No option of any command silently drops a value."""

import click
from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.program import program
from tests.options import slow


def options(command=program, path=()):
    """Every option that takes a value, with the words of its command."""
    for option in command.params:
        if isinstance(option, click.Option) and not option.is_flag:
            yield path, option
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from options(command.get_command(context, name), (*path, name))


def parsed(*words):
    """The result of a command line. ``--help`` keeps the command from running."""
    return CliRunner().invoke(program, [*words, "--help"], prog_name="e2d")


class RepetitionTests(SynchronousTestCase):
    """An option is given twice."""

    @slow
    def test_two_values(self) -> None:
        """Both count, or one line names the option. It quotes no value."""
        for path, option in options():
            result = parsed(*path, option.opts[0], "planted", option.opts[-1], "other")
            goes_on = option.multiple or path == ("run",)
            self.assertEqual(result.exit_code, 0 if goes_on else 2, path)
            if not option.multiple:
                (line,) = result.output.partition("Usage:")[0].splitlines()
                self.assertIn(option.opts[-1], line)
                self.assertNotIn("planted", line)

    @slow
    def test_same_value(self) -> None:
        """Nothing is lost, so it is allowed."""
        for path, option in options():
            result = parsed(*path, option.opts[0], "1", option.opts[-1], "1")
            self.assertEqual(result.exit_code, 0, (path, result.output))

    def test_other_spellings(self) -> None:
        """A value may be attached to its option, or implied."""
        switch = "--snapshot-encryption"
        self.assertIn("got several", parsed("-v", "run", "-ca", "--config=b").output)
        self.assertIn("got several", parsed("run", switch, f"{switch}=false").output)
        same = parsed("run", switch, f"{switch}=true", "-vv")
        self.assertNotIn("got several", same.output)

    def test_words_for_etcdctl(self) -> None:
        """They are not e2d's options."""
        result = parsed("etcdctl", "--help", "-c", "a", "lock", "x", "sh", "-c", "b")
        self.assertEqual(result.exit_code, 0)

    def test_groups(self) -> None:
        """No group takes a value, which the option of its command could replace."""
        paths = {path for path, _ in options()}
        self.assertEqual([path for path in paths if path[:-1] in paths], [])
