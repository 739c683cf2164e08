"""Programs that end while a connection is open."""

from tests.harness.e2db.database_users import LONG_TTL, ConcurrentTestCase


class ExitTests(ConcurrentTestCase):
    """Python stops all other threads, and then runs finalizers."""

    def setUp(self) -> None:
        """Start etcd."""
        super().setUp()
        self.connect()

    def test_exit_without_close(self) -> None:
        """A program with locks and watches ends silently, and loads no Twisted."""
        process = self.program("""
            db = e2db.connect(**where)
            db.lock("a").acquire()
            watch = db.table(Note).watch()
            watch.next(0.1)
            print("twisted" in sys.modules)

            import asyncio
            async def main():
                db = e2db.connect_asyncio(**where)
                db.lock("a").acquire()
                await (await db.table(Note)).watch().next(0.1)
                db.counter("a").add()
            asyncio.run(main())
        """)
        self.assert_ends(process, "False\n")

    def test_close_at_exit(self) -> None:
        """A generator's blocks end after gRPC's thread, and don't wait for it."""
        process = self.program("""
            def changes():
                with e2db.connect(**where) as db, db.table(Note).watch() as watch:
                    db.table(Note).insert(Note(1))
                    yield from watch

            suspended = changes()
            print(next(suspended).row)
        """)
        self.assert_ends(process, "Note(id=1)\n")

    def test_lock_held_at_exit(self) -> None:
        """Python may stop a watch's thread while that holds a lock of gRPC's."""
        process = self.program("""
            import builtins, threading
            import grpc._channel

            make_handler, locked = grpc._channel._event_handler, threading.Event()

            def stall(*arguments):  # gRPC calls this with the lock
                if threading.current_thread().name == "e2db-watch":
                    locked.set()
                    threading.Event().wait()
                return make_handler(*arguments)

            def watching():
                try:
                    with e2db.connect(**where) as db, db.table(Note).watch() as watch:
                        while not locked.is_set():
                            watch.next(0.1)
                        yield
                finally:
                    print("closed")

            grpc._channel._event_handler = stall
            # The stalled thread keeps this module's variables alive.
            builtins.suspended = watching()
            next(builtins.suspended)
        """)
        self.assert_ends(process, "closed\n")

    def test_channel_locked_at_exit(self) -> None:
        """After a watch, a stopped thread may hold the lock that each call needs."""
        process = self.program("""
            import builtins, gc, threading

            def hold():
                for state in gc.get_objects():
                    if type(state).__name__ == "_ChannelState":
                        for part in gc.get_referents(state):
                            if isinstance(part, threading.Condition):
                                print(part.acquire())
                locked.set()
                del state
                threading.Event().wait()

            def working():
                with e2db.connect(**where) as db, db.lock("a"):
                    notes = db.table(Note)
                    with notes.watch() as watch:
                        notes.insert(Note(1))
                        watch.next()
                        try:
                            yield
                        finally:
                            try:
                                notes.count()
                            except e2db.UsageError as error:
                                print("atexit" in str(error))

            builtins.suspended, locked = working(), threading.Event()
            next(builtins.suspended)
            threading.Thread(target=hold, daemon=True).start()
            locked.wait()
        """)
        self.assert_ends(process, "True\nTrue\n")

    def test_release_at_exit(self) -> None:
        """Without a watch, a finalizer can still release a lock."""
        process = self.program(f"""
            def working():
                with e2db.connect(**where, follow_members=False) as db:
                    with db.lock("a", ttl={LONG_TTL}):
                        yield

            suspended = working()
            next(suspended)
        """)
        self.assert_ends(process, "")
        self.assertEqual(0, self.contenders())

    def test_nothing_new_at_exit(self) -> None:
        """A finalizer can write, but can't open a channel or rely on a thread."""
        process = self.program("""
            def working():
                db = e2db.connect(**where, follow_members=False)
                unused = e2db.connect(**where).counter("a")
                notes, lock = db.table(Note), db.lock("a", ttl=3600)
                lock.acquire()
                calls = [unused.get, db.lock("b").acquire, notes.watch().next]
                try:
                    yield
                finally:
                    print(notes.insert(Note(1)).id)
                    for call in (*calls, lock.wait_until_lost):
                        try:
                            call()
                        except e2db.UsageError as error:
                            print("atexit" in str(error))

            suspended = working()
            next(suspended)
        """)
        self.assert_ends(process, "1\n" + "True\n" * 4)
