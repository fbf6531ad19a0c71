"""This module defines the broker settings of log compaction, with Kafka's names and defaults.

Invariant: every value that an earlier release accepted and stored is still in range.
"""

from odradek.core.config.setting import LONG_MAX, ConfigType, Setting

_INT, _LONG, _DOUBLE = ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE

CLEANER = (
    Setting("log.cleaner.enable", ConfigType.BOOLEAN, "true", "Whether this node compacts its logs."),
    *(
        Setting(f"log.cleaner.{name}", kind, str(value), documentation, 0, dynamic=True)
        for name, kind, value, documentation in (
            ("backoff.ms", _LONG, 15_000, "Milliseconds between two searches for a log to compact."),
            ("dedupe.buffer.size", _LONG, 134_217_728, "Bytes of the key map of one pass; a key takes 24."),
            ("delete.retention.ms", _LONG, 86_400_000, "Default of the topic setting delete.retention.ms."),
            ("io.buffer.load.factor", _DOUBLE, 0.9, "How full the key map may get; from 0.1 to 0.95 has an effect."),
            ("io.buffer.size", _INT, 524_288, "Bytes that compaction reads or writes at once."),
            (
                "io.max.bytes.per.second",
                _DOUBLE,
                "1.7976931348623157E308",
                "Bytes per second that compaction may read and write together.",
            ),
            ("max.compaction.lag.ms", _LONG, LONG_MAX, "Default of the topic setting max.compaction.lag.ms."),
            ("min.cleanable.ratio", _DOUBLE, 0.5, "Default of the topic setting min.cleanable.dirty.ratio."),
            ("min.compaction.lag.ms", _LONG, 0, "Default of the topic setting min.compaction.lag.ms."),
        )
    ),
)

STRICTER = {
    row.name: row._replace(minimum=least, maximum=most)
    for name, least, most in (("max.compaction.lag.ms", 1, None), ("min.cleanable.ratio", 0, 1))
    for row in CLEANER
    if row.name == f"log.cleaner.{name}"
}
"""The definitions of the cleaner settings for which Kafka's range is narrower than what earlier releases of Odradek
accepted, by name. They apply to values that a client sets now, so that stored values stay valid."""
