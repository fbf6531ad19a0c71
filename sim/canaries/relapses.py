"""This module checks that the stored traces still reach their bugs. A trace is the plan of a simulated run that once
showed a bug; for each, this module has an edit that reverts the fix.

A change of the core shifts the steps of every plan, so a trace may stop reaching its bug. `renewed` then looks for a
similar plan that does.

Invariant: a trace reaches its bug if, with the edit, it violates one of the rules listed for it. Without the edit it
must violate none.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

import attrs

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.overlaps import FOUNDS_FROM_ITS_FILE, IGNORES_STARTING_VOTERS, PLACES_ON_NO_STOPPED_BROKER
from odradek.sim.canaries.scenes import SCENES
from odradek.sim.canaries.self_harm import FENCES_WITHOUT_A_REFUSAL
from odradek.sim.plans.plan import Plan, about_from_json, from_json, to_json
from odradek.sim.run import OK, WRONG, Outcome, perform


class Relapse(NamedTuple):
    """This is an edit that reverts the fix of a bug, with the rules that may then be violated."""

    edit: Edit
    rules: tuple[str, ...]
    later_fixes: tuple[Edit, ...] = ()
    """Edits that revert the fixes of other bugs, where those also prevent this bug."""

    def sources(self) -> dict[str, str]:
        """Return the source of each changed module, with all its edits."""
        sources: dict[str, str] = {}
        for edit in (self.edit, *self.later_fixes):
            sources[edit.module] = edit.source(sources.get(edit.module, ""))
        return sources


def _without(module: str, old: str, new: str, *rules: str) -> Relapse:
    return Relapse(Edit(f"odradek.{module}", old, new), rules)


def _unannounced(module: str, old: str, new: str, *rules: str) -> Relapse:
    """Return a `Relapse` that reverts a fix by replacing `old` with `new` in `module`. It also reverts a later fix that
    would hide the bug, so that followers empty their logs without waiting for the controller."""
    edit = Edit("odradek.core.kernel.broker_publisher", "announces_emptying = True", "announces_emptying = False")
    return _without(module, old, new, *rules)._replace(later_fixes=(edit,))


ELECTS_AT_ONCE: Final = Edit(
    "odradek.core.controller.partitions.partitions", "if not isr and must_compare:", "if False:"
)
"""With this edit, an election without an ISR does not wait for the reports of the logs."""

IGNORES_LOG_ENDS: Final = Edit(
    "odradek.core.controller.state.log_ends", "if state is None or preferred not in", "if True or 0 in"
)
"""With this edit, an unclean election does not prefer a longer log."""

KEEPS_OLD_FETCHES: Final = Edit("odradek.core.cluster.links", "if link is not None and link.sent:", "if False:")
"""With this edit, a follower waits for a fetch that it has sent to a broker's previous process."""

KEEPS_OLD_CONNECTIONS: Final = Edit(
    "odradek.core.metadata.admission", "self._disconnect(partial(_are_rivals, peer), out)", "pass"
)
"""With this edit, a node still reads requests from another node's previous process."""

SAVES_ONLY_UNCLEAN_CUTS: Final = Edit(
    "odradek.core.replica.follower", "and not self._kept and", "and self.unclean_epoch > 0 and not self._kept and"
)
"""With this edit, a follower reads the records that it truncates only after an unclean election."""

READ_BACKS_TAKE_TURNS: Final = (
    Edit(
        "odradek.core.features.tiering.evidence.inspections",
        ">= self.goal or",
        ">= self.goal or self._chunks_read >= CHUNKS_PER_RECHECK or",
    ),
    Edit(
        "odradek.core.features.tiering.evidence.read_backs", "is_first=not has_reached_retention_goal", "is_first=False"
    ),
)
"""With these edits, a partition goes to the back of its queue whenever a slice of it was read from the bucket."""

CHANGES_FILES_BEHIND_THE_MARKER: Final = Edit(
    "odradek.core.log.commit.commit", "if self._is_frozen:\n            return\n        for removal", "for removal"
)
"""With this edit, a node begins deferred truncations and removals while it writes its clean-shutdown marker."""

LAGGING_FETCHES_DO_NOT_WAIT: Final = Edit("odradek.core.raft.leading", " and not is_lagging", "")
"""With this edit, the fetch of a lagging voter gets an empty response while the leader reads its records."""

