"""This module finds the rules of each type of group (see `kinds`).

Invariant: the rules of a type are imported when its first group appears.
"""

from functools import cache
from typing import Any

from odradek.core.features.groups.context.kinds import CLASSIC, GroupRules


@cache
def rules_of(kind: str) -> GroupRules[Any]:
    """The rules of a type of group.  They are imported here, so that a node starts without those that it never uses."""
    if kind == "consumer":
        from odradek.core.features.groups.modern.consumer.rules import ConsumerRules  # noqa: PLC0415

        return ConsumerRules()
    if kind == "share":
        from odradek.core.features.groups.modern.share.rules import ShareRules  # noqa: PLC0415

        return ShareRules()
    if kind == "streams":
        from odradek.core.features.groups.modern.streams.rules import StreamsRules  # noqa: PLC0415

        return StreamsRules()
    assert kind == CLASSIC, kind
    from odradek.core.features.groups.classic.rules import ClassicRules  # noqa: PLC0415

    return ClassicRules()
