"""This module simulates a client that interleaves plain commits, commits in two open transactions, and deletions of one
offset of a group.

It checks Kafka's rule: of the commits that took effect, the one that was written last determines the offset.

Invariant: a fetch never shows an offset of an open or aborted transaction. A stable fetch shows the offset that this
rule selects, also after every later fault, and shows none while a transaction that will commit has written a later
offset.
"""

from typing import Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.commits import OffsetDeleteRequest
from odradek.sim.clients import words
from odradek.sim.clients.client import Program
from odradek.sim.clients.contents import codes, filled
from odradek.sim.clients.txn_words import DIALECTS, Holder
from odradek.sim.clients.zombies import ATTEMPTS, BY_NAME, PLACE, Actor, SceneOver
from odradek.sim.world import Violation
from odradek.sim.world.chance import chosen

NOTHING: Final = -1
MOVES: Final = 8
JUDGED: Final = "offsets judged after plain and transactional commits"


class Round:
    """This is the expected state of one group during a series of commits. Offsets increase, so the greater one was
    written later."""

    def __init__(self, group: str) -> None:
        self.nobody = words.Membership(group, "", -1)
        """The identity for commits to the group from a client that is not a member."""
        self.counts = NOTHING
        """The offset that a stable fetch must return."""
        self.written = 0
        """The number of the move that wrote `counts`. A commit uses the number of its move as its offset."""
        self.counted = {NOTHING}
        """All offsets that have taken effect. A fetch that is not stable may return any of them, because it may miss a
        transaction whose marker is on its way."""
        self.open: dict[int, int] = {}
        """By producer, the offset of its open transaction."""
        self.passed: dict[int, None] = {}
        """Offsets that were open when a stable fetch succeeded: their transactions must have timed out."""

    def takes_effect(self, offset: int, written: int) -> None:
        """A commit or a deletion counts from now on, unless a later one does."""
        self.counted.add(offset)
        if written > self.written:
            self.counts, self.written = offset, written


class Interleaver(Actor):
    """This client plays rounds of commits, and audits them later. Its two programs share `finished`, the list of the
    rounds in which every outcome is known."""

    def play(self, finished: list[Round]) -> Program:
        """Play `ops` rounds, each in a new group."""
        client = self.client
        while client.more():
            yield client.gap()
            self.dialect = DIALECTS[chosen(client.rng, tuple(DIALECTS))]
            try:
                yield from self._round(one := Round(f"{client.name}-{client.left}"))
                finished.append(one)
                yield from self._look(chosen(client.rng, finished), stable=True)
            except SceneOver:
                client.world.count("rounds of commits that a fault ended")

    def audit(self, finished: list[Round]) -> Program:
        """Look at every finished round again."""
        for finished_round in finished:
            try:
                yield from self._look(finished_round, stable=True)
            except SceneOver:
                self.client.world.count("rounds of commits that were not audited")

    def _round(self, one: Round) -> Program:
        rng, group, producers = self.client.rng, one.nobody.group, []
        for name in "ab":
            producers.append((yield from self.initialized(f"{group}-{name}")))
        for offset in range(1, MOVES + 1):
            move, at = rng.random(), rng.randrange(len(producers))
            if move < 0.25:
                yield from self.done(group, words.commit(one.nobody, {PLACE: offset}), BY_NAME)
                one.takes_effect(offset, offset)
            elif move < 0.32 and one.counts != NOTHING:
                yield from self.done(group, filled(OffsetDeleteRequest, 0, group_id=group, name=PLACE[0]))
                one.takes_effect(NOTHING, offset)
            elif move < 0.7 or at not in one.open:
                if codes((yield from self.offer(producers[at], one.nobody, offset))):
                    raise SceneOver
                one.open[at] = offset
            else:
                yield from self._end(one, producers, at)
            yield from self._look(one, stable=rng.random() < 0.6)
        for at in rng.sample(list(one.open), len(one.open)):
            yield from self._end(one, producers, at)
        yield from self._look(one, stable=True)

    def _end(self, one: Round, producers: list[Holder], at: int) -> Program:
        commit = self.client.rng.random() < 0.7
        producers[at] = yield from self.ended(producers[at], commit)
        offset = one.open.pop(at)
        if commit and offset in one.passed:
            raise Violation("StableReadHasNoPending", f"{one.nobody.group}: a stable fetch passed the offset {offset}")
        if commit:
            one.takes_effect(offset, offset)

    def _look(self, one: Round, stable: bool) -> Program:
        """Fetch the offset and check it. If no transaction is open, a stable fetch is retried until the markers
        arrive."""
        request = words.fetch_offsets(one.nobody.group, [PLACE])
        request.require_stable = stable
        for _ in range(1 if one.open else ATTEMPTS):
            response = yield from self.ask(one.nobody.group, request, BY_NAME)
            if codes(response) == {ErrorCode.UNSTABLE_OFFSET_COMMIT}:
                yield self.client.pause(50)
                continue
            if codes(response):
                raise SceneOver
            _, offset = words.offsets_fetched(response)[1][PLACE]
            if offset not in ({one.counts} if stable else one.counted):
                what = f"{one.nobody.group} has {offset}, but {one.counts} counts and {one.open} are open"
                raise Violation("LastCommitCounts", what)
            one.passed |= dict.fromkeys(own for own in one.open.values() if stable and own > one.written)
            self.client.world.count(JUDGED)
            return
