"""`e2d.hooks.command` with real programs, and `e2d.hooks.url` with real servers."""

from __future__ import annotations

import os
import socket
import ssl
import sys
from datetime import UTC, datetime
from pathlib import Path

from attrs import evolve

from twisted.internet import reactor  # noqa: TID251 - real sockets
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.tcp import Client
from twisted.web.client import Request

from e2d.config.secret import Secret
from e2d.config.sections.hooks import Hook
from e2d.hooks.command import CommandHook
from e2d.hooks.delivery import HookFailed
from e2d.hooks.url import UrlHook
from e2d.status.events import Event, event_document
from simulation.certificates import TestAuthority
from tests.docs.pages import blocks
from tests.etcd.on_disk import at_once
from tests.harness.cases import TestCase
from tests.harness.machines.names import resolve
from tests.harness.monitoring.hooks import SECRET, Webhook, appending_to, events_in
from tests.harness.waiting import eventually
from tests.harness.watching import is_running

EVENT = Event(
    at=datetime(2026, 1, 1, tzinfo=UTC),
    event="member-added",
    text="$(reboot) was added.",
    cluster="prod",
    node="n1",
    details={"member": "$(reboot)"},
)


def is_connected() -> bool:
    """Whether the reactor has a connection to a server."""
    watched = (*reactor.getReaders(), *reactor.getWriters())
    return any(isinstance(each, Client) for each in watched)


class ReceiverCase(TestCase):
    """Attempts that fail."""

    timeout = 30

    async def failure(self, sending) -> HookFailed:
        """The error of an attempt, which tells nothing of the URL."""
        with self.assertRaises(HookFailed) as raised:
            await sending
        self.assertNotRegex(repr(raised.exception), f"{SECRET}|127.0.0.1")
        return raised.exception


class CommandTests(ReceiverCase):
    """A hook with ``command``."""

    def send(self, *command: str):
        """Make an attempt."""
        return CommandHook(reactor, at_once, os.environ, command).send(EVENT)

    async def test_input(self) -> None:
        """The event is one line on standard input."""
        path = Path(self.mktemp())
        await self.send(*appending_to(path))
        self.assertEqual(events_in(path), [event_document(EVENT)])

    async def test_input_not_read(self) -> None:
        """That is no failure."""
        self.assertIsNone(await self.send("true"))

    async def test_failures(self) -> None:
        """An exit code with the last words, and a missing program."""
        error = await self.failure(self.send("sh", "-c", "echo 'a\nb' >&2; exit 3"))
        self.assertEqual((error.reason, error.output), ("exit code 3", "a b"))
        error = await self.failure(self.send(f"./missing {SECRET}"))
        self.assertRegex(str(error), "does not exist.*space")

    async def test_much_output(self) -> None:
        """That is no failure."""
        script = "head -c 2000000 /dev/zero; head -c 2000000 /dev/zero >&2"
        self.assertIsNone(await self.send("sh", "-c", script))

    async def test_example(self) -> None:
        """The manual's ``write-endpoints`` ignores other events."""
        [script], path = blocks("hooks", "python"), Path(self.mktemp())
        await self.send(sys.executable, "-c", script, str(path))
        self.assertEqual(list(path.parent.iterdir()), [])

    async def test_cancelled(self) -> None:
        """The program's children are killed too."""
        path = Path(self.mktemp())
        script = 'sleep 600 & echo $! $$ > "$0.new"; mv "$0.new" "$0"; wait'
        sending = Deferred.fromCoroutine(self.send("sh", "-c", script, str(path)))
        await eventually(path.exists)
        sending.cancel()
        self.failureResultOf(sending, CancelledError)
        child, shell = map(int, path.read_text().split())
        await eventually(lambda: not is_running(child))
        await eventually(lambda: not os.path.exists(f"/proc/{shell}"))


