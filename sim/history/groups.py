"""These rules check consumer groups: committed offsets, stale generations, and the ownership of keys.

Invariant: a fetched offset is reported only if no order of the commits that real time allows could have produced it.
"""

from bisect import bisect_left

from odradek.sim.history.columns import FAIL, OK, Commit, Fetched, History
from odradek.sim.history.findings import Findings
from odradek.sim.history.reader import NEVER


def check_committed(history: History, findings: Findings) -> None:
    """Check the committed offsets as one register for each group and key. A fetch may return the value of any commit
    that was not certainly overwritten before the fetch began. It must never return what only failed commits wrote, nor
    an older value."""
    registers: dict[tuple[str, int], _Register] = {}
    for commit in sorted(history.commits, key=lambda attempt: attempt.invoked):
        registers.setdefault((commit.group, commit.key), _Register()).add(commit)
    for register in registers.values():
        register.close()
    for fetched in sorted(history.fetched, key=lambda fetch: fetch.completed):
        register = registers.setdefault((fetched.group, fetched.key), _Register())
        _judge_fetch(history, register, fetched, findings)


def _judge_fetch(history: History, register: _Register, fetched: Fetched, findings: Findings) -> None:
    key = history.key_names[fetched.key]
    candidates = [written for written in register.wrote.get(fetched.offset, []) if written.invoked < fetched.completed]
    not_failed = [candidate for candidate in candidates if candidate.type != FAIL]
    fetch = f"offset {fetched.offset} fetched at lines {fetched.invoked}-{fetched.completed}"
    text = f"group {fetched.group!r} key {key}: {fetch}"
    error = ""
    if fetched.offset is not None and not candidates:
        error, text = "committed-offset-phantom", f"{text}, never committed"
    elif fetched.offset is not None and not not_failed:
        error = "committed-offset-aborted"
        text = f"{text}, committed only by the failed commit of line {candidates[0].invoked}"
    else:
        newest = register.newest(fetched.invoked)
        ends = [attempt.completed if attempt.type == OK else NEVER for attempt in not_failed] or [0]
        if newest is not None and max(ends) < newest.invoked:
            error = "committed-offset-regressed"
            text = f"{text}, though {newest.offset} had been committed by lines {newest.invoked}-{newest.completed}"
    if error:
        lines = tuple(sorted({fetched.invoked, fetched.completed, *(listed.invoked for listed in candidates[:4])}))
        findings.add(error, text, key=key, lines=lines, group=fetched.group, offset=fetched.offset)
    elif len(not_failed) == 1:
        register.witnessed(not_failed[0], fetched)


class _Register:
    """A register holds the offset commits of one group for one partition, to decide which offsets an OffsetFetch may
    return."""

    def __init__(self) -> None:
        self.wrote: dict[int | None, list[Commit]] = {}  # offset → commits, in order of their beginning
        self.done: list[tuple[int, int, Commit]] = []  # (completed, invoked, commit) of ok commits
        self.ended: list[int] = []
        self.latest: list[Commit] = []  # of the commits that ended by then, the one that began last

    def add(self, commit: Commit) -> None:
        self.wrote.setdefault(commit.offset, []).append(commit)
        if commit.type == OK:
            self.done.append((commit.completed, commit.invoked, commit))

    def close(self) -> None:
        for completed, _, commit in sorted(self.done):
            self._end(completed, commit)

    def witnessed(self, commit: Commit, fetched: Fetched) -> None:
        """Record that an offset fetch saw this commit, so the commit had happened when the fetch ended, whatever result
        was reported for it. This is called after all commits were entered, so the entry is inserted at its sorted
        position in `ended` rather than appended."""
        if commit.type == OK and commit.completed <= fetched.completed:
            return
        at = bisect_left(self.ended, fetched.completed)
        if at and self.latest[at - 1].invoked >= commit.invoked:
            return
        self.ended.insert(at, fetched.completed)
        self.latest.insert(at, commit)
        for later in range(at + 1, len(self.latest)):
            if self.latest[later].invoked >= commit.invoked:
                break
            self.latest[later] = commit

    def newest(self, line: int) -> Commit | None:
        """Return the commit that began last among those that certainly ended before this line, or None."""
        at = bisect_left(self.ended, line)
        return self.latest[at - 1] if at else None

    def _end(self, completed: int, commit: Commit) -> None:
        newer = not self.latest or commit.invoked > self.latest[-1].invoked
        self.ended.append(completed)
        self.latest.append(commit if newer else self.latest[-1])


def check_zombies(history: History, findings: Findings) -> None:
    """Check the rule zombie-commit: no commit is accepted in a generation older than one that had committed or was
    assigned keys before the commit began. Under KIP-848 the members of one group differ in epoch, so there each member
    is compared only with itself."""
    events: list[tuple[int, int, Commit | None, tuple[str, int, str], int]] = []
    for commit in history.commits:
        if commit.type == OK and commit.generation >= 0:
            scope = (commit.group, commit.incarnation, "" if commit.classic else commit.member)
            events.append((commit.invoked, 1, commit, scope, commit.generation))
            events.append((commit.completed, 0, None, scope, commit.generation))
    for owned in history.owned:
        scope = (owned.group, owned.incarnation, "" if owned.classic else owned.member)
        events.append((owned.line, 0, None, scope, owned.generation))
    newest: dict[tuple[str, int, str], tuple[int, int]] = {}
    for line, _, accepted, scope, generation in sorted(events, key=lambda event: event[:2]):
        known = newest.get(scope)
        if accepted is None:
            if known is None or generation > known[0]:
                newest[scope] = (generation, line)
        elif known is not None and generation < known[0]:
            key, began, ended = history.key_names[accepted.key], accepted.invoked, accepted.completed
            findings.add(
                "zombie-commit",
                f"group {accepted.group!r} key {key}: offset {accepted.offset} of generation {generation} accepted "
                f"at lines {began}-{ended}, though generation {known[0]} was there since line {known[1]}",
                key=key,
                lines=(known[1], began, ended),
                group=accepted.group,
                generation=generation,
                newer=known[0],
            )


def check_exclusive(history: History, findings: Findings) -> None:
    """Check the rule group-exclusivity: within one generation of a group, a partition is assigned to only one
    member."""
    owners: dict[tuple[str, int, int, int], tuple[str, int]] = {}
    for owned in history.owned:
        scope = (owned.group, owned.incarnation, owned.generation, owned.key)
        member, line = owners.setdefault(scope, (owned.member, owned.line))
        if member != owned.member:
            key = history.key_names[owned.key]
            findings.add(
                "group-exclusivity",
                f"group {owned.group!r} generation {owned.generation}: key {key} given to {member!r} (line {line}) "
                f"and to {owned.member!r} (line {owned.line})",
                key=key,
                lines=(line, owned.line),
                group=owned.group,
                generation=owned.generation,
                members=[member, owned.member],
            )
