"""These planted bugs are for the walkthroughs about settings, metrics and the life of a node."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WO1", "SettingsAreCheckedAtTheStart", "a mistyped min.insync.replicas is ignored",
        "config.foreign", "meant in GUARANTEE_SETTINGS or ", ""),
    bug("WO2", "InvalidSettingsLeaveNoTrace", "a dry run changes the log level",
        "requests.loggers", " and not validate_only", ""),
    bug("WO3", "SettingsWaitForTheUpgrade", "a value is stored that the earlier release cannot read",
        "config.released", 'text[-1] in "dDfF"', "False"),
    bug("WO4", "SettingsFollowTheirPrecedence", "hours count as milliseconds",
        "config.setting", "value * factor", "value"),
    bug("WO5", "BrokersShareTheirDefaults", "one broker can have its own durability",
        "quorum.agreed", "if broker and name in overrides:", "if False:"),
    bug("WO6", "MetricsCountTheTraffic", "the sums fall when a topic is deleted",
        "kernel.catalog", "broker.deleted_traffic.add(topic.traffic)", "pass"),
    bug("WO7", "MetricsFollowTheCluster", "a complete ISR counts as under-replicated",
        "metrics.replicas", "len(leader.isr) < len", "len(leader.isr) <= len"),
    bug("WO8", "ClientsPushTheirMetrics", "the values of a gauge are added up",
        "features.telemetry.readings", "point.is_delta and ", ""),
    bug("WO9", "ConnectionsStayWithinLimits", "a connection that waits for a response is idle",
        "connections.accept", "session.calls or session.waited", "session.waited"),
    bug("WO10", "ConnectionsWaitForTheirRate", "a closed connection keeps its turn",
        "connections.accept", "self._rate.closed(session)", "pass"),
    bug("WO11", "SeparateRolesFormACluster", "a node has the metrics of both roles",
        "metrics.survey", "if table.role and", "if False and"),
    bug("WO12", "NodeStopsAtAnyPoint", "a node that is stopping answers from outdated metadata",
        "node", " or self.broker.outdated", ""),
    bug("WO13", "GroupsBeginWithEnoughBrokers", "the end of a shortage of brokers is logged for each request",
        "requests.metadata", "del reported[name]", "pass"),
    bug("WO14", "StartsKeepUnknownLogs", "flush.messages=1 acknowledges before the sync",
        "kernel.machine_settings", "topic.flush_messages == 1", "False"),
)
# fmt: on