class UrlTests(ReceiverCase):
    """A hook with ``url`` or ``urlFile``."""

    def setUp(self) -> None:
        """A server."""
        self.chat = Webhook()
        self.addCleanup(self.chat.close)

    async def send(self, hook: Hook | str, event=EVENT, **variables: str) -> None:
        """Make an attempt, and wait until its connection is gone."""
        hook = Hook(url=Secret(hook)) if isinstance(hook, str) else hook
        try:
            await UrlHook(reactor, at_once, variables, hook).send(event)
        finally:
            await eventually(lambda: not is_connected())

    async def test_post(self) -> None:
        """The JSON is a command's, with a longer text. A login is a header."""
        await self.send(self.chat.url.replace("//", "//me:p%40ss@") + "?a=b%2Fc")
        ((path, headers, body),) = self.chat.requests
        self.assertEqual(path, f"/hooks/{SECRET}?a=b%2Fc")
        self.assertEqual(headers["Content-Type"], "application/json")
        self.assertEqual(headers["Authorization"], "Basic bWU6cEBzcw==")
        text = "prod (n1): $(reboot) was added."
        self.assertEqual(body, {**event_document(EVENT), "text": text})

    async def test_markup(self) -> None:
        """Names notify nobody, and label no link."""
        event = evolve(EVENT, node="@all", text="<!channel> &#64;here [ok](x)")
        await self.send(self.chat.url, event)
        self.assertEqual(
            self.chat.requests[0][2]["text"],
            "prod (@\u200ball): &lt;!channel&gt; &amp;#64;here [ok] (x)",
        )

    async def test_status(self) -> None:
        """Any 2xx is success, and a redirect is not followed."""
        self.chat.status = 204
        await self.send(self.chat.url)
        self.chat.status = 307
        error = await self.failure(self.send(self.chat.url))
        self.assertEqual(error.reason, "the server answered HTTP 307")
        self.assertEqual(len(self.chat.requests), 2)

    async def test_refused(self) -> None:
        """At a port that is bound, and not listened on."""
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            url = f"http://127.0.0.1:{closed.getsockname()[1]}/{SECRET}"
            self.assertIn("refused", (await self.failure(self.send(url))).reason)

    async def test_silent(self) -> None:
        """An attempt that hangs can be cancelled, which closes its connection."""
        with socket.create_server(("127.0.0.1", 0)) as silent:
            hook = Hook(url=Secret(f"http://127.0.0.1:{silent.getsockname()[1]}/"))
            sending = Deferred.fromCoroutine(
                UrlHook(reactor, at_once, {}, hook).send(EVENT)
            )
            await eventually(is_connected)
            sending.cancel()
            with self.assertRaises(CancelledError):
                await sending
            await eventually(lambda: not is_connected())

    async def test_cancelled_while_writing(self) -> None:
        """Twisted has another error for that, which is a cancellation too."""
        writing = Deferred()

        def stall(_request, _transport) -> Deferred:
            reactor.callLater(0, writing.callback, None)
            return Deferred()

        self.patch(Request, "writeTo", stall)  # the real moment is too short to hit
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/"
        sending = Deferred.fromCoroutine(self.send(url))
        await writing
        sending.cancel()
        with self.assertRaises(CancelledError):
            await sending

    async def test_file(self) -> None:
        """It is read for each event."""
        path = Path(self.mktemp())
        hook = Hook(url_file=str(path))
        self.assertIn("No such file", (await self.failure(self.send(hook))).reason)
        await self.failure(self.send(Hook(url_file=f"chat.example.org/{SECRET}")))
        path.write_text(SECRET)
        self.assertIn("first line", (await self.failure(self.send(hook))).reason)
        path.write_text(f"{self.chat.url}\r\n")
        await self.send(hook)
        self.assertEqual(len(self.chat.requests), 1)

    async def test_underscore(self) -> None:
        """Each address of such a name is tried, and its certificate must have it."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        authority = TestAuthority.make(directory, datetime.now(UTC))  # noqa: TID251
        leaf = authority.issue("chat", names=["shop_chat"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        chat = Webhook(tls)
        self.addCleanup(chat.close)
        resolve(self, "shop_chat", "127.0.0.2", "127.0.0.1")
        resolve(self, "other_chat", "127.0.0.1")
        resolve(self, "no_chat")
        named, other, unknown = (
            chat.url.replace("127.0.0.1", f"{name}_chat")
            for name in ("shop", "other", "no")
        )
        trust = {"SSL_CERT_FILE": str(authority.ca)}
        await self.send(named, **trust)
        self.assertIn("TLS", (await self.failure(self.send(named))).reason)
        self.assertIn("TLS", (await self.failure(self.send(other, **trust))).reason)
        self.assertIn("resolve", (await self.failure(self.send(unknown))).reason)
        ((_, headers, _),) = chat.requests
        self.assertEqual(headers["Host"], f"shop_chat:{chat.server_port}")

    async def test_tls(self) -> None:
        """Only a server with a certificate of a trusted CA gets the event."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        authority = TestAuthority.make(directory, datetime.now(UTC))  # noqa: TID251
        leaf = authority.issue("chat", names=["127.0.0.1"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(leaf.cert, leaf.key)
        chat = Webhook(tls)
        self.addCleanup(chat.close)
        self.assertIn("TLS", (await self.failure(self.send(chat.url))).reason)
        await self.send(chat.url, SSL_CERT_FILE=str(authority.ca))
        self.assertEqual(len(chat.requests), 1)
