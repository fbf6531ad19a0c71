"""This module plans a rebalance of replicas. It is pure: it takes a description of a cluster and returns a plan. It is
a local search that tries the cheapest changes first.

Invariant: every step improves a goal. A step for removal, racks or capacity harms no earlier goal; any other step harms
none at all. So planning ends; and it ends when no step is found, so a second plan is empty.
"""

from collections.abc import Callable, Sequence
from itertools import islice, product
from operator import sub

from odradek.io.tools.balance.board import Board
from odradek.io.tools.balance.model import (
    BYTES_IN,
    BYTES_OUT,
    CAPACITY,
    DISK,
    LEADERS,
    LOADS,
    RACKS,
    REMOVAL,
    REPLICAS,
    Change,
    Impossible,
    Load,
    Plan,
    Site,
    Weights,
    Wishes,
)

PARTNERS = 4
"""The number of other brokers with which the planner tries to balance an unevenly loaded broker: this many of the best
candidates overall, and this many in its own rack."""

FAILURES_MAX = 40
"""The search gives up on a pair of brokers after this many candidate replicas brought no improvement."""

SWAP_CANDIDATES = 8

Tactic = Callable[[int, int, int], None]
"""A function that takes a goal, a source broker and a target broker, and improves the goal by shifting load between
them."""


def plan(sites: Sequence[Site], partitions: Sequence[Load], options: Wishes) -> Plan:
    """Plan the changes that balance the cluster. Raises `Impossible`."""
    _check(sites, partitions, options)
    board = Board(sites, partitions, options)
    before = board.standing()
    search = _Search(board, options)
    search.run()
    changes = [Change(board.partitions[at], tuple(board.replicas[at]), tuple(why)) for at, why in search.whys.items()]
    return Plan(
        tuple(change for change in changes if change.replicas != change.load.replicas), before, board.standing()
    )


def _check(sites: Sequence[Site], partitions: Sequence[Load], options: Wishes) -> None:
    live = {site.id for site in sites}
    used = {node for load in partitions for node in load.replicas}
    staying = live - set(options.remove)
    for node in options.add:
        if node not in staying:
            raise Impossible(f"broker {node} cannot be filled: it must be running, and not be removed")
    for node in sorted(used - live - set(options.remove)):
        raise Impossible(f"broker {node} has replicas but is down: start it, or use --remove-broker {node}")
    for load in partitions:
        if len(load.replicas) > len(staying):
            raise Impossible(
                f"topic {load.topic} has {len(load.replicas)} replicas, but {len(staying)} brokers would be left: add "
                "a broker first"
            )