RELAPSES: Final[dict[str, Relapse]] = {
    "undone-batch-returns-on-one-node": _without(
        "sim.checkers.refinement.producers", 'self._appended_between(log, walk["end"], end)', "[]", "StepAllowed"
    ),
    "commit-after-its-timeout": _without(
        "core.features.transactions.rules",
        "if state in COMMITTING else",
        "if state is not TxnState.EMPTY else",
        "TxnAnswers",
    ),
    "manifest-missed-after-a-hang": _without(
        "core.features.tiering.evidence.postponed_reports",
        "if self._is_confirmed(now.mono, now):",
        "if True:",
        "NoFalseLoss",
    ),
    "removed-log-returns-after-a-stop": _without(
        "core.log.commit.commit", "if self.removing:", "if False:", "StepAllowed"
    ),
    "released-while-its-followers-are-fenced": _without(
        "core.replica.hand_over", "counted += awaited_fenced_replicas(leader)", "pass", "StepAllowed"
    ),
    "coordinator-opens-no-connections": _without("core.watchdog.blame", " or cannot_serve", "", "HealthyNodesServe"),
    "refused-fetches-shield-the-controller": _without(
        "core.watchdog.blame", "if link.state not in FAILED_FETCHES]", "]", "HealthyNodesServe"
    ),
    "one-machine-outvotes-a-clock": _without(
        "core.watchdog.watchdog", "(by_machine or offsets_ms)", "offsets_ms", "RetryIsAnswered"
    ),
    "new-disk-is-no-witness": _without(
        "core.watchdog.watchdog",
        "is_witness = not broker.ready and",
        "is_witness = not broker.ready and broker.metadata.log.end and",
        "HealthyNodesServe",
    ),
    "closed-controller-keeps-two-voters-starting": _without(
        "core.watchdog.link_observer", " and not self._start_waits_for(target.node)", "", "HealthyNodesServe"
    ),
    "new-disk-at-a-new-address": _without(
        "core.metadata.stored_voters", "if not voters.has(me.key):", "if False:", "HaltsForAReason"
    ),
    "late-greeting-of-a-founder": _without(
        "core.cluster.links",
        "self._is_greeting_outdated(link):\n            # The response",
        "False:\n            # The response",
        "HaltsForAReason",
    ),
    "snapshot-rolls-a-closed-log": _without(
        "core.metadata.metadata_log",
        "if self.log.closed:\n            return\n        self.log.roll",
        "if self.log.closed:\n            return self.log.roll(now, out)\n        self.log.roll",
        "StepAllowed",
    ),
    "dropped-response-of-a-voter": _without(
        "core.raft.election_store", "if type(message) is SendResponse:", "if False:", "RequestAnswered"
    ),
    "registration-is-always-late": _without(
        "core.cluster.links", "elif now.mono < request.close_at:", "elif False:", "NodeServes"
    ),
    "sole-voter-advertises-its-host-name": _without(
        "core.kernel.advertised", " and entries[0].host in LOCAL_HOSTS", "", "NodeServes", "EveryoneFinishes"
    ),
    "voter-added-at-another-node": _without(
        "core.raft.reconfig", "if failure is not None:", "if 'no node' in str(failure):", "VotersChangeOneAtATime"
    ),
    "conversion-stores-localhost": _without(
        "core.metadata.converted_addresses", "return voter_set(*tested)", "return fixed", "VotersChangeOneAtATime"
    ),
    "lagging-voter-spins": Relapse(LAGGING_FETCHES_DO_NOT_WAIT, ("VoterClaimsOnlyWhatItHas",)),
    "untested-address-of-a-voter": _without(
        "core.raft.reconfig",
        "if has_new_address(endpoints, raft.voters.endpoints_of(key.id)):",
        "if False:",
        "VotersChangeOneAtATime",
    ),
    "chunks-evicted-before-they-are-read": _without(
        "core.features.tiering.caching.cache", "and not request.is_prefetch:", "and False:", "AckedSurvives"
    ),
    "move-of-many-partitions-never-ends": _without(
        "core.features.tiering.evidence.read_backs",
        "if self.is_idle else 0",
        "if not self._is_running else 0",
        "MovesEndOnASlowLine",
    )._replace(later_fixes=READ_BACKS_TAKE_TURNS),
    "move-erases-what-the-bucket-lacks": _without(
        "core.kernel.discards", "if any(hooks.holds_log(", "if any(False and hooks.holds_log(", "LastCopyKept"
    )._replace(later_fixes=(Edit("odradek.core.controller.partitions.gate", "if not state.removing:", "if True:"),)),
    "gap-of-a-repair-is-copied": _without(
        "core.offline.repair", "owner.tier, is_replicated)", "owner.tier, False)", "AckedSurvives"
    ),
    "gap-of-a-repair-is-uploaded": _without(
        "core.offline.repair",
        "in widened(between(union(patch.gaps),",
        "in widened(between((),",
        "LastCopyKept",
        "AckedSurvives",
    ),
    "node-needs-a-right-of-clients": _without(
        "core.requests.fetch.general", " and not self.call.is_node_traffic:", ":", "NodesAreNotDenied"
    ),
    "node-pays-a-quota-of-clients": _without(
        "core.connections.throttling",
        "or call.is_node_traffic:",
        "or (call.is_node_traffic and getattr(call.body, 'max_bytes', 1)):",
        "NodesAreNotThrottled",
    ),
    "damaged-during-a-compaction": _without(
        "sim.checkers.account.evidence", "if record in damaged:", "if False:", "AckedSurvives"
    ),
    "compacted-record-taken-for-lost": _without(
        "sim.checkers.account.evidence",
        " if not partition.deletions.is_compacted_in(record, held)]",
        "]",
        "LossIsSetAside",
    ),
    "torn-by-a-kill": _without("sim.checkers.account.exposure", " | self._torn[host.name]:", ":", "NoHole"),
    "lost-and-committed-again": _without(
        "sim.checkers.account.evidence", "if partition.copies.explained and", "if False and", "LossIsSetAside"
    ),
    "all-disks-replaced": _without(
        "sim.checkers.account.evidence", "self.risks.last_copy_lost(log)", "pass", "CandidateCompleteness"
    ),
    "offsets-topic-created-again": _without(
        "sim.checkers.account.risks", "self.on_all_groups_lost()", "pass", "NoDoubleOwnership"
    ),
    "retry-of-a-record-lost-in-an-election": _without(
        "sim.history.client_order", "if self.view.duplicates:", "if False:", "int-nonmonotonic-poll"
    ),
    "retry-of-a-record-lost-in-a-repair": _without(
        "sim.checkers.account.leader_logs", " or record in self.destroyed:", ":", "duplicate"
    ),
    "leader-that-loses-large-messages": _without(
        "core.watchdog.blame", "len(considered.witnesses_against(suspects)) >= WITNESSES_MIN", "False", "WorkingLeader"
    ),
    "waiting-producer-disconnected": _without(
        "core.watchdog.watchdog",
        "        for peer in self.peers.known.values():\n",
        "        for session in () if self.peers.known else broker.sessions.values():\n"
        "            if session.calls and session.calls[0].api_key == ApiKey.PRODUCE:\n"
        "                session.close_at_once(out)\n"
        "        for peer in self.peers.known.values():\n",
        "ProduceAnswered",
    ),
    "no-topic-while-a-broker-is-stopped": Relapse(PLACES_ON_NO_STOPPED_BROKER, ("GroupsBeginWithEnoughBrokers",)),
    "hung-controller-stays-during-a-restart": Relapse(IGNORES_STARTING_VOTERS, ("WorkingLeader",)),
    "deaf-controller-stays-during-a-restart": _without(
        "core.watchdog.watchdog", "is_witness = not broker.ready and", "is_witness = False and", "WorkingLeader"
    ),
    "leader-whose-reads-hang": _without(
        "core.watchdog.watchdog", "self.disk.measured = event", "pass", "WorkingLeader"
    ),
    "added-again-after-a-recovery": _without(
        "core.controller.topics.topics", "if not era.number or epoch < 0:", "if True:", "OneLeaderPerEpoch"
    ),
    "ahead-of-a-deposed-leader": _without(
        "core.requests.fetch.general", "self._reject_if_unconfirmed(replica)", "pass", "PositionStays"
    ),
    "alone-with-a-damaged-journal": _without(
        "core.log.recovery.recovery",
        " or first_frame_damaged:",
        ":",
        "CommitFencedByGen",
        "EvictedForAReason",
        "NoDoubleOwnership",
    ),
    "retry-after-a-repair": _without(
        "core.offline.repair", "if not known.batches:", "if True:", "duplicate", "NoDuplicates", "ack-offset-mismatch"
    ),
    "deletion-without-a-policy": _without(
        "core.requests.deletion", '"compact" in topic.config.cleanup_policy and ', "", "OffsetsDescribeTheLog"
    ),
    "deletion-that-cannot-wait": _without(
        "core.requests.deletion", "deleting.time_out(out)", "deleting.expire(now, out)", "AssertionError"
    ),
    "empty-during-its-upgrade": _without(
        "core.features.groups.shard.describe",
        "group.restore(stored, 0)",
        "group.protocol_type = stored.protocol_type",
        "ReadsShowCommittedGroups",
    ),
    "group-id-beyond-a-batch": _without(
        "core.features.groups.context.shard_context", "len(changes) == 1 or ", "", "AssertionError"
    ),
    "negative-limit-read-ahead": _without(
        "core.requests.fetch.general",
        "= max(0, partition.partition_max_bytes)",
        "= partition.partition_max_bytes",
        "AssertionError",
    ),
    "eligible-after-a-garbled-tail": _without(
        "core.log.recovery.scanner", "self.garbled = True", "pass", "CandidateCompleteness", "LogEqualsModel"
    )._replace(later_fixes=(ELECTS_AT_ONCE, IGNORES_LOG_ENDS)),
    "eligible-after-a-flipped-length": _without(
        "core.log.recovery.torn_batch",
        "if search.found else",
        "if False else",
        "CandidateCompleteness",
        "LogEqualsModel",
    )._replace(later_fixes=(ELECTS_AT_ONCE, IGNORES_LOG_ENDS)),
    "interval-of-existing-logs": _without(
        "core.kernel.broker_publisher",
        "replica.log.config != config",
        "self.config_of(topic.name) != topic.config",
        "SettingsFollowTheirPrecedence",
    ),
    "list-in-another-spelling": _without(
        "core.features.mirroring.client.settings",
        "_elements(value) == _elements(other)",
        "value == other",
        "MirrorReadsForeignSettings",
    ),
    "largest-timestamp-deleted": _without(
        "core.log.partition.lookup",
        "self._target_in(header)",
        "None if self._seeks_max_timestamp else self.target",
        "LogFollowsItsModel",
    ),
    "session-dropped-for-its-updates": _without(
        "core.connections.fetch_sessions", " and session.growth(request) > growth_max:", ":", "FetchSessionsAreBounded"
    ),
    "largest-uploaded-timestamp-deleted": _without(
        "core.features.tiering.reading.lookup", "self._bisect(candidate, found)", "None", "RemoteReadsFollowModel"
    ),
    "offsets-outlive-their-topic": _without(
        "core.features.groups.shard.shard",
        "self.misplaced_offsets.groups.update(groups)",
        "self.misplaced_offsets = MisplacedOffsets(self.stored_groups, self.cluster.image)",
        "RefusedRecordsChangeNoGroup",
    ),
    "offsets-of-a-namesake": _without(
        "core.features.groups.shard.commits",
        "ctx.cluster.id_to_store(topic.name)",
        "bytes(16)",
        "OffsetsBelongToTheirTopic",
    ),
    "offsets-from-old-metadata": _without(
        "core.replica.leadership", "= body.names_changed_at", "= 0", "OffsetsBelongToTheirTopic"
    ),
    "time-lookup-trusts-a-header": _without(
        "core.log.partition.lookup", "if self._is_misplaced(header):", "if False:", "ReadersFindDamage"
    ),
    "expected-after-an-unclean-election": _without(
        "sim.checkers.refinement.losses", "if node in self._missed_loss and", "if False and", "ConsistentRead"
    ),
    "added-to-empty-replicas": _without(
        "sim.checkers.refinement.controllers",
        "frozenset(partition.empty)",
        "frozenset(partition.empty) - frozenset(partition.adding)",
        "StepAllowed",
    ),
    "untiered-replica-waits-for-the-bucket": _without(
        "sim.checkers.refinement.replication", "= host.bucket is not None", "= log.config.tiered", "StepAllowed"
    ),
    "waits-for-the-bucket-before-any-upload": _without(
        "sim.checkers.refinement.replication", "= host.bucket is not None", "= log.tier is not None", "StepAllowed"
    ),
    "emptied-before-it-led": _without(
        "sim.checkers.refinement.tied", " or walk.has_lost_unsynced_records(log)", "", "StepAllowed"
    ),
    "truncation-without-an-index": _without(
        "core.replica.follower", "if not self.log.quarantined:", "if False:", "TruncationSurvivesBadReads"
    )._replace(later_fixes=(SAVES_ONLY_UNCLEAN_CUTS,)),
    "set-aside-without-an-index": _without(
        "core.trash.cuts", " and probe.is_index:", " and False:", "TruncationSurvivesBadReads"
    ),
    "truncation-of-an-emptied-log": _without(
        "core.replica.follower",
        "self.failure is None and self.truncate_to is not None",
        "self.failure is None",
        "AssertionError",
    ),
    "replay-without-an-index": _without(
        "core.coordinator.replay", "if self._probe.is_index:", "if False:", "CoordinatorTrustsNoDamage"
    ),
    "older-snapshot-during-a-write": _without(
        "core.metadata.metadata_log",
        "        content = arrived[1]",
        "        content = arrived[1]\n        if self.snapshots._unstored: return",
        "SlowSnapshotsLoseNothing",
    ),
    "led-before-the-forgotten-uploads": _without(
        "core.features.tiering.reconciling.reconciler",
        "self._is_late and not elected.follows_recovery",
        "True",
        "RecoveredLeaderSearchesFirst",
    ),
    "confirmed-by-the-third-replica": _without(
        "core.offline.completion",
        "epoch_ends[self._next_epoch] = AFTER_ALL_OFFSETS",
        "epoch_ends = {self._next_epoch: AFTER_ALL_OFFSETS}",
        "RepairConfirmsItsCopies",
    ),
    "diverged-without-a-batch": _without(
        "core.offline.completion", " and self._end.offset > self._log.start", "", "RepairContinuesTheLog"
    ),
    "repair-advises-emptying-the-only-voter": _without(
        "core.offline.repair", "why = NO_OTHER_VOTER", "pass", "SurvivorRebuildsTheQuorum"
    ),
    "repair-advises-erasing-the-only-copy": _without(
        "core.offline.repair",
        "why = METADATA_ELSEWHERE if",
        "why = 'other nodes have a copy: empty the directory of this node' if",
        "RepairRespectsOtherNodes",
    ),
    "first-leader-taken-for-the-only-voter": _without(
        "core.offline.voter_evidence", "self._founded_by_several = True", "pass", "RepairRespectsOtherNodes"
    ),
    "uploads-that-the-metadata-forgot": _without(
        "core.features.tiering.reconciling.reconciler",
        "if inventory is None or image.partition(partition) is None:",
        "if True:",
        "AckedSurvives",
    ),
    "restore-beyond-the-uploaded-end": _without(
        "core.offline.restore.holes", "data=run.data[:size]", "data=run.data", "RestoreIgnoresLeftovers"
    ),
    "emptied-only-on-the-survivor": _without(
        "core.features.tiering.reconciling.folders",
        "(manifest.offset, manifest.number) > (tier.end, tier.number)",
        "manifest.number > tier.number",
        "RecoveriesKeepCommittedUploads",
    ),
    "largest-timestamp-deleted-meanwhile": _without(
        "core.features.tiering.reading.lookup", "self._found = self._local =", "self._found =", "SearchesFollowTheirLog"
    ),
    "voter-with-a-garbled-epoch": _without(
        "core.metadata.loading", "if header.next_offset == log.end and", "if False and", "StepAllowed"
    ),
    "largest-timestamp-of-a-new-leader": _without(
        "core.requests.offsets",
        "if timestamp in (LATEST, MAX_TIMESTAMP):",
        "if timestamp == LATEST:",
        "LeaderReliesOnItsIsr",
    ),
    "fetched-with-the-former-epoch": _without(
        "core.cluster.registration",
        "self._broker.replicas.context.epoch = epoch",
        "if not self._broker.ready: self._broker.replicas.context.epoch = epoch",
        "StepAllowed",
        "AckedSurvives",
    ),
    "ineligible-after-a-misread-marker": _without(
        "core.log.recovery.recovery", "= was_clean or", "= states is not None or", "AckedSurvives"
    )._replace(later_fixes=(ELECTS_AT_ONCE,)),
    "marker-beside-the-original": _without(
        "core.offline.repair", "if has_replicas else", "if False else", "RepairConfirmsItsCopies"
    ),
    "repaired-beside-a-longer-log": _without(
        "core.offline.completion", "if end.offset < self._log.durable_end:", "if True:", "RepairContinuesTheLog"
    ),
    "manifest-before-its-segment": _without(
        "core.features.tiering.uploading.upload", "if self._puts:", "if False:", "RestoreComplete"
    ),
    "member-back-after-its-leave": _without(
        "core.features.groups.classic.rules", "had_members and not group.members", "False", "OffsetsExpireOnTime"
    ),
    "second-quorum-with-a-new-machine": _without(
        "core.raft.voting", "if _is_mistaken_for_a_static_voter(raft, part):", "if False:", "StaleLeaderResigns"
    ),
    "last-leader-with-the-shortest-log": _without(
        "core.controller.partitions.partitions", "back[0] if longest_log is None", "back[0] if True", "AckedSurvives"
    ),
    "journal-gone-before-the-sync": _without(
        "core.log.recovery.write_back", " and file in files:", " and False:", "QuarantineKeepsJournaledRecords"
    ),
    "journal-behind-a-read-error": _without(
        "core.log.recovery.write_back", "if self._directory.has_all_acknowledged:", "if True:", "AckedSurvives"
    ),
    "last-copy-behind-lost-metadata": _without(
        "core.offline.repair", "is_metadata and not self._metadata.complete", "is_metadata and False", "AckedSurvives"
    ),
    "led-beside-its-own-files": _without(
        "core.kernel.broker_publisher",
        "if partition is None or name == METADATA_LOG:",
        "if partition is None or partition.topic_id not in names:",
        "AckedSurvives",
        "CommittedStable",
        "CandidateCompleteness",
    )._replace(later_fixes=(ELECTS_AT_ONCE,)),
    "pause-taken-for-the-cause": _without(
        "core.features.groups.history.events", "if text != PAUSED:", "if True:", "HistoriesFollowOwners"
    ),
    "reader-without-its-tasks": _without(
        "core.features.groups.modern.membership",
        "not inheritance.keeps_assignment",
        "False",
        "StreamsGroupFollowsModel",
    ),
    "began-behind-a-lost-append": _without(
        "core.log.recovery.scanner", " and not is_tail:", ":", "JournalDamageIsToldFromTears"
    ),
    "beheaded-journal": _without(
        "core.log.recovery.recovery",
        "parsed.lacks_first_frame",
        "parsed.end == 0",
        "CommitFencedByGen",
        "EvictedForAReason",
        "NoDoubleOwnership",
    ),
    "batch-from-elsewhere": _without(
        "core.coordinator.replay",
        "not header.base_offset <= self.next < header.next_offset",
        "False",
        "KeyError",
        "AssertionError",
        "IndexError",
    ),
    "checked-too-slowly": _without(
        "core.metadata.raft_log", ", require_all=False", "", "NodeServes", "EveryoneFinishes"
    )._replace(later_fixes=(LAGGING_FETCHES_DO_NOT_WAIT,)),
    "copied-a-future-epoch": _without(
        "core.log.partition.following",
        "if leader_epoch > epoch_max:",
        "if False:",
        "EpochMonotone",
        "TruncationLeavesNoTrace",
    ),
    "copied-behind-old-records": _without(
        "core.log.recovery.recovery", "if log.quarantined:  # The scan ended", "if False:  #", "CommittedStable"
    ),
    "replaced-disk-founds-a-second-cluster": Relapse(FOUNDS_FROM_ITS_FILE, ("OneHistory",)),
    "larger-quorum-stops-a-sole-voter": _without(
        "core.metadata.admission",
        "self._report_other_history(peer, out)\n        elif",
        "self._host.halt('this node has founded a second cluster', out)\n        elif",
        "HaltsForAReason",
    ),
    "refusal-stops-a-running-broker": _without(
        "core.cluster.registration", "self._has_joined = True", "pass", "HaltsForAReason"
    ),
    "leader-stops-its-follower": _without(
        "core.raft.following", "raft.has_conflict = True", "raise AssertionError(to)", "AssertionError"
    ),
    "created-while-stopping": _without("core.node", " or self.broker.refuses_requests:", ":", "AckedTopicSurvives"),
    "cut-after-a-damaged-journal": _without(
        "core.log.recovery.scanner",
        "if self.directory.damaged_journal:",
        "if False:",
        "CommitFencedByGen",
        "EvictedForAReason",
    ),
    "delayed-heartbeat": _without(
        "core.features.groups.handlers.consumer_handlers",
        "if drops_delayed(broker, call, out):",
        "if False:",
        "NoDoubleOwnership",
    ),
    "clients-lock-out-nodes": _without(
        "core.connections.reserve",
        "if clients.has_peers or clients.is_used_by_nodes(listener) or",
        "if",
        "NodesAreAdmitted",
    ),
    "default-that-admits-no-client": _without(
        "core.config.values", " if name not in ADDRESS_LIMITS", "", "ConfigError"
    ),
    "default-retention-of-zero": _without(
        "core.config.values", "if name in _RETENTIONS and value == 0:", "if False:", "InvalidSettingsLeaveNoTrace"
    ),
    "default-local-retention-above-the-total": _without(
        "core.controller.topics.defaults", "if config.remote_storage_url:", "if False:", "InvalidSettingsLeaveNoTrace"
    ),
    "default-session-below-the-heartbeat": _without(
        "core.controller.brokers.brokers",
        "if request.has_invalid_defaults and",
        "if False and",
        "SettingsAreCheckedAtTheStart",
    ),
    "deleted-and-quarantined": _without(
        "core.log.commit.commit", "log.generation = next(self.generations)", "pass", "OvertakenReadsDoNoHarm"
    ),
    "deleted-into-a-batch": _without(
        "core.replica.follower",
        "if log.segments:\n                        self._reset_to(log.end, now, out)",
        "if log.segments:\n                        log.reset(first, now, out)",
        "HighWithinLog",
    ),
    "first-batch-never-copied": _without(
        "core.replica.follower", ", stays_empty=False", "", "BacklogEnds", "EveryoneFinishes"
    ),
    "disowned-while-stopping": _without(
        "core.metadata.raft_log", "if self.log.closed:", "if False:", "HaltsForAReason"
    )._replace(later_fixes=(CHANGES_FILES_BEHIND_THE_MARKER,)),
    "elected-while-writing": _without(
        "core.replica.leader", "self.log.end, self.log.written)", "self.log.end, self.log.end)", "EveryoneFinishes"
    ),
    "empty-heir": _without(
        "core.controller.partitions.partitions",
        "if node not in old.replicas]",
        "if False]",
        "CandidateCompleteness",
        "QuorumSuperset",
    ),
    "emptied-for-a-lost-disk": _unannounced(
        "core.replica.follower",
        "self.log.written))\n\n",
        "self.log.written))\n"
        "        if self.log.quarantined: self.advance_emptying(EmptyingEvent.LEADER_RESPONDED)\n\n",
        "CandidateCompleteness",
    ),
    "emptied-while-eligible": _unannounced(
        "core.requests.fetch.replica_view",
        "if lost and self._may_be_elected(broker, leader):",
        "if lost and _followers(leader).in_maximal_isr(self.node):",
        "CandidateCompleteness",
    ),
    "emptied-before-a-late-fetch": _without(
        "core.replica.progress", "return conn == self.conn", "return True", "CandidateCompleteness", "QuorumSuperset"
    ),
    "emptied-while-it-joined": _unannounced(
        "core.replica.follower", "self.emptying.informed is Informed.BOTH", "self.emptying_announced", "QuorumSuperset"
    ),
    "epoch-that-never-began": _without(
        "core.replica.replicas", "if log.latest_epoch > state.leader_epoch:", "if False:", "EpochMonotone"
    ),
    "expired-beyond-the-high": _without(
        "core.features.tiering.uploading.leader",
        "if retained <= self.leader.high_watermark:",
        "if True:",
        "LogStartWithinHw",
    ),
    "found-in-the-wrong-place": _without(
        "core.log.partition.reader", " <= max(offset, log.start)", "", "NeverWrongData"
    ),
    "gone-before-committed": _without(
        "core.features.groups.context.output", "code is ErrorCode.GROUP_ID_NOT_FOUND", "False", "CommittedOffsetKept"
    ),
    "guessed-instead-of-known": _without(
        "core.log.recovery.recovery",
        "bool(boot_id) and data == open_marker(boot_id)",
        "False",
        "CandidateCompleteness",
        "EveryoneFinishes",
    )._replace(later_fixes=(ELECTS_AT_ONCE, IGNORES_LOG_ENDS)),
    "killed-before-reading-its-epoch": _without(
        "core.controller.brokers.brokers",
        "image.last_served_epochs.get(old.node_id, old.epoch)",
        "old.epoch",
        "AckedSurvives",
    )._replace(later_fixes=(ELECTS_AT_ONCE,)),
    "tail-lost-while-rewritten": _without("core.log.recovery.write_back", "if tail:", "if False:", "AckedSurvives"),
    "frames-behind-a-misplaced-one": _without(
        "core.log.journal.journal", "if damaged else ascending", "if False else ascending", "DeletedStaysDeleted"
    ),
    "checkpoint-sync-made-void": _without(
        "core.log.journal.checkpoint", "log.generation != token.generation", "False", "FullDiskRecovers"
    ),
    "index-evicted-as-it-comes": _without(
        "core.log.segments.index_cache",
        "        self.size += size\n",
        "        self.size += size\n        self.landmarks_max = 0\n"
        "        while self.size > self.size_max:\n            self._advance_hand()\n",
        "LsoReachesHw",
        "EveryoneFinishes",
    ),
    "index-without-a-segment": _without(
        "core.log.recovery.recovery", "return False  # The process", "pass  # The process", "SegmentsCloseAndExpire"
    ),
    "indexes-evict-each-other": _without(
        "core.log.partition.reader",
        "at = reached if ",
        "log.committer.indexes.landmarks_max = 0; at = reached if False and ",
        "LsoReachesHw",
        "LoopsProgress",
    ),
    "shard-loads-evict-each-other": _without(
        "core.log.segments.index_cache",
        "self.landmarks_max = LANDMARKS_MAX",
        "self.landmarks_max = 0",
        "EveryoneFinishes",
    ),
    "leader-without-an-address": _without(
        "core.raft.raft", "endpoints and not previous_leader.endpoints", "False", "NodeServes", "EveryoneFinishes"
    ),
    "new-journal-too-soon": _without(
        "core.log.journal.recorder",
        "self.settled < self.sequence",
        "bool(self.in_flight)",
        "FlushedPrefixSurvives",
        "RecoveredIsPrefix",
    ),
    "old-copy-behind-a-torn-frame": _without(
        "core.log.recovery.revisions",
        "not _inside(base, bases, replayed)",
        "base not in replayed.files",
        "FlushedPrefixSurvives",
        "RecoveredIsPrefix",
    ),
    "raised-while-shrinking": _without(
        "core.controller.partitions.partitions", "changes.bump_partition_epoch(topic, number)", "pass", "QuorumSuperset"
    ),
    "ready-while-stopping": _without(
        "core.kernel.lifecycle", "if self.stage is Stage.STOPPING and not broker.ready:", "if False:", "StepAllowed"
    ),
    "mirror-of-a-rolled-back-source": _without(
        "core.features.mirroring.client.clusters", "self.topics[name].replicas == 1", "False", "MirrorNoticesARollback"
    ),
    "restore-commits-in-doubt": _without(
        "core.offline.restore.holes", "if left_out.aborted is None", "if False", "RestoreGoesPastDamage"
    ),
    "restore-leaves-a-commit-open": _without(
        "core.offline.restore.remote_log", "markers or ()", "()", "RestoreGoesPastDamage"
    ),
    "restore-aborts-in-silence": _without(
        "core.offline.restore.copied_log",
        "max(self.copy.end, self._lost_until)",
        "self.copy.end",
        "RestoreGoesPastDamage",
    ),
    "restore-ignores-a-later-index": _without(
        "core.offline.restore.holes", "and not transaction.may_have_ended", "and False", "RestoreGoesPastDamage"
    ),
    "compaction-copies-a-damaged-epoch": _without(
        "core.maintenance.compaction.streams",
        "epochs.at(max(first, start))",
        "epochs.at(first)",
        "DisturbedPassesLeaveNothing",
    ),
    "subscription-with-trailing-bytes": _without(
        "core.wire.structs", "None, whole=False", "None, whole=True", "MigrationKeepsOwners"
    ),
    "regex-never-resolved": _without(
        "core.features.groups.modern.consumer.regexes", "max(budget.left, 1)", "budget.left", "EveryoneFinishes"
    ),
    "registered-after-its-end": _without(
        "core.requests.brokers", "if restarts and ", "if False and ", "StepAllowed"
    )._replace(later_fixes=(KEEPS_OLD_CONNECTIONS,)),
    "removed-on-one-disk": _without(
        "core.raft.history",
        "self.entries[-2:] if self.current_at >= high_watermark",
        "[self.entries[-1], *([entry for entry in self.entries if entry[0] < high_watermark] or self.entries[:1])[-1:]]"
        " if True",
        "NodeServes",
        "EveryoneFinishes",
    ),
    "append-in-the-step-that-closes": _without(
        "sim.checkers.refinement.logs",
        'labels.append(("Stop", ()))\n        if removed:',
        'labels.insert(0, ("Stop", ()))\n        if removed:',
        "StepAllowed",
    ),
    "node-writes-dead-letters": _without(
        "sim.checkers.noted_causes", "in self._hosts and key != ApiKey.PRODUCE:", "in self._hosts:", "NotesAreTrue"
    ),
    "snapshot-at-a-claimed-address": _without(
        "core.raft.addresses",
        "if responder < NO_NODE and is_only_claimed",
        "if False and is_only_claimed",
        "NodeServes",
    ),
    "coordinator-without-enough-brokers": _without(
        "sim.operating.everyday", "too_few = ErrorCode.INVALID_REQUEST", "too_few = None", "RequestGranted"
    ),
    "snapshot-while-stopping": _without(
        "sim.checkers.refinement.quorum.snapshots",
        "self._download(member, snapshot)",
        'self._download(member, snapshot); member.log.closed and self.perform(member, "Install")',
        "StepAllowed",
    ),
    "starved-by-waiting-produces": _without(
        "core.connections.session",
        "return sum([call.size for call in self.calls if backlog.is_full(call.pool)]) > backlog.connection_bytes",
        "return backlog.is_full(backlog.released)",
        "OverloadSlowsClientsDown",
    ),
    "starved-without-a-session": _without(
        "core.replica.fetch_session_handler", "del self.positions[partition]", "pass", "EveryoneFinishes"
    ),
    "stopped-before-it-was-known": _without(
        "core.metadata.controller_tasks", "upto, *controller.image.live_brokers()", "upto", "StepAllowed"
    ),
    "time-lookup-across-a-cut": _without(
        "core.log.partition.lookup",
        "self._base = -1  # The log changed during the read",
        "self._end(None)  #",
        "TimeLookup",
    ),
    "time-lookup-at-a-flipped-length": _without(
        "core.log.partition.lookup", " or probe.at + at + header.size > file_end:", ":", "LoopsProgress"
    ),
    "time-lookup-denies-a-damaged-record": _without(
        "core.requests.offsets", "if leader.log.quarantined:", "if False:", "ReadersFindDamage"
    ),
    "remount-taken-for-damage": _without(
        "core.log.recovery.recovery",
        "if parsed.damaged or",
        "if parsed.garbled and directory.has_all_acknowledged or parsed.damaged or",
        "DamageIsReal",
    ),
    "restarted-just-after-a-jump": _without(
        "core.watchdog.peers", "body.clock_wait_ms, sent_at)", "body.clock_wait_ms, now.mono)", "AckedSurvives"
    )._replace(later_fixes=(Edit("odradek.core.watchdog.clock", "(NOTICE_MS + self", "(self"),)),
    "torn-taken-for-damaged": _without(
        "core.log.store", "self.committer.recorder.synced == 0", "False", "DamageIsReal"
    ),
    "fenced-within-its-session": _without(
        "core.cluster.registration",
        "heard >= since",
        "now.mono - heard < self._broker.config.broker_session_timeout_ms * MS // 2",
        "CommittedOffsetKept",
    )._replace(later_fixes=(ELECTS_AT_ONCE,)),
    "replaced-by-new-replicas": _without(
        "core.replica.leadership",
        "return silent if self.leader.under_min_isr",
        "return silent * (len(silent) >= self.leader.min_isr) if self.leader.under_min_isr",
        "CommittedOffsetKept",
    )._replace(later_fixes=(ELECTS_AT_ONCE,)),
    "undone-and-back": _without(
        "core.log.partition.log", "self.undone_epoch = self.epochs.latest", "pass", "CommittedStable"
    ),
    "undone-below-the-start": _without("core.node", "replica.undone(now, out)", "pass", "HighWithinLog"),
    "undone-in-a-new-segment": _without("core.log.partition.log", "(self.undone_removals or ", "(", "FullDiskRecovers"),
    "unfenced-before-it-knew": _without(
        "core.cluster.registration", "body.is_caught_up and ", "", "CommittedOffsetKept"
    ),
    "wiped-under-a-dead-leader": _without(
        "core.controller.partitions.partitions", "= catching_up.index(node) if", "= 0 if", "AckedSurvives"
    )._replace(later_fixes=(IGNORES_LOG_ENDS,)),
    "sole-voter-runs-in-a-loop": _without(
        "core.raft.raft", "max(retry_at, self.election_deadline(now))", "None", "RecoveredVoterLeads"
    ),
    "caught-up-while-behind": _without(
        "core.raft.leader", "self.leader_end_time.wall", "self.last_fetch_wall", "QuorumCommitsWithAMajority"
    ),
    "elected-beside-a-starting-broker": _without(
        "core.controller.partitions.comparison",
        "if len(logs) == len(state.replicas):",
        "if True:",
        "ElectionWaitsForStartingBrokers",
    ),
    "adopted-after-an-unclean-election": _without(
        "core.features.tiering.reconciling.reconciliation",
        "if not is_outdated and not self._contradicts_log(tier, now, out):",
        "if True:",
        "ReplacedUploadsAreNotAdopted",
    ),
    "damaged-journal-without-any-log": _without(
        "core.offline.survey", "if store.directory.may_lack_records and", "if False and", "ServiceReturns"
    ),
    "empty-after-an-unclean-election": _without(
        "core.requests.fetch.replica_view", "return self.node not in elr", "return False", "NewRecordsReachEveryReplica"
    ),
    "fetch-waits-at-a-dead-process": Relapse(KEEPS_OLD_FETCHES, ("EndOffsetIsServed", "EveryoneFinishes")),
    "damaged-journal-before-a-torn-one": _without(
        "core.log.recovery.recovery", "later.lacks_first_frame for", "False for", "NoDoubleOwnership"
    ),
    "partition-that-the-quorum-forgot": _without(
        "core.kernel.broker_publisher", "while len(topic.leaders) > count:", "while False:", "IndexError"
    ),
    "fenced-during-a-proxy-restart": Relapse(FENCES_WITHOUT_A_REFUSAL, ("FencedInTime", "HealthyLeaderStays")),
    "fenced-while-its-resolver-fails": _without(
        "core.cluster.host_names", "name.fresh_until = 0", "name.addresses = ()", "FencedByAFault", "HealthyLeaderStays"
    ),
    "fenced-after-a-pause-of-the-controller": _without(
        "core.controller.brokers.liveness", "session.ends + late", "session.ends", "HealthyLeaderStays"
    ),
    "woken-again-and-again": _without(
        "core.log.commit.commit",
        "(other := self.recorder.deferred.deadline)",
        "(other := 0 if self.recorder.deferred._frames else self.recorder.deferred.deadline)",
        "DeadlineMoves",
    ),
}
"""For each stored trace (the plan of a simulated run that once showed a bug), by name: the source edit that brings its
bug back, and the checks that may then fail."""


