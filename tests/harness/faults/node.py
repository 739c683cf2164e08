"""Faults of one machine: its limits, disk, programs, ports and files."""

import shutil
import signal
import socket
from datetime import timedelta
from pathlib import Path

from tests.harness.children import freeze
from tests.harness.faults.scene import (
    first_lines,
    in_mounts,
    restart,
    serve,
    unprivileged,
    with_mounts,
)
from tests.harness.nodes.certificates import give_ca
from tests.harness.nodes.cluster_node import Tls
from tests.harness.watching import until

# -- limits ------------------------------------------------------------------------


def starve(node) -> None:
    """Restart a node with too little address space for etcd to map its database."""
    node.variables = {"MALLOC_ARENA_MAX": "1"}  # so that it is enough for e2d
    restart(node, ("prlimit", f"--as={2 << 30}"))


def little_memory(scene) -> None:
    """Etcd gets too little memory."""
    starve(serve(scene.one()))


def few_descriptors(scene) -> None:
    """Etcd gets too few file descriptors."""
    restart(serve(scene.one()), ("prlimit", "--nofile=100"))


# -- the disk ----------------------------------------------------------------------


def turn_read_only(node) -> None:
    """Make the data read-only. Open files stay writable, so etcd has to start again."""
    in_mounts(node, f"mount --bind -o ro {node.data} {node.data}")
    node.kill_etcd()


def data_read_only(scene) -> None:
    """The data disk turns read-only."""
    turn_read_only(serve(scene.one(), with_mounts()))


def log_files_deleted(scene) -> None:
    """A cleanup deletes the files of the write-ahead log."""
    for path in (serve(scene.one()).data / "member" / "wal").glob("*.wal"):
        path.unlink()


def data_disk_full(scene) -> None:
    """Another program fills the data disk, and a write does not fit any more."""
    node = scene.one()
    node.data.mkdir(mode=0o700)
    serve(node, with_mounts(f"mount -t tmpfs -o size=400m,mode=700 none {node.data}"))
    # etcd would go on with the space that it has allocated in advance.
    spare = f"mv {node.data}/member/wal/*.tmp {node.data}"
    rest = f"fallocate --punch-hole -o 32K -l 64M {node.data}/member/wal/*.wal"
    in_mounts(node, f"{spare}; {rest}; ! cat /dev/zero >{node.data}/filler")
    # Without a torn write, etcd would shorten the segment, and serve again. It repairs
    # such a write only after copying the segment, so each start fails for lack of room.
    assert node.etcdctl("put", "large", "x" * 100_000).code != 0


def data_without_permission(scene) -> None:
    """The user of e2d may not open etcd's database."""
    node = serve(scene.one())
    node.stop()
    (node.data / "member/snap/db").chmod(0)
    node.start(wrapper=unprivileged())


# -- etcd's program and process ----------------------------------------------------


def _own_etcd(scene):
    """A node that serves with its own copy of etcd, and the path of that."""
    node = scene.one()
    binary = Path(shutil.copy(node.etcd.binary("etcd"), node.root))
    node.configure(etcd={**node.keys["etcd"], "binary": str(binary)})
    return serve(node), binary


def binary_missing(scene) -> None:
    """Etcd's program is removed, and etcd ends."""
    node, binary = _own_etcd(scene)
    binary.unlink()
    node.kill_etcd()


def binary_not_executable(scene) -> None:
    """Etcd's program loses its mode, and etcd ends."""
    node, binary = _own_etcd(scene)
    binary.chmod(0o644)
    node.kill_etcd()


def binary_on_noexec_mount(scene) -> None:
    """The directory on PATH that has etcd is mounted with ``noexec``."""
    node = scene.one()
    node.configure(etcd={**node.keys["etcd"], "binary": "own-etcd"})
    programs = node.root / "bin"
    programs.mkdir()
    shutil.copy(node.etcd.binary("etcd"), programs / "own-etcd")
    mount = f"mount --bind -o noexec {programs} {programs}"
    node.start(wrapper=with_mounts(f"{mount}; PATH={programs}:$PATH"))


