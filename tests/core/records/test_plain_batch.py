"""The record kernel's check of a whole batch accepts only what the full validation accepts unchanged."""

from random import Random

import pytest

from odradek.core.records.batch import HEADER_BYTES, Header, pack, parse, seal
from odradek.core.records.build import Record, build
from odradek.core.records.validate import UNDECIDED, Rules, accept, quick_check
from tests.support.kernels import installed, interpreted

NOW_MS = 1_000_000
RULES = Rules(max_message_bytes=120, after_max_ms=10)


def random_batch(rng):
    """Return a batch that may have a changed header field, a flipped bit or a wrong size."""
    times = [rng.choice((NOW_MS, NOW_MS, NOW_MS + 10, NOW_MS + 11, -1, -2)) for _ in range(rng.randint(1, 3))]
    records = [Record(offset, time, None, rng.randbytes(rng.randrange(30))) for offset, time in enumerate(times)]
    producer = rng.choice(({}, {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}))
    batch = bytearray(build(records, **producer))
    if rng.random() < 0.6:
        field = rng.choice([name for name in Header._fields if name not in ("length", "crc")])
        batch[:HEADER_BYTES] = pack(parse(batch)._replace(**{field: rng.choice((-128, -2, -1, 0, 1, 2, 8, 16, 32))}))
    if rng.random() < 0.3:
        batch[rng.randrange(12, len(batch))] ^= 1 << rng.randrange(8)
    seal(batch)
    if rng.random() < 0.2:
        batch[rng.randrange(len(batch))] ^= 1
    return bytes(batch[: rng.randrange(len(batch))] if rng.random() < 0.05 else batch)


def test_both_kernels_accept_only_valid_batches():
    rng = Random(1)
    accepted = 0
    for _ in range(3000):
        batch = random_batch(rng)
        bounds = (RULES.max_message_bytes, NOW_MS + RULES.after_max_ms, rng.choice((2, 32)))

        checked = installed.check_plain_batch(batch, *bounds, installed.RecordWalk)

        assert checked == interpreted.check_plain_batch(batch, *bounds, interpreted.RecordWalk)
        if checked is not None:
            accepted += 1
            assert accept(batch, RULES, NOW_MS) == (checked[0], batch, (), None)
    assert accepted > 300


@pytest.mark.parametrize("rule", ["keys_required", "schema_prefixes", "record_bytes_max", "target", "before_max_ms"])
def test_a_rule_about_single_records_is_left_to_the_full_validation(rule):
    batch = build([Record(0, NOW_MS, None, b"value")])

    assert quick_check(batch, Rules(), NOW_MS, 0) == (parse(batch), 1)
    assert quick_check(batch, Rules(**{rule: 1}), NOW_MS, 0) == (parse(batch), UNDECIDED)
