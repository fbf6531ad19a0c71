"""This module undoes fixes of bugs that lost or skipped data on the paths that an operator takes.

The plans of a hunt are drawn ones with fewer clients and faults and shorter intervals, or they play one walkthrough.
"""

from typing import Final

import attrs

from odradek.sim.canaries.clusters import no_comparison_of_logs
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.scripted import scripted
from odradek.sim.canaries.tiering import EAGER, TIERED
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.plans.plan import Plan, configured
from odradek.sim.workloads.table import extended

SAFETY_MS: Final = 16_000


def small_plan(seed: str, nodes: int, workloads: tuple[str, ...]) -> Plan:
    """Return a short drawn plan with producers and these workloads, a fast network, and no faults."""
    plan = draw_fixed(seed, SAFETY_MS, within=True, nodes=nodes)
    producers = tuple(client for client in plan.clients if client.kind == "plain")
    plan = attrs.evolve(plan, clients=producers, dead=(), tied=False, short_ending=True)
    plan = extended(attrs.evolve(plan, net=plan.net | {"delay_us_max": 1000}), workloads)
    plan = attrs.evolve(plan, faults=())
    if "tiering-misconfigured" in workloads:
        # Whichever partition the misconfigured broker leads, its records must leave the disks before the correction.
        topics = [attrs.evolve(topic, config=topic.config | TIERED | {"segment.ms": "500"}) for topic in plan.topics]
        plan = attrs.evolve(plan, topics=tuple(topics))
    return configured(plan, {"replica.fetch.wait.max.ms": "500"} | (EAGER if "tiering" in workloads else {}), {})


def _drawn(name: str, what: str, rule: str, nodes: int, workloads: str, edit: Edit) -> Canary:
    names = tuple(workloads.split())
    return Canary(name, what, (rule,), list, lambda plan: small_plan(plan.seed, nodes, names), nodes, names, edit)


CORE: Final = "odradek.core."
MIRROR: Final = CORE + "features.mirroring.client."

# fmt: off
DATA_LOSS_CANARIES: Final = (
    _drawn("DL1", "an empty disk is elected while a replica has the records", "AckedSurvives", 3, "operator",
           Edit(CORE + "controller.partitions.partitions", "catching_up=(*earlier, node_id)", "catching_up=()"),
           )._replace(plant=no_comparison_of_logs),
    _drawn("DL2", "a feature is raised while a node has the previous release", "WayBackStays", 3, "upgrade",
           Edit(CORE + "controller.brokers.features", "in _registered(image):", "in ():")),
    _drawn("DL3", "replicas discard what one node has uploaded to another bucket", "SurvivesOneMachine", 3,
           "tiering tiering-misconfigured",
           Edit(CORE + "log.partition.retention", "gate.removable_until(log, expired, now)", "expired")),
    _drawn("DL4", "a restore stops at a missing object", "RestoreComplete", 1, "tiering tiering-restore",
           Edit(CORE + "offline.restore.remote_log", "data = unusable.data", "raise")),
    _drawn("DL5", "a repair drops the intact batches after the damage", "AckedSurvives", 1, "operator",
           Edit(CORE + "offline.salvage", "= _after_damage(source, at, offset, may_skip_offsets)", "= ()")),
    scripted("DL6", "a named topic with two underscores is not copied", "MirrorFollowsTopics",
             Edit(MIRROR + "topics", "not (explicit and", "not (False and")),
    scripted("DL7", "a share group that was moved back stays ahead", "MirrorCopiesShareGroups",
             Edit(MIRROR + "groups", "bool(listed.protocol_type) and not share", "bool(listed.protocol_type)")),
    scripted("DL8", "a promotion accepts a copy that lacks its first records", "PromotionCompares",
             Edit(MIRROR + "comparison", "if start > log.start:", "if False:")),
    scripted("DL9", "a share group skips the records of an added partition", "GroupBeginsAsConfigured",
             Edit(CORE + "features.groups.modern.share.targets", "if new and topic.id in", "if False and topic.id in")),
    scripted("DL10", "records leave the disks although their upload is damaged", "DamagedUploadIsReplaced",
             Edit(CORE + "features.tiering.evidence.inspections", "check_chunk(chunk, data)", "pass")),
    scripted("DL11", "a load takes records that are not written yet for damage", "CoordinatorLoadsDuringAWrite",
             Edit(CORE + "coordinator.replay", "if self._log.written <= self.next < self._log.end", "if False")),
    scripted("DL12", "a copy joins two topics of a source without topic ids", "MirrorNeedsNoTopicIds",
             Edit(MIRROR + "joining", "yield from _check_last_batches(state, generations, logs)", "pass")),
    scripted("DL13", "an append on a slow link times out for ever", "MirrorCrossesASlowLink",
             Edit(MIRROR + "flow", "max(queue.extra_timeout_ms, 3 * request.timeout_ms)", "0")),
    scripted("DL14", "a share group gets its finished records again", "FinishedJobsStayFinished",
             Edit(MIRROR + "groups", "if group_offset.lag == 0", "if False")),
    scripted("DL15", "a promotion does not report a group that is ahead", "PromotionCopiesTheRest",
             Edit(MIRROR + "comparison", "if wanted != actual:", "if partition in writable:")),
    _drawn("DL16", "a follower truncates lost records without saving them", "LossIsSetAside", 3, "operator",
           Edit(CORE + "replica.follower", " or 0 <= log.epochs.at(first) < self.unclean_epoch", "")),
    _drawn("DL17", "the commit journal keeps the records of an erased topic", "ErasedIsGone", 1, "deleted-topics",
           Edit(CORE + "log.commit.commit", "self.erasure.log_removed(name, now)", "pass")),
    scripted("DL18", "a moved replica outlasts the erasure of its topic", "ErasedTopicLeavesNoBytes",
             Edit(CORE + "trash.topic_erasure", "list(trash.paths_by_topic.get(topic_id, ()))",
                  "[path for path in trash.paths_by_topic.get(topic_id, ()) if '/' not in path]")),
    _drawn("DL19", "a shortened retention removes records for good", "RetentionIsUndoable", 1, "trash",
           Edit(CORE + "log.partition.retention", "if kept or is_changed or", "if kept or")),
    _drawn("DL20", "a steady retention fills the trash", "RetentionIsUndoable", 1, "trash",
           Edit(CORE + "log.partition.retention", "former is not None and not former", "former is None or not former")),
    _drawn("DL21", "an erasure is confirmed while the commit journal has its records", "NoCopyIsLeft", 1, "erasure",
           Edit(CORE + "features.erasure.remains", "if oldest_journal < self._first_clean_journal:", "if False:")),
    _drawn("DL22", "an erasure takes the next record of a batch too", "OthersAreKept", 1, "erasure",
           Edit(CORE + "features.erasure.rewriting", "OffsetInterval(first, end))", "OffsetInterval(first, end + 1))")),
    _drawn("DL23", "an erasure is confirmed while the bucket has the old segments", "NoCopyIsLeft", 1,
           "erasure tiering",
           Edit(CORE + "features.tiering.erasing", "if self._search.has_found_none(now, out)", "if now")),
)
# fmt: on
