"""These planted bugs are for the walkthroughs about the mirror."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

MIRROR: Final = "features.mirroring.client."
MIRRORED: Final = "features.mirroring.broker."

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WM1", "MirrorCopiesRecords", "the log start is not copied", MIRROR + "flow",
        "max(copy.source_start, partition.log_start_offset)", "copy.source_start"),
    bug("WM2", "MirrorReportsProgress", "an idle copy seems to lag", MIRROR + "copies",
        "self.copied >= self.source_end", "self.copied > self.source_end"),
    bug("WM3", "MirrorFollowsTopics", "excluded topics are copied", MIRROR + "state",
        "return wanted and not", "return wanted or not"),
    bug("WM4", "MirrorCopiesSettings", "inherited settings of the disk are copied", MIRROR + "settings",
        "and not own", "and False"),
    bug("WM5", "MirrorCopiesOffsets", "a group that has consumed at the target is moved back", MIRROR + "groups",
        "and not here.joined", ""),
    bug("WM6", "MirrorCopiesShareGroups", "a share group skips its unfinished records", MIRROR + "groups",
        "mark.lag == 0", "mark.lag >= 0"),
    bug("WM7", "NewerMirrorTakesOver", "a fenced mirror retries for ever", MIRROR + "topics",
        "mirror.generation > topic.generation", "False"),
    bug("WM8", "MirrorStopsAtDivergence", "a copy goes on after its source was truncated", MIRROR + "joining",
        "if cut != NO_OFFSET", "if False"),
    bug("WM9", "MirrorCopiesAnew", "a copy waits for records that the source has deleted", MIRROR + "joining",
        "(copy.is_empty or copy.out_of_range)", "copy.is_empty"),
    bug("WM10", "MirrorMissesNoTombstone", "gaps are not noticed", MIRROR + "copies", "holes = True", "pass"),
    bug("WM11", "CopyRefusesChanges", "any client may change a copy", "requests.mirror_guard",
        "call.client_id not in CLIENT_IDS", "False"),
    bug("WM12", "PromotionWaits", "a promotion does not wait for a quiet source", MIRROR + "promotion",
        ">= self.plan.quiet_ms * MS", ">= 0"),
    bug("WM13", "PromotionCompares", "the last batch is not compared", MIRROR + "last_batches",
        "found.append(partition)", "pass"),
    bug("WM14", "PromotionCopiesTheRest", "a promotion copies no settings", MIRROR + "promotion",
        "yield from self._write_settings(names)", "pass"),
    bug("WM15", "PromotionRenewsOffsets", "copied offsets expire soon after a promotion", MIRROR + "groups",
        "if renew and", "if False and"),
    bug("WM16", "ForcedPromotionAborts", "a forced promotion commits open transactions", MIRRORED + "sealing",
        "producer.epoch, False", "producer.epoch, True"),
    bug("WM17", "LateMirrorIsFenced", "an older mirror may append", MIRRORED + "appending",
        "generation != known.generation", "False"),
    bug("WM18", "MirrorCopiesOffsets", "an offset is committed beyond the copy", MIRROR + "groups",
        "), copied[partition]),", "), copied[partition] + 1),", "OffsetsWithinCopy"),
    bug("WM19", "MirrorCopiesSettings", "settings are written to the source", MIRROR + "topics",
        "change_values(state.target", "change_values(state.source", "MirrorOnlyReadsSource"),
    bug("WM20", "CopyWaitsForItsReplicas", "a log is sealed without its replicas", MIRRORED + "sealing",
        "is_ready(log):\n            return False", "is_ready(log):\n            return True"),
    bug("WM21", "MirrorKeepsGaps", "a gap at the end of a log is not filled", MIRRORED + "appending",
        "batches.fill(leader, self.request.fill_to, now, out)", "pass"),
    bug("WM22", "PromotionWarns", "late records are not reported", MIRROR + "promotion",
        "log.high_watermark > observation", "log.high_watermark < observation"),
    bug("WM23", "CopyKeepsToItsSource", "the id of the source cluster is not compared", MIRROR + "topics",
        "if source.id != cluster_id", "if False"),
)
# fmt: on
