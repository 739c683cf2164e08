"""
Renders every section of ``/status``, for ``e2d status --full``. Pure.

The answer comes first: whether etcd serves and is healthy, what to do, the warnings and
the age of the backup. Details that an operator seldom needs come last.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from e2d.advice import Advice
from e2d.advice.problem import Problem
from e2d.cli.status.ring import ring_lines
from e2d.cli.text import Line, Tone, aligned, section, truncated
from e2d.cluster.wording import duration_text
from e2d.model.codes import Code
from e2d.status.cluster_document import Cluster, Member
from e2d.status.document import Drill, Snapshots, Status, turn_of
from e2d.status.findings import Finding, findings_of, listed
from e2d.status.headline import headline, leading
from e2d.status.health import CHILD_WORDS, lacks_address, voters_text
from e2d.status.report import (
    ChildReport,
    MemberSpace,
    PlanReport,
)
from e2d.status.sentences import (
    STANDING_WORDS,
    TRANSIENT_STATES,
    agent_facts,
    aside_rows,
    copy_text,
    deleted_rows,
    doubt_rows,
    job_row,
    lacks_first_snapshot,
    loss_phrases,
    order_rows,
    outlook,
    pause_rows,
    replaced_text,
    restart_rows,
    restored_rows,
    space_outlook,
    why_no_writer,
)
from e2d.status.settings_status import settings_rows
from e2d.status.text import (
    format_count,
    format_days_left,
    format_size,
    printable,
)
from e2d.status.verdict import heading

STALE_SECONDS = 30.0
"""Seconds after which the status mentions when the control loop last succeeded."""

NAME_WIDTH = 24
"""The maximum width of a member's name; ``--json`` shows it in full."""

PLAN_WORDS = {"content": "idle", "wait": "waiting", "halt": "halted"}

_TONES = {tone.value: tone for tone in Tone}


def status_lines(status: Status, *, verbose: bool = False) -> list[Line]:
    """
    Render the daemon's status as the lines that ``e2d status --full`` prints.

    :param verbose: whether to add paths, process IDs, peer URLs and Raft's numbers.
    """
    findings = findings_of(status)
    first = first_lines(status, findings)
    explain = section("see:", explain_rows(status, findings))
    if lacks_address(status):
        return [*first, *explain]
    return [
        *first,
        *warning_lines(findings),
        *section("keys", deleted_rows(status), Tone.CAUTION),
        *section("paused", pause_rows(status), Tone.CAUTION),
        Line(""),
        *section("snapshots", _snapshots(status)),
        *(_agent(status) if status.agent else _cluster(status, verbose=verbose)),
        *section("node", [_node(status)]),
        *section(
            "data", [f"{status.node.data_dir}: {status.data}", *aside_rows(status)]
        ),
        *section("details", _details(status) if verbose else []),
        *explain,
    ]


def _agent(status: Status) -> Iterator[Line]:
    assert status.agent is not None
    for label, text in agent_facts(status, status.agent):
        yield from section(label, [text])
    yield from section("certs", _certificates(status))
    yield from section("recovery", restored_rows(status))
    yield from section("jobs", map(job_row, status.jobs))


def _cluster(status: Status, *, verbose: bool) -> list[Line]:
    cluster = status.cluster
    ring = status.gossip
    turn = [text] if (text := turn_of(status)) else []
    return [
        *section("members", member_rows(cluster, verbose=verbose)),
        *section("alarms", _alarms(cluster), Tone.BAD),
        *section("recovery", [*restored_rows(status), *order_rows(status)]),
        *section(
            status.restart.task if status.restart else "",
            restart_rows(status.restart),
            Tone.CAUTION,
        ),
        *section("settings", settings_rows(status.settings, status.warning_details)),
        *section("jobs", map(job_row, status.jobs)),
        *section("stop", [stop_text(status), *turn]),
        *section("gossip", [] if ring is None else ring_lines(ring)),
        *section("certs", _certificates(status)),
        *section("database", database_rows(status)),
        *section("etcd", _etcd(status.etcd)),
        *section("e2d", _loop(status)),
    ]


def plan_text(plan: PlanReport) -> str:
    """
    Describe what the daemon plans to do next: the kind of action, the status code and
    the reason.
    """
    code = "" if plan.code is None else f" ({plan.code})"
    return Advice(f"{PLAN_WORDS.get(plan.kind, plan.kind)}{code}: ", plan.reason)