def binary_of_other_architecture(scene) -> None:
    """Etcd's program is replaced by one for Itanium, and etcd ends."""
    node, binary = _own_etcd(scene)
    program = bytearray(binary.read_bytes())
    program[18:20] = b"\x32\0"  # e_machine in elf(5)
    binary.unlink()
    binary.write_bytes(program)
    binary.chmod(0o755)
    node.kill_etcd()


def bad_flag(scene) -> None:
    """A flag in ``etcd.extraArgs`` has a value that etcd refuses."""
    node = serve(scene.one())
    restart(node, etcd={**node.keys["etcd"], "extraArgs": {"max-txn-ops": "many"}})


def etcd_stopped(scene) -> None:
    """Etcd is stopped by SIGSTOP."""
    freeze(serve(scene.one()).etcd_pid())


def etcd_killed_repeatedly(scene) -> None:
    """Etcd is killed at each start, as by the kernel when memory is short."""
    node = serve(scene.one())
    for _ in range(4):
        until("etcd runs", node.kill_etcd)


def crash_often(node) -> None:
    """Kill a node's etcd five times while it serves, and let it serve again."""
    for _ in range(5):
        (killed,) = node.kill_etcd()
        node.wait_status(
            "another etcd serves",
            lambda it, old=killed: it["ready"] and it["etcd"]["pid"] != old,
        )


def etcd_crashes_often(scene) -> None:
    """Etcd is killed again and again, and serves in between."""
    crash_often(serve(scene.one()))


def kill_container(node) -> None:
    """Kill e2d and etcd together."""
    node.kill()
    node.kill_etcd()


def container_killed_often(scene) -> None:
    """E2d and etcd are killed together again and again, and serve in between."""
    node = serve(scene.one())
    for _ in range(5):
        kill_container(node)
        serve(node)


# -- ports -------------------------------------------------------------------------


def take_port(scene, node, port: int) -> None:
    """Let another program listen on one of a node's ports while the node restarts."""
    node.stop()
    scene.enterContext(socket.create_server(("127.0.0.1", port)))
    node.start()


def client_port_taken(scene) -> None:
    """Another program has the client port."""
    node = serve(scene.one())
    take_port(scene, node, node.client)


def peer_port_taken(scene) -> None:
    """Another program has the peer port."""
    node = serve(scene.one())
    take_port(scene, node, node.peer)


def status_port_taken(scene) -> None:
    """Another program has the port of the status page."""
    node = serve(scene.one())
    take_port(scene, node, node.api)


# -- certificates and passwords ----------------------------------------------------


def _with_certificates(scene):
    """A node that serves with certificates that it cannot renew, and those."""
    node = scene.one()
    tls = Tls.make(node.root)
    node.configure(**tls.keys())
    return serve(node, unprivileged()), tls


def certificate_expired(scene) -> None:
    """The certificate has expired when the node starts."""
    node, tls = _with_certificates(scene)
    node.stop()
    tls.authority.issue("leaf", until=tls.authority.now - timedelta(hours=1))
    node.start()


def key_unreadable(scene) -> None:
    """The private key is renewed with a mode that keeps etcd out, and etcd ends."""
    node, _ = _with_certificates(scene)
    (node.root / "leaf.key").chmod(0)
    node.kill_etcd()


def ca_unreadable(scene) -> None:
    """The CA's certificate cannot be read when the node starts."""
    node = scene.one()
    give_ca([node])
    serve(node)
    (node.root / "pki/ca.crt").chmod(0)
    restart(node, unprivileged())


def password_file(node, password: str) -> str:
    """Write the node's file ``root.secret``, and return its path."""
    path = node.root / "root.secret"
    path.write_text(f"{password}\n")
    path.chmod(0o600)
    return str(path)


def auth_enabled_by_hand(scene) -> None:
    """A colleague enables etcd's authentication."""
    node = serve(scene.one())
    node.ctl("user", "add", "root:s3cret")
    node.ctl("auth", "enable")


def reload_rejected(scene) -> None:
    """A key is misspelt, and e2d is reloaded."""
    node = serve(scene.one())
    node.configure(evictAftre="5m")
    node.send(signal.SIGHUP)