@contextmanager
def reverted(relapse: Relapse) -> Iterator[None]:
    """Revert a fix in this process for the duration of the block."""
    with ExitStack() as stack:
        for module, source in relapse.sources().items():
            stack.enter_context(edited(module, source))
        yield


def relapsed(relapse: Relapse, plan: Plan) -> Outcome:
    """Perform one run without the fix."""
    with reverted(relapse):
        return perform(plan, hashed=False)


def variants(name: str, plan: Plan, count: int) -> Iterator[Plan]:
    """Yield `count` copies of the plan of the stored trace `name`, each with another seed, and so with other delays and
    random choices. If `SCENES` has a function that arranges the faults for this trace's bug, it is applied to each."""
    for number in range(count):
        variant = attrs.evolve(plan, seed=f"{plan.seed.partition('~')[0]}~{number}")
        yield SCENES[name](variant) if name in SCENES else variant


def renewed(name: str, plan: Plan, tries: int) -> Plan | None:
    """A variant of the plan that reaches the bug, and passes with the fix."""
    relapse = RELAPSES[name]
    for variant in variants(name, plan, tries):
        if relapsed(relapse, variant).rule in relapse.rules and perform(variant, hashed=False).code == OK:
            return variant
    return None


def review(files: list[Path], tries: int) -> int:
    """Print for each trace whether it still reaches its bug. A trace that does not is replaced if one of `tries`
    variants does, and keeps its description. Returns 0 if every trace with a known bug reaches it."""
    worst = OK
    for file in files:
        relapse, plan = RELAPSES.get(file.stem), from_json(file.read_text())
        if relapse is None:
            verdict = "has no edit that takes its fix back"
        elif (outcome := relapsed(relapse, plan)).rule in relapse.rules:
            verdict = f"reaches its bug: {outcome.rule} at step {outcome.steps}"
        elif (again := renewed(file.stem, plan, tries)) is not None:
            file.write_text(to_json(again, about_from_json(file.read_text())))
            verdict = f"was renewed with the seed {again.seed}"
        else:
            worst, verdict = WRONG, f"DOES NOT reach its bug: {outcome.rule or 'it passes'} without the fix"
        print(f"{file.stem:<32} {verdict}", flush=True)
    return worst