class _Search:
    """The local search, which changes a `Board` until no step improves a goal."""

    def __init__(self, board: Board, options: Wishes) -> None:
        self.board = board
        self.wishes = options
        self.takers = sorted(set(options.add) or board.sites)
        """The brokers that may receive replicas."""
        self.whys: dict[int, dict[str, None]] = {}
        """The reasons for the changes of each partition, by its index."""
        self.steps = 0

    def run(self) -> None:
        """Run the search, which changes the board. Costly tactics are tried only when the cheap ones find no
        improvement."""
        self._evacuate()
        cheap: list[tuple[int, Tactic]] = [(LEADERS, self._promote), (BYTES_OUT, self._promote)]
        coarse: list[tuple[int, Tactic]] = []
        costly: list[tuple[int, Tactic]] = []
        copying = bool(self.wishes.add or not self.wishes.remove)
        if copying:
            coarse = [(CAPACITY, self._move), (REPLICAS, self._fill)]
            cheap += [(goal, self._move) for goal in (BYTES_IN, DISK, REPLICAS)]
            costly = [(LEADERS, self._move), (BYTES_OUT, self._move)]
        if copying and not self.wishes.add:
            costly += [(goal, self._swap) for goal in (BYTES_IN, BYTES_OUT, DISK)]
        while (copying and self._spread()) or any(map(self._exhaust, (coarse, cheap, costly))):
            pass

    def _exhaust(self, tactics: list[tuple[int, Tactic]]) -> bool:
        """Apply the tactics repeatedly until they find no more improvement. Returns whether they changed anything."""
        first, last = self.steps, -1
        while last != self.steps:
            last = self.steps
            for goal, tactic in tactics:
                self._level(goal, tactic)
        return self.steps != first

    def _note(self, index: int, why: str) -> None:
        self.steps += 1
        self.whys.setdefault(index, {})[why] = None

    # Replicas that must move

    def _evacuate(self) -> None:
        board = self.board
        for source in self.wishes.remove:
            for index in sorted(board.held[source], key=lambda index: (-board.partitions[index].size, index)):
                target = self._best_home(index, source, list(board.sites))
                if target is None:
                    load = board.partitions[index]
                    raise Impossible(f"no other machine has room for {load.topic}-{load.partition}: add one first")
                board.move(index, source, target)
                self._note(index, f"{REMOVAL}: broker {source} is emptied")

    def _spread(self) -> bool:
        """Move replicas that share a rack with another replica of their partition to a rack that has fewer of them.
        Returns whether any replica moved."""
        board, first = self.board, self.steps
        for index in filter(board.rack_misses, range(len(board.partitions))):
            for source in board.replicas[index][:0:-1]:
                others = board.other_racks(index, source)
                if sharing := others.count(board.rack[source]):
                    better = [node for node in self.takers if others.count(board.rack[node]) < sharing]
                    if (target := self._best_home(index, source, better)) is not None:
                        board.move(index, source, target)
                        self._note(index, f"{RACKS}: {sharing + 1} replicas are in rack {board.rack[source]}")
        return self.steps != first

    def _best_home(self, index: int, source: int, nodes: list[int]) -> int | None:
        board, added = self.board, self.wishes.add
        others, size = board.other_racks(index, source), board.partitions[index].size

        def rank(node: int) -> tuple[float, ...]:
            loads, shares = board.loads[node], board.shares[node]
            fill = loads[REPLICAS] / shares[REPLICAS] + (size and loads[DISK] / shares[DISK])
            return others.count(board.rack[node]), loads[DISK] + size > shares[CAPACITY], node not in added, fill

        return next((node for node in sorted(nodes, key=rank) if board.fits(index, source, node)), None)

    # Loads

    def _level(self, goal: int, tactic: Tactic) -> None:
        """Improve one goal: for each broker whose load is outside the goal's bounds, call `tactic`, a function that
        shifts load between two brokers. Its partners are the brokers that deviate most in the opposite direction."""
        board = self.board
        for node in board.sites:
            if not board.miss(goal, node):
                continue
            gives = board.surplus(goal, node) > 0
            partners = sorted(board.sites, key=lambda other: board.surplus(goal, other), reverse=not gives)
            pairs = [(node, other) if gives else (other, node) for other in partners if other != node]
            if tactic != self._promote:
                pairs = self._few([pair for pair in pairs if pair[1] in self.takers])
            for source, target in pairs:
                if self._is_uneven(goal, source, target):
                    tactic(goal, source, target)

    def _few(self, pairs: list[tuple[int, int]]) -> list[tuple[int, int]]:
        """Reduce the pairs of brokers to the first `PARTNERS`, plus the first `PARTNERS` that are in the same rack. The
        latter are needed because a replica can move only within its rack if there are as many racks as replicas."""
        rack = self.board.rack
        near = [pair for pair in pairs if rack[pair[0]] == rack[pair[1]]]
        return list(dict.fromkeys((*pairs[:PARTNERS], *near[:PARTNERS])))

    def _is_uneven(self, goal: int, source: int, target: int) -> bool:
        return self.board.gain(goal, 1, source, target) > 0

    def _helps(self, goal: int, weights: Weights, source: int, target: int) -> bool:
        board = self.board
        if board.gain(goal, weights[goal], source, target) <= 0:
            return False
        size = weights[CAPACITY]
        if size and board.miss(CAPACITY, target if size > 0 else source, abs(size)):
            return False
        return goal == CAPACITY or all(
            board.gain(other, amount, source, target) >= 0 for other, amount in enumerate(weights) if amount
        )

    def _why(self, goal: int, source: int, target: int) -> str:
        if goal == CAPACITY:
            return f"{LOADS[goal]}: the disk of broker {source} is over {self.wishes.disk_percent} % full"
        if self.board.miss(goal, target):
            return f"{LOADS[goal]}: broker {target} is below its share"
        return f"{LOADS[goal]}: broker {source} is above its share"

    def _promote(self, goal: int, source: int, target: int) -> None:
        """Move preferred leaderships from `source` to `target` where that helps the goal. No data is copied."""
        board = self.board
        led = [index for index in board.held[source] & board.held[target] if board.replicas[index][0] == source]
        for index in sorted(led, key=lambda index: (-board.lead[index][goal], index)):
            if self._helps(goal, board.lead[index], source, target):
                self._note(index, self._why(goal, source, target))
                board.promote(index, target)

    def _fill(self, goal: int, source: int, target: int) -> None:
        """Move replicas from `source` to a broker `target` that has too few replicas and too few bytes, taking them
        evenly from all topics. Choosing the replicas that are best for one goal would leave the target no room to meet
        the other goals."""
        board, why = self.board, self._why(goal, source, target)
        for index in sorted(board.held[source] - board.held[target]):
            if not (board.miss(DISK, target) and board.surplus(DISK, target) < 0 < board.surplus(goal, source)):
                return
            if self._spreads(index, source, target) and board.may_move(index, source, target):
                weights = board.weight(index, source)
                within = all(
                    board.surplus(other, target) + amount <= 0 for other, amount in enumerate(weights) if amount
                )
                if within and self._helps(goal, weights, source, target):
                    board.move(index, source, target)
                    self._note(index, why)

    def _spreads(self, index: int, source: int, target: int) -> bool:
        topic = self.board.partitions[index].topic
        return self.board.topics[source][topic] > self.board.topics[target][topic]

    def _candidates(self, goal: int, source: int, target: int) -> list[int]:
        """Return the partitions that `source` holds and `target` does not, beginning with those that help the goal most
        per copied byte."""
        board = self.board
        indexes = sorted(board.held[source] - board.held[target])
        if goal in (CAPACITY, DISK):
            return sorted(indexes, key=lambda index: -board.copy[index][DISK])
        weights = board.copy
        if goal in (LEADERS, BYTES_OUT):
            weights, indexes = board.lead, [index for index in indexes if board.replicas[index][0] == source]
        return sorted(indexes, key=lambda index: -weights[index][goal] / (board.copy[index][DISK] + 1))

    def _move(self, goal: int, source: int, target: int) -> None:
        """Move replicas from `source` to `target` to improve the goal. Moves that also spread their topic, and that
        take no broker past its fair share, come first."""
        board, why = self.board, self._why(goal, source, target)
        candidates = self._candidates(goal, source, target)
        weights = board.lead if goal in (LEADERS, BYTES_OUT) else board.copy
        for choosy in (True, False):
            failures, first = 0, self.steps
            most = self._amount_max(goal, source, target, choosy)
            for index in candidates:
                if not 0 < weights[index][goal] <= most:
                    continue
                if choosy and not self._spreads(index, source, target):
                    continue
                if not board.may_move(index, source, target):
                    continue
                if self._helps(goal, board.weight(index, source), source, target):
                    board.move(index, source, target)
                    self._note(index, why)
                    if not self._is_uneven(goal, source, target):
                        return
                    most = self._amount_max(goal, source, target, choosy)
                elif (failures := failures + 1) == FAILURES_MAX:
                    break
            if self.steps != first:
                return

    def _amount_max(self, goal: int, source: int, target: int, choosy: bool) -> float:
        above, below = self.board.surplus(goal, source), -self.board.surplus(goal, target)
        if choosy:
            return min(above, below)
        return below if goal == CAPACITY else above + below

    def _swap(self, goal: int, source: int, target: int) -> None:
        """Exchange replicas that put much load on `source` for replicas that put little load on `target`. This improves
        the goal without changing either broker's number of replicas."""
        board = self.board
        most = self._amount_max(goal, source, target, choosy=False)
        weights = board.lead if goal == BYTES_OUT else board.copy
        back = (at for at in reversed(self._candidates(goal, target, source)) if board.may_move(at, target, source))
        light = list(islice(back, SWAP_CANDIDATES))
        most += max((weights[at][goal] for at in light), default=0)
        forth = (at for at in self._candidates(goal, source, target) if weights[at][goal] < most)
        heavy = islice((at for at in forth if board.may_move(at, source, target)), SWAP_CANDIDATES)
        for heavy_index, light_index in product(heavy, light):
            if heavy_index in board.held[target] or light_index in board.held[source]:
                continue
            difference = tuple(
                map(sub, board.weight(heavy_index, source), board.weight(light_index, target), strict=True)
            )
            if self._helps(goal, difference, source, target):
                why = self._why(goal, source, target)
                board.move(heavy_index, source, target)
                board.move(light_index, target, source)
                self._note(heavy_index, why)
                self._note(light_index, f"{why}, in exchange")
