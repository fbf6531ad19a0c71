"""The names of receipts."""

from random import Random

from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.reconciling.receipts import Receipt, parse_receipt
from odradek.core.types import TopicPartition

FOLDER = names.folder_of(bytes(range(16)), TopicPartition(b"t" * 16, 7), 1234)


def test_a_name_is_parsed_exactly_or_not_at_all():
    rng = Random(1)
    for _ in range(500):
        start, end = sorted(rng.getrandbits(rng.randint(1, 62)) for _ in range(2))
        receipt = Receipt(FOLDER, rng.getrandbits(20), start, end, rng.getrandbits(64))
        at = rng.randrange(len(receipt.text))
        changed = receipt.text[:at] + rng.choice(["", "0", "00", "-", ".", "/", "x", "\n"]) + receipt.text[at + 1 :]

        assert (parse_receipt(receipt.text), names.parse_name(receipt.text)) == (receipt, None)
        assert (parsed := parse_receipt(changed)) is None or parsed.text == changed
