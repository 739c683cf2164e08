"""An exception from a signal handler leaves a connection usable."""

from __future__ import annotations

import sys
from textwrap import dedent

from twisted.trial.unittest import SkipTest

from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase
from tests.options import long

_INTERRUPTING = '''
import threading
from concurrent.futures import ThreadPoolExecutor

sys.unraisablehook = lambda _: None  # interrupts in finalizers; coroutines never begun
pool = ThreadPoolExecutor(1)

def in_thread(function, *arguments):
    try:
        return pool.submit(function, *arguments).result(where["timeout"])
    except TimeoutError:
        print("another thread hangs")
        os._exit(1)

def interrupts(work, wanted=lambda frame, event: True):
    """Interrupt at each place in turn where Python runs handlers, and yield."""
    seen = set()

    def profile(frame, event, argument):
        if event == "c_return" and argument.__name__ == "__enter__":
            return  # no handler runs before the block, but see test_real_signals
        place = (frame.f_code, frame.f_lasti, frame.f_back.f_code, event)
        if event in ("call", "c_return") and place not in seen and wanted(frame, event):
            seen.add(place)
            raise KeyboardInterrupt

    while True:
        before = len(seen)
        try:
            sys.setprofile(profile)
            work()
        except KeyboardInterrupt:
            pass
        finally:
            sys.setprofile(None)
        yield
        if len(seen) == before:
            assert seen
            return

db = e2db.connect(**where)
notes = db.table(Note)
notes.insert(Note(0))
'''


class SignalTests(ConcurrentTestCase):
    """The main thread is interrupted everywhere in an operation."""

    def assert_survives(self, source: str) -> None:
        """A program runs to its end."""
        self.connect()
        self.assert_ends(self.program(_INTERRUPTING + dedent(source)), "")

    def test_read(self) -> None:
        """No lock of gRPC stays locked."""
        self.assert_survives("""
            for _ in interrupts(lambda: notes.get(0)):
                assert in_thread(notes.get, 0) == Note(0)
        """)

    def test_write(self) -> None:
        """Other writers of the same key get their turn."""
        self.assert_survives("""
            for _ in interrupts(db.counter("a").add):
                in_thread(db.counter("a").add)
        """)

    @long
    def test_lock(self) -> None:
        """It is released, and no longer fences the thread's writes."""
        self.assert_survives(f"""
            def hold():
                with db.lock("a", ttl={LONG_TTL}):
                    pass

            def can_be_caught(frame, event):
                return (frame.f_code, event) != (e2db.Lock.__exit__.__code__, "call")

            for _ in interrupts(hold, can_be_caught):
                in_thread(hold)
                notes.save(Note(0))
        """)

    @long
    def test_watch(self) -> None:
        """Changes that were being received come in order, and once."""
        self.assert_survives("""
            def is_receiving(frame, event):
                while frame and frame.f_code.co_name != "_fill":
                    frame = frame.f_back
                return frame

            with notes.watch() as watch:
                written, read = [notes.insert(Note(1))], []
                take = lambda: read.append(watch.next(where["timeout"]).row)
                for _ in interrupts(take, is_receiving):
                    if len(read) < len(written):
                        take()
                    assert read == written
                    written.append(notes.insert(Note(len(written) + 1)))
        """)

    def assert_takes_no_lock(self, start: str) -> None:
        """The thread of an event loop takes none of gRPC's locks."""
        self.assert_survives(f"""
            def profile(frame, event, _argument):
                if frame.f_code is threading.Condition.__enter__.__code__:
                    if frame.f_back.f_code.co_name != "__del__":  # of a finished call
                        print(frame.f_back)

            async def main(db):
                async with db:
                    sys.setprofile(profile)
                    notes = await db.table(Note)
                    async with db.lock("a"), notes.watch() as watch:
                        await notes.insert(Note(1))
                        await watch.next()
                    sys.setprofile(None)

            {start}
        """)

    def test_asyncio(self) -> None:
        """A signal finds no lock of gRPC held by asyncio's thread."""
        self.assert_takes_no_lock("""
            import asyncio

            async def connected():
                await main(e2db.connect_asyncio(**where))

            asyncio.run(connected())
        """)

    def test_twisted(self) -> None:
        """A signal finds no lock of gRPC held by the reactor's thread."""
        self.assert_takes_no_lock("""
            from twisted.internet.task import react

            react(lambda reactor: main(e2db.connect_twisted(reactor, **where)))
        """)

    @long
    def test_real_signals(self) -> None:
        """A lock outlasts a hundred interrupts of a loop of reads."""
        if sys.version_info[:2] == (3, 14):
            raise SkipTest("Python 3.14 can leave any lock held: python/cpython#148874")
        self.assert_survives(f"""
            def interrupt(_number, _frame):
                global armed
                armed = False
                raise KeyboardInterrupt

            signal.signal(signal.SIGALRM, interrupt)
            with db.lock("a", ttl={LONG_TTL}):
                for number in range(100):
                    try:
                        armed = True
                        signal.setitimer(signal.ITIMER_REAL, 0.001 + number / 20_000)
                        while armed:
                            notes.get(0)
                    except KeyboardInterrupt:
                        assert in_thread(notes.get, 0) == Note(0)
        """)