def steps_of(plan: PlanReport) -> tuple[str, ...]:
    """
    The steps that the daemon plans next, for ``e2d status``. Empty unless the daemon is
    acting, since the steps of a wait only repeat its reason.
    """
    return plan.steps if plan.kind == "acting" else ()


# -- the verdict ------------------------------------------------------------------


def first_lines(
    status: Status, findings: Sequence[Finding], *outlooks: str
) -> Iterator[Line]:
    """
    Render the first line, the remedy for its finding, and what happens next.

    :param outlooks: further sentences on what happens next.
    """
    tone, _ = heading(status, findings)
    unknown = Tone.CAUTION if status.ready else Tone.BAD
    text = headline(status)
    yield from section("", [text], _TONES.get(tone.value, unknown), indent=0)
    worst = leading(findings)
    is_well = status.ready and not (worst and worst.is_plan)
    remedies = [worst.advice] if worst and worst.advice else []
    yield from section("do:", remedies, Tone.CAUTION if is_well else Tone.BAD)
    yield from section("then:", [*([] if is_well else outlook(status)), *outlooks])


def warning_lines(findings: Sequence[Finding]) -> Iterator[Line]:
    """Render the findings that the first line is not about, each with its remedy."""
    worst = leading(findings)
    for one in listed(findings):
        # A pause has a section of its own, which does not say what it holds up.
        is_bare_pause = one.has_code(Code.PAUSED) and not (one.is_plan or one.warning)
        if not (is_bare_pause or (worst and one == worst.root)):
            effects = (other.problem.remedy for other in findings if other.root == one)
            remedy = one.problem.remedy or next(filter(None, effects), None)
            text = Advice(f"{one.code}: ", Problem(one.text, remedy))
            yield from section("warning", [text], Tone.CAUTION)


def explain_rows(status: Status, findings: Sequence[Finding]) -> list[str]:
    """The command that explains the worst finding, unless that ends by itself."""
    worst = leading(findings) or next(iter(listed(findings)), None)
    if worst is None or (status.etcd.state in TRANSIENT_STATES and not worst.advice):
        return []
    return [f"e2d explain {worst.root.code}"]


# -- the sections -----------------------------------------------------------------


def backup_age(status: Status, snapshots: Snapshots) -> str:
    """Say how old the newest backup is, as far as this node can tell."""
    newest = snapshots.newest
    age = snapshots.stored_age_seconds
    if _is_cut_off(status, snapshots) and age is not None:
        return f"the newest change in the store is {duration_text(age)} old"
    if newest is not None:
        return (
            f"newest {duration_text(newest.age_seconds)} old, revision"
            f" {newest.revision}, {format_size(newest.stored_bytes)}"
        )
    return "none yet" if lacks_first_snapshot(status) else "age not known on this node"


def _is_cut_off(status: Status, snapshots: Snapshots) -> bool:
    return not status.ready or bool(status.cluster.denied and not snapshots.newest)


def _snapshots(status: Status) -> list[str]:
    snapshots = status.snapshots
    if snapshots is None:
        return ["this node takes none: snapshot.file is not set"]
    words = backup_age(status, snapshots)
    if status.agent and status.agent.others is None:  # only etcd knows the rest
        return [words, *_total_loss(status, snapshots)]
    if snapshots.taking:
        words += "; this node is taking one now"
    is_unknown = status.cluster.denied and _is_cut_off(status, snapshots)
    failing = (
        ["backups are FAILING on this node: see above"] if snapshots.problem else []
    )
    return [
        *failing,
        words,
        *_changes(status, snapshots),
        *_copy(snapshots),
        *_drill(None if is_unknown else snapshots.drill),
        *_total_loss(status, snapshots),
        *([replaced_text(snapshots.replaced)] if snapshots.replaced else []),
    ]


def _total_loss(status: Status, snapshots: Snapshots) -> Iterator[str]:
    if phrases := loss_phrases(snapshots):
        takes = "" if status.agent else f"; a restore would take {phrases[1]}"
        yield f"a total loss would cost {phrases[0]}{takes}"
    if snapshots.no_promise:
        yield snapshots.no_promise
    yield from doubt_rows(status)


