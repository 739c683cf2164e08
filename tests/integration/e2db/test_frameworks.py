"""E2db under gunicorn with gevent, and in FastAPI. Tests skip what is not installed."""

from __future__ import annotations

import json
import re
import sys
from importlib.util import find_spec
from pathlib import Path
from textwrap import dedent
from unittest import skipUnless
from urllib.request import ProxyHandler, build_opener

from tests.harness.e2db.database_users import ConcurrentTestCase
from tests.harness.e2db.databases import PATIENCE
from tests.options import long

_APPLICATION = """
from dataclasses import dataclass
from typing import Annotated
import gevent
from e2d import e2db

@dataclass
class Note:
    id: Annotated[int, e2db.PrimaryKey]

def use(db):
    def write(number):
        with db.lock("a"):
            gevent.sleep(0.05)
            notes.insert(Note(number))

    notes = db.table(Note)
    for _ in range(20):
        with gevent.Timeout(0.005, False):
            while True:
                notes.get(0)
    with notes.watch() as watch:
        writers = [gevent.spawn(write, number) for number in range(15)]
        total = sum(watch.next().row.id for _ in writers)
    gevent.joinall(writers, raise_error=True)
    return total

def application(_environment, start):
    start("200 OK", [])
    with e2db.connect(**where) as db:
        return [b"%d" % use(db)]
"""


def needs(*names: str):
    """Skip a test unless some libraries are installed."""
    return skipUnless(all(map(find_spec, names)), f"pip install {' '.join(names)}")


@long
class FrameworkTests(ConcurrentTestCase):
    """The real libraries."""

    def setUp(self) -> None:
        """Start etcd."""
        super().setUp()
        self.connect()

    def answer_of_gunicorn(self, *flags: str) -> str:
        """Serve the application with a gevent worker, and make one request."""
        home = Path(self.mktemp()).absolute()
        home.mkdir()
        where = {"endpoints": self.etcd.endpoint, "namespace": self.namespace}
        (home / "notes.py").write_text(f"{_APPLICATION}\nwhere = {where!r}\n")
        process = self.start(
            *("env", f"HOME={home}", f"XDG_RUNTIME_DIR={home}", sys.executable),
            *("-m", "gunicorn", "-k", "gevent", "-b", "127.0.0.1:0", *flags),
            *(f"--timeout={PATIENCE}", f"--pythonpath={home}", "notes"),
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        urls = (re.search(r"Listening at: (http\S+)", line) for line in process.stdout)
        url = next(filter(None, urls))[1]
        with build_opener(ProxyHandler({})).open(url, timeout=PATIENCE) as response:
            return response.read().decode()

    @needs("gunicorn", "gevent")
    def test_gevent(self) -> None:
        """A watch, a contended lock and gevent's timeouts work."""
        self.assertEqual("105", self.answer_of_gunicorn())

    @needs("gunicorn", "gevent")
    def test_preload(self) -> None:
        """An import before gevent's patches works too."""
        self.assertEqual("105", self.answer_of_gunicorn("--preload"))

    def output_after(self, patch: str, source: str) -> str:
        """Run a program that patches Python first, and has the connection ``db``."""
        connect = f"e2db.connect({self.etcd.endpoint!r}, namespace={self.namespace!r})"
        program = f"{patch}\nfrom e2d import e2db\ndb = {connect}\n{dedent(source)}"
        process = self.start(sys.executable, "-u", "-Wignore", "-c", program)
        return process.communicate(timeout=PATIENCE)[0]

    @needs("gevent")
    def test_native_threads(self) -> None:
        """A program may keep gevent from patching threads."""
        patch = "from gevent import monkey; monkey.patch_all(thread=False)"
        self.assertEqual(
            "1\n", self.output_after(patch, "print(db.counter('a').add())")
        )

    @needs("gevent")
    def test_thread_pool(self) -> None:
        """A program may make a call in one of gevent's native threads."""
        patch = "from gevent import get_hub, monkey; monkey.patch_all()"
        source = """
            db.counter("a").add()
            print(get_hub().threadpool.apply(db.counter("a").add))
        """
        self.assertEqual("2\n", self.output_after(patch, source))

    @needs("gevent")
    def test_fork_after_close(self) -> None:
        """A child that is forked right after ``close()`` can connect."""
        patch = "from gevent import monkey; monkey.patch_all()"
        source = f"""
            import os, signal

            def use():
                with e2db.connect({self.etcd.endpoint!r}) as db:
                    db.counter("a").get()

            e2db.kv.threads._POOL_SECONDS = {PATIENCE}
            db.close()
            for _ in range(5):
                use()
                if (child := os.fork()) == 0:
                    signal.alarm({PATIENCE})
                    use()
                    os._exit(0)
                print(os.waitpid(child, 0)[1], end="")
        """
        self.assertEqual("00000", self.output_after(patch, source))

    @needs("eventlet")
    def test_eventlet(self) -> None:
        """Writes and a free lock work. A wait, which would hang, is refused."""
        source = """
            with db.lock("a"):
                print(db.counter("a").add())
                db.lock("a").acquire()
        """
        printed = self.output_after("import eventlet; eventlet.monkey_patch()", source)
        # On Python 3.14, eventlet prints this in any program.
        own = r"(1 RLock\(s\) were not greened[^\n]*\n)?"
        self.assertRegex(printed, rf"(?s)^{own}1\n.*UsageError: under eventlet")

    @needs("fastapi")
    def test_fastapi(self) -> None:
        """Routes return e2db's values, and the schema describes the rows."""
        process = self.program("""
            import asyncio, fastapi

            app, notes = fastapi.FastAPI(), e2db.connect(**where).table(Note)
            notes.insert(Note(1))

            @app.get("/page")
            def page() -> e2db.Page[Note]:
                return notes.page(5)

            @app.get("/untyped")
            def untyped():
                return notes.page(5)

            @app.get("/change")
            def change() -> e2db.Change[Note]:
                return e2db.Updated(Note(2), Note(1), 7)

            @app.get("/plan")
            def plan() -> e2db.Plan:
                return notes.explain()

            async def send(message):
                if "body" in message:
                    print(message["body"].decode())

            request = dict(type="http", method="GET", headers=[], query_string=b"")
            for path in ("/page", "/untyped", "/change", "/plan", "/openapi.json"):
                asyncio.run(app({**request, "path": path}, None, send))
        """)
        printed, _ = process.communicate(timeout=PATIENCE)
        self.assertEqual(0, process.returncode, printed)
        page, untyped, change, plan, api = map(json.loads, printed.splitlines())
        self.assertEqual([{"rows": [{"id": 1}], "cursor": None}] * 2, [page, untyped])
        self.assertEqual({"row": {"id": 2}, "old": {"id": 1}, "revision": 7}, change)
        self.assertEqual("Note", plan["table"])
        self.assertIn("schemas/Note", str(api["components"]["schemas"]["Page_Note_"]))
