"""This module is a model of one partition's metadata, after KIP-455 (reassignments), KIP-966 (eligible leader
replicas, the ELR) and the manual's section "A partition waits"."""

from collections.abc import Sequence, Set

from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER


class ModelPartition:
    """The state that a partition must have. After a change of its fields, `elect` derives the consequences."""

    def __init__(self, replicas: Sequence[int], min_isr: int, allows_unclean: bool) -> None:
        self.min_isr = min_isr
        self.allows_unclean = allows_unclean
        self.replicas = list(replicas)
        self.original = set(replicas)
        """The replicas from before the current reassignment."""
        self.target = set(replicas)
        """The replicas that remain after the current reassignment."""
        self.leader = replicas[0]
        self.leader_epoch = 0
        self.is_recovering = False
        self.unclean_epoch = -1
        """The leader epoch that began with the last election of a replica that may lack records."""
        self.isr = set(replicas)
        self.complete = set(replicas)
        """The replicas that are known to have every committed record: the ISR and the ELR."""
        self.catching_up: set[int] = set()
        """The replicas that were added or have lost their logs, and have not been in the ISR since."""
        self.order_of_loss: list[int] = []
        """The replicas in the order in which they last entered `catching_up`."""
        self.empty: set[int] = set()
        """The replicas in `catching_up` that have had no leader to copy from."""
        self.awaited = [self.leader]
        """The replicas that may lead if none is complete."""

    @property
    def adding(self) -> set[int]:
        return set(self.replicas) - self.original

    @property
    def removing(self) -> set[int]:
        return set(self.replicas) - self.target

    def reassign(self, target: Sequence[int]) -> None:
        for node in target:
            if node not in self.replicas:
                self.lose_log(node)
                self.empty.add(node)
        self.target = set(target)
        self.replicas = [*target, *(node for node in self.replicas if node not in target)]

    def hand_back(self) -> None:
        """Before a reassignment is cancelled, a leader that it has added hands over, in a leader epoch of its own."""
        if self.leader in self.adding and (successors := self._in_order(self.isr & self.original)):
            self.leader = successors[0]
            self.leader_epoch += 1

    def lose_records(self, node: int) -> None:
        self.isr.discard(node)
        self.complete.discard(node)

    def lose_log(self, node: int) -> None:
        self.lose_records(node)
        self.catching_up.add(node)
        self.order_of_loss = [*(other for other in self.order_of_loss if other != node), node]

    @property
    def successors(self) -> list[int]:
        """The replicas to which the leader may hand over, if a reassignment that removes it waits only for that."""
        waits = self.leader in self.removing & self.isr and self._is_reassigned()
        return self._in_order(self.isr & self.target) if waits else []

    def elect(
        self,
        live: Set[int],
        *,
        unclean: bool | None = None,
        successor: int = NO_LEADER,
        cancel: bool = False,
        compared: bool = False,
    ) -> None:
        """End a reassignment that is complete or cancelled, and choose the leader among the `live` brokers.

        `successor` leads if it is in the ISR. Without an ISR, one of several replicas is elected only when their logs
        were `compared`, or if an `unclean` election is requested.
        """
        leader_before = self.leader
        replica_count = len(self.replicas)
        if successor in self.isr:
            self.leader = successor
        if cancel or (self._is_reassigned() and not (self.successors and self.leader in live)):
            self._keep_only(self.original if cancel else self.target)
        self._count_isr()
        self.awaited = self._most_likely_complete()
        candidates = self._in_order((self.isr or self.complete) & live)
        if not (self.isr or compared or unclean or len(self.replicas) == 1):
            self.leader = NO_LEADER
        elif not candidates:
            self._elect_incomplete(live, self.allows_unclean if unclean is None else unclean)
        elif self.leader not in candidates:
            self.leader = candidates[0]
        if self.leader != NO_LEADER:
            self.isr.add(self.leader)
            self._count_isr()
            self.awaited = [self.leader]
            self.empty.clear()
        if self.leader != leader_before or len(self.replicas) < replica_count:
            self.leader_epoch += 1

    def _is_reassigned(self) -> bool:
        """Whether the new replicas are in sync; or all that remain, if they are fewer than before (KAFKA-19975)."""
        required = self.target if len(self.target) < len(self.original) else self.target - self.original
        return required <= self.isr and bool(self.target & self.isr)

    def _in_order(self, nodes: Set[int]) -> list[int]:
        return [node for node in self.replicas if node in nodes]

    def _keep_only(self, kept: set[int]) -> None:
        self.replicas = self._in_order(kept)
        self.original = self.target = kept
        for group in (self.isr, self.complete, self.catching_up, self.empty):
            group.intersection_update(kept)

    def _count_isr(self) -> None:
        """A large enough ISR commits records, so no replica outside of it stays complete."""
        commits = len(self.isr) >= min(self.min_isr, len(self.replicas))
        self.complete = set(self.isr) if commits else self.complete | self.isr
        self.catching_up -= self.isr

    def _most_likely_complete(self) -> list[int]:
        with_log = set(self.replicas) - self.catching_up
        return (
            [node for node in self.awaited if node in with_log]
            or self._in_order(self.complete - self.isr)
            or self._in_order(with_log)
            or self._in_order(set(self.replicas) - self.empty)
            or self.replicas
        )

    def _elect_incomplete(self, live: Set[int], unclean: bool) -> None:
        returned = [node for node in self.awaited if node in live]
        partly_copied = (self.catching_up - self.empty).intersection(self.awaited)
        candidates = [] if self.complete or len(partly_copied) > 1 else returned
        if unclean and not candidates:
            with_log = self._in_order(live - self.catching_up)
            copying = [node for node in self.order_of_loss if node in live & self.catching_up]
            candidates = (
                [node for node in with_log if node in returned]
                or with_log
                or [node for node in copying if node not in self.empty]
                or copying
            )
        self.leader = candidates[0] if candidates else NO_LEADER
        if candidates:
            self.is_recovering = True
            self.unclean_epoch = self.leader_epoch + 1
            self.complete.clear()