def _changes(status: Status, snapshots: Snapshots) -> list[str]:
    changes, loss = snapshots.changes, snapshots.loss_seconds
    if changes is None:
        return []
    if changes.lag_seconds is None:
        if not changes.writer:
            return [f"change log: {why_no_writer(status)}"]
        return [f"change log: written by {changes.writer}"]
    if changes.revision is None:
        return ["change log: waiting for the snapshot store, or for the first snapshot"]
    if loss is not None and loss < changes.lag_seconds:
        # A snapshot or another writer has got further, or etcd has not changed.
        return [
            f"change log: this node has stored it up to revision {changes.revision}"
        ]
    lag = duration_text(changes.lag_seconds)
    return [f"change log: stored up to revision {changes.revision}, {lag} behind"]


def _copy(snapshots: Snapshots) -> list[str]:
    copy = snapshots.copy
    return [] if copy is None else [f"copy: {copy_text(copy)}", *copy.notes]


def _drill(drill: Drill | None) -> list[str]:
    if drill is None:
        return []
    if drill.verified is None:
        return ["none verified by a scheduled drill (a trial restore) yet"]
    age = duration_text(drill.verified.age_seconds)
    line = f"{drill.verified.version} verified by a drill (a trial restore) {age} ago"
    if drill.verified.keys_compared is False:
        line += "; its keys were not compared, since that would stall the only voter"
    return [line]


def _alarms(cluster: Cluster) -> list[str]:
    names = {member.member_id: member.name for member in cluster.members or ()}
    names["0"] = "the whole cluster"  # etcd has not found out which member it is
    return [
        f"{alarm.alarm} on {names.get(alarm.member_id) or alarm.member_id}"
        for alarm in cluster.alarms or ()
    ]


def stop_text(status: Status) -> str:
    """Say whether this node may be stopped, and why."""
    if status.safe_to_stop:
        return "safe to stop this node: the others keep quorum"
    if _has_no_vote(status) and not status.cluster.quorum:
        return _stop_text_without_vote(status)
    if status.cluster.alarms:
        return "not safe to stop this node: etcd raised an alarm"
    if status.reserved_by not in {None, status.node.name}:
        return "not safe to stop this node: it is another node's turn"
    return "not safe to stop this node: there may be no quorum without it"


def _has_no_vote(status: Status) -> bool:
    if status.etcd.state in ("absent", "failed"):
        # The enum of these words is in a module that would slow this command's start.
        return status.data_kind in ("empty", "lost")
    member = status.cluster.member
    return member is not None and member.role == "learner"


def _stop_text_without_vote(status: Status) -> str:
    """
    Judge by the other nodes, as ``e2d wait`` does. ``safe_to_stop`` is false here,
    because it rests on the answers of this node's own etcd.
    """
    if status.data_kind == "empty" and not status.jobs:
        return "this node has no etcd data, so stopping it does not affect quorum"
    if any(other.summary and other.summary.ready for other in status.other_nodes):
        return "safe to stop this node: it cannot vote, and the others have quorum"
    return "not safe to stop this node: no other node reports a quorum"


def _certificates(status: Status) -> list[str]:
    kinds: dict[str, list[str]] = {}
    for certificate in status.certificates:
        kinds.setdefault(format_days_left(certificate.days_left), []).append(
            certificate.kind
        )
    return [f"{', '.join(names)}: {left}" for left, names in kinds.items()]


def _etcd(etcd: ChildReport) -> list[str]:
    text = f"{etcd.version or 'version not known yet'}, "
    text += CHILD_WORDS.get(etcd.state, etcd.state)
    if etcd.for_seconds is not None:
        began_unseen = etcd.adopted or etcd.state == "not-answering"
        least = "at least " if began_unseen else ""
        text += f" for {least}{duration_text(etcd.for_seconds)}"
    if etcd.failures_in_a_row:
        text += f", failed {format_count(etcd.failures_in_a_row, 'time')} in a row"
    return [text, f"clients {etcd.client_url}, peers {etcd.peer_url}"]


def _loop(status: Status) -> Iterator[str]:
    plan = status.plan
    loop = status.loop
    if plan.code is None or loop.problem is not None:  # else the headline has it
        yield plan_text(plan)
    yield from (Advice("step: ", step) for step in steps_of(plan))
    if loop.failures:
        yield f"{loop.failures} of its {loop.turns} checks failed; see e2d's log"
    age = loop.last_success_age_seconds
    if age is not None and age >= STALE_SECONDS:
        yield f"its last successful check was {duration_text(age)} ago"


