"""This module chooses the *partners* of a node: the few peers with which it tests its links.

The nodes form a ring in which their failure domains alternate. Each node is paired with the next nodes of two other
domains. So every node has two independent witnesses, and the tests of a cluster grow only with its size.

Invariant: nodes that know the same members compute the same pairs, so each pair is tested from both ends.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from odradek.core.controller.partitions.sites import NodeGroups
from odradek.core.types import NodeId
from odradek.core.watchdog.blame import WITNESSES_MIN


class Partners(NamedTuple):
    """The partners of one node."""

    regular: list[NodeId]
    """The nearest ones in the ring, which it tests periodically."""
    reserve: list[NodeId]
    """The further ones, which it tests only while a link is in doubt."""


def partners_of(node: NodeId, members: Iterable[NodeId], domains: NodeGroups) -> Partners:
    """Return the partners of `node` among `members`. It has none unless it is a member itself."""
    sizes: Counter[NodeId] = Counter()
    ranks = {}
    for member in sorted(members):
        sizes[domains[member]] += 1
        ranks[member] = sizes[domains[member]]
    # Each domain is spread evenly over the whole ring, also if their sizes differ.
    ring = sorted(ranks, key=lambda member: (ranks[member] / sizes[domains[member]], domains[member]))
    partners = Partners([], [])
    for index, member in enumerate(ring):
        for distance, witness in enumerate(_witnesses(ring, index, domains)):
            if node in (member, witness):
                (partners.reserve if distance else partners.regular).append(witness if member == node else member)
    return partners


def _witnesses(ring: list[NodeId], index: int, domains: NodeGroups) -> list[NodeId]:
    """Return the next nodes after the one at `index` whose domains differ from its domain and from each other."""
    by_domain: dict[NodeId, NodeId] = {}
    for step in range(len(ring)):
        member = ring[(index + step) % len(ring)]
        by_domain.setdefault(domains[member], member)
        if len(by_domain) > WITNESSES_MIN:
            break
    return list(by_domain.values())[1:]
