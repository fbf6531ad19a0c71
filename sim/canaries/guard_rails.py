"""This module lists the planted bugs of readiness, of the rules for topics, of the audit log, and of what a node
refuses because it cannot vouch for it. Each is an edit of the core that removes one safeguard."""

from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary, as_drawn
from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.workloads import access, audit, topic_rules


def _one_restart(plan: Plan) -> Plan:
    """Return the plan without clients, and with the kill of one node as its only fault."""
    options = {"down_ms": 1000, "pending": False, "lag_us": 0, "mood": 0}
    kill = FaultPlan(at_ms=5000, kind="kill", on=plan.nodes[-1].name, options=options)
    net = plan.net | {"delay_us_max": 1000}
    return attrs.evolve(plan, clients=(), faults=(kill,), safety_ms=9000, dead=(), net=net)


def _only(kind: str, safety_ms: int, plan: Plan) -> Plan:
    """Return the plan without faults, and with only the clients of one kind."""
    clients = tuple(attrs.evolve(client, gap_ms=50) for client in plan.clients if client.kind == kind)
    net = plan.net | {"delay_us_max": 1000}
    return attrs.evolve(plan, clients=clients, faults=(), safety_ms=safety_ms, dead=(), net=net)


def _bugs(shape: Callable[[Plan], Plan], nodes: int, *workloads: str) -> Callable[..., Canary]:
    """Return a function that declares a bug which is searched for in plans of this kind."""

    def bug(name: str, what: str, rule: str, module: str, old: str, new: str) -> Canary:
        return Canary(name, what, (rule,), list, shape, nodes, workloads, Edit(f"odradek.core.{module}", old, new))

    return bug


_readiness = _bugs(_one_restart, 3)
_protection = _bugs(partial(_only, topic_rules.KIND, 3000), 1, "topic-rules")
_minimums = _bugs(partial(_only, "", 3000), 3, "topic-rules")
_changes = _bugs(partial(_only, audit.KIND, 6000), 3, "audit")
_denials = _bugs(partial(_only, access.GUEST, 25_000), 1, "access", "audit")
_uses = _bugs(as_drawn, 1, "dense", "fast-ending", "audit")
_cut_off = _bugs(as_drawn, 3, "dense", "fast-ending", "cut-off")
_unguarded_start = _bugs(as_drawn, 1, "dense", "fast-ending", "forgotten-authorizer")
_unguarded_node = _bugs(as_drawn, 3, "dense", "fast-ending", "forgotten-authorizer")

# fmt: off
GUARD_RAIL_CANARIES: Final = (
    _readiness("RD1", "a node is ready before its replicas are in sync", "ReadyMeansSafe",
               "cluster.catch_up", "and self._node_id not in partition.isr", "and False"),
    _readiness("RD2", "a node does not notice that it has joined the last ISR", "SafeMeansReady",
               "cluster.catch_up", "while self._lagging and not", "while False and not"),
    _protection("TR1", "AlterConfigs removes the protection of a topic", "TopicRulesHold",
                "controller.topics.settings", "declared[name].kept_when_replaced", "name.startswith('topic.policy.')"),
    _minimums("TR2", "a reassignment escapes the minimum of replicas", "TopicRulesHold",
              "controller.topics.topic_policy", "and factor < partition.", "and factor > partition."),
    _changes("AU1", "a forwarded request is taken for that of a node", "ChangeAuditedOnce",
             "features.audit.handlers", "call.is_node_traffic",
             "type(call.session).__name__ == 'EnvelopeSession'"),
    _changes("AU2", "the value of a password is logged", "AuditHasNoSecrets",
             "features.audit.setting_changes", "return setting.dynamic and not setting.sensitive", "return True"),
    _denials("AU3", "a summary forgets how many denials it stands for", "RefusalsAudited",
             "features.audit.lines", "common, out, count)", "common, out)"),
    _uses("AU4", "reads are not logged", "TopicUsesAudited",
          "features.audit.topic_uses", "topic) not in self.reads:", "topic) in self.reads:"),
    _uses("AU5", "a line for a read or a write is repeated at once", "TopicUsesAudited",
          "features.audit.topic_uses", "now.mono + INTERVAL_MS * MS", "now.mono"),
    _cut_off("CO1", "the fast path acknowledges alone at a leader that is cut off", "CutOffLeaderWaits",
             "requests.produce.fast", "if leader.followers and self.body.acks == 1", "if False"),
    _unguarded_start("IA1", "a node without an authorizer starts although ACLs exist", "IgnoredAclsAreRefused",
                     "kernel.lifecycle", "if ignores_acls and completes_start:", "if False:"),
    _unguarded_node("IA2", "a running node does not report the ACLs that it ignores", "IgnoredAclsAreReported",
                    "kernel.lifecycle", "elif ignores_acls != self._reports_ignored_acls:", "elif False:"),
)
# fmt: on