def password_changed(scene) -> None:
    """Root's password is changed, but not its file."""
    node = scene.one()
    auth = {"enable": True, "rootPasswordFile": password_file(node, "s3cret-before")}
    node.configure(etcd={**node.keys["etcd"], "auth": auth})
    serve(node, unprivileged())
    node.options = ("--user=root:s3cret-before",)
    until("it is on", lambda: "Status: true" in node.etcdctl("auth", "status").out)
    _change_password(node, node.endpoint, "s3cret-before", "s3cret-after")


def _change_password(node, endpoint: str, old: str, new: str) -> None:
    change = f'echo {new} | "$@" user passwd root --interactive=false'
    etcdctl = ("etcdctl", f"--endpoints={endpoint}", f"--user=root:{old}")
    done = node.run("sh", "-c", change, "sh", *etcdctl)
    assert done.code == 0, done


def password_changed_and_unreadable(scene) -> None:
    """Root's password is changed, and its file then becomes unreadable."""
    password_changed(scene)
    node = scene.nodes["n1"]
    until("e2d has noticed", lambda: "password" in first_lines(node))
    (node.root / "root.secret").chmod(0)


# -- discovery and hooks -----------------------------------------------------------


def discovery_file_missing(scene) -> None:
    """A new node of three has no file of peers."""
    node = scene.one(requiredClusterSize=3)
    node.configure(discovery={"type": "file", "file": str(node.root / "peers.txt")})
    node.start()


def hook_missing(scene) -> None:
    """The program of a hook is gone when there is an event."""
    node = scene.one()
    program = node.root / "notify"
    program.symlink_to(shutil.which("true"))
    node.configure(hooks=[{"command": [str(program)]}])
    serve(node)
    program.unlink()
    done = node.e2d("pause")
    assert done.code == 0, done
    done = node.e2d("resume")
    assert done.code == 0, done


def hook_on_noexec_mount(scene) -> None:
    """The program of a hook is on a ``noexec`` mount when there is an event."""
    node = scene.one()
    program = node.root / "notify"
    shutil.copy(shutil.which("true"), program)
    node.configure(hooks=[{"command": [str(program)]}])
    in_mounts(serve(node, with_mounts()), f"mount --bind -o noexec {program} {program}")
    for command in ("pause", "resume"):
        done = node.e2d(command)
        assert done.code == 0, done


# -- agents ------------------------------------------------------------------------


def agent_refused(scene) -> None:
    """Nothing listens where the agent looks for etcd."""
    (member,) = scene.plain()
    member.kill()
    scene.beside(member).start()


def agent_reload_rejected(scene) -> None:
    """A key of an agent is misspelt, and it is reloaded."""
    agent = scene.beside(*scene.plain())
    agent.start()
    agent.wait_ready()
    agent.configure(clientAdr="127.0.0.1:2379")
    agent.send(signal.SIGHUP)


def _agent_with_password(scene, password: str):
    """An agent that was started beside an etcd whose password is ``s3cret-after``."""
    (member,) = scene.plain()
    scene.ctl("user", "add", "root:s3cret-after")
    scene.ctl("user", "grant-role", "root", "root")
    scene.ctl("auth", "enable")
    agent = scene.beside(member)
    auth = {"user": "root", "passwordFile": password_file(agent, password)}
    agent.configure(etcd={**agent.keys["etcd"], "auth": auth})
    agent.start()
    return agent


def agent_wrong_password(scene) -> None:
    """The agent's file has a wrong password."""
    _agent_with_password(scene, "s3cret-before")


def agent_password_changed_and_missing(scene) -> None:
    """The file of an agent that has logged in is removed, and the password changed."""
    agent = _agent_with_password(scene, "s3cret-after")
    agent.wait_ready()
    (agent.root / "root.secret").unlink()
    _change_password(agent, agent.keys["clientAddr"], "s3cret-after", "s3cret-third")


def agent_wrong_ca(scene) -> None:
    """The agent has the files of another CA than etcd's."""
    (member,) = scene.plain(secure=True)
    agent = scene.beside(member)
    other = Tls.make(agent.root).keys()
    agent.configure(caCert=other["caCert"], certs={"client": other["certs"]["client"]})
    agent.start()