def _node(status: Status) -> str:
    node = status.node
    up = duration_text((status.at - node.started_at).total_seconds())
    return (
        f"{node.name or 'not named yet'} in cluster {node.cluster_name},"
        f" e2d {node.e2d_version}, up {up}"
    )


def _details(status: Status) -> Iterator[str]:
    node = status.node
    etcd = status.etcd
    member = status.cluster.member
    yield f"configuration {node.config}"
    yield f"control socket {node.socket}"
    if status.snapshots is not None:
        yield f"snapshot store {status.snapshots.store}"
    wait = duration_text(status.plan.look_again_seconds)
    yield f"e2d has pid {node.pid} and checks again in {wait}"
    process = "is not running" if etcd.pid is None else f"has pid {etcd.pid}"
    adopted = ", taken over from an earlier e2d" if etcd.adopted else ""
    starts = format_count(etcd.starts, "time")
    if status.agent is None:
        yield f"etcd {process}, started {starts} since e2d's start{adopted}"
    if member is not None:
        yield f"raft term {member.raft_term}, index {member.raft_index}"


def member_rows(cluster: Cluster, *, verbose: bool = False) -> list[str]:
    """
    Render how many voters are up, and a table of the members.

    :param verbose: whether each member's peer URLs are shown below it.
    """
    if cluster.members is None and cluster.denied is not None:
        return [f"not known: etcd refused to list them: {cluster.denied}"]
    if cluster.members is None:
        return ["not known: etcd lists them reliably only with quorum"]
    size = "" if cluster.size is None else f"; the target size is {cluster.size}"
    leader = None if cluster.member is None else cluster.member.leader
    rows = aligned([_member_row(member, leader) for member in cluster.members])
    texts = [voters_text(cluster) + size]
    for row, member in zip(rows, cluster.members, strict=True):
        texts.append(row)
        if member.node not in (None, member.name):
            texts.append(f"  on the node {printable(member.node)}")
        if text := member_outlook(member):
            texts.append(text)
        if verbose:
            texts.extend(f"  {printable(url)}" for url in member.peer_urls)
    return texts


def member_outlook(member: Member) -> str | None:
    """Say when a failed voter will be replaced, or why it will not."""
    return member.outlook and printable(Advice(f"{member.name}: ", member.outlook))


def standing_text(member: Member) -> str:
    """Say how a member is, and since when; empty if there is nothing to say."""
    state = STANDING_WORDS.get(member.standing or "", member.standing or "")
    if state and member.since_seconds is not None:
        state += f" for {duration_text(member.since_seconds)}"
    return printable(state)


def _member_row(member: Member, leader: str | None) -> tuple[str, ...]:
    return (
        truncated(member.name, NAME_WIDTH) if member.started else "(no name)",
        "leader" if member.member_id == leader else printable(member.role),
        standing_text(member),
        printable(member.member_id),
    )


def database_rows(status: Status) -> Iterator[str]:
    """
    Describe the size of the local member's database, and of all members' databases if
    there are several.
    """
    member = status.cluster.member
    space = status.space
    if member is not None:
        sizes = format_size(member.db_size_bytes)
        if member.db_size_in_use_bytes is not None:
            sizes += f", {format_size(member.db_size_in_use_bytes)} in use"
        if space.quota_bytes is not None:
            sizes += f", quota {format_size(space.quota_bytes)}"
        yield f"{sizes}; revision {member.revision}"
    if outlook := "; ".join(space_outlook(status, space)):
        yield outlook
    if space.defrag_frees_bytes is not None:
        gain = f"defragmenting would free {format_size(space.defrag_frees_bytes)}"
        yield Advice(f"{gain}; ", space.defrag_waits_for or "waiting for its turn")
    members = space.members or ()
    if len(members) > 1:
        yield from aligned([_space_row(listed) for listed in members])


def _space_row(member: MemberSpace) -> tuple[str, ...]:
    size = member.size_bytes
    used = member.in_use_bytes
    quota = member.quota_bytes
    return (
        truncated(member.name or member.member_id, NAME_WIDTH),
        "size not known" if size is None else format_size(size),
        "" if used is None else f"{format_size(used)} in use",
        "quota not known" if quota is None else f"quota {format_size(quota)}",
    )
