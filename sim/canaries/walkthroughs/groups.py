"""These planted bugs are for the walkthroughs about consumer groups, streams groups and committed offsets."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

GROUPS: Final = "features.groups."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WG1", "GroupPassesItsStates", "the assignment interval is ignored", GROUPS + "consumer.targets",
        " and not epochs.delay_ms(draft.ctx, group)", ""),
    bug("WG2", "MembersAreRemovedOnTime", "a member gets twice its time to revoke", GROUPS + "epochs",
        "member.metadata.rebalance_timeout_ms", "2 * member.metadata.rebalance_timeout_ms"),
    bug("WG3", "StaticMemberTakesOver", "a running static member is replaced", GROUPS + "epochs",
        "holder.epoch != PAUSED and", "False and"),
    bug("WG4", "AssignorsBalance", "assignors ignore the previous owners", GROUPS + "consumer.targets",
        "rack_id, member.target", "rack_id, {}"),
    bug("WG5", "AssignorsPreferRacks", "assignors ignore racks", GROUPS + "consumer.targets",
        "member.metadata.rack_id", "None"),
    bug("WG6", "SubscriptionsFollowTopics", "an expression matches a prefix", GROUPS + "consumer.regexes",
        "matches(name)", "matches(name[:5])"),
    bug("WG7", "ProtocolChangesByPolicy", "each policy allows an upgrade", GROUPS + "consumer.migration",
        '(direction, "bidirectional")', '(direction, "bidirectional") or direction == "upgrade"'),
    bug("WG8", "HistoryMeasuresStandstills", "a standstill begins when the session expires", GROUPS + "events",
        'at - fields.get("silent_ms", 0)', "at"),
    bug("WG9", "OffsetsExpireOnTime", "an offset expires under an open transaction", GROUPS + "expiry",
        " and where not in pending", ""),
    bug("WG10", "DeletedOffsetsStayDeleted", "offsets of a subscribed topic can be deleted", GROUPS + "commits",
        "ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC", "ErrorCode.NONE"),
    bug("WG11", "GroupKeepsItsBounds", "a group has no maximum size", GROUPS + "epochs",
        "min(settings.max_size", "max(settings.max_size"),
    bug("WG12", "StreamsGroupPreparesTopics", "topics that do not fit are accepted", GROUPS + "streams.topology",
        "if why is not None:\n        return TopicLayout", "if False:\n        return TopicLayout"),
    bug("WG13", "StreamsTasksAreBalanced", "a standby is missing", GROUPS + "streams.assignor",
        "while len(hosts) <= copies", "while len(hosts) < copies"),
    bug("WG14", "StreamsTasksFollowState", "the oldest state is preferred", GROUPS + "streams.assignor",
        "(-offset, index)", "(offset, index)"),
    bug("WG15", "StreamsGroupInformsMembers", "members keep outdated endpoints", GROUPS + "streams.responses",
        "if outdated or request", "if request"),
)
# fmt: on
