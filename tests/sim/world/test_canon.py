"""The canonical text of values in a trace."""

from odradek.core.effects import Append
from odradek.core.log.config import Durability
from odradek.sim.world.canon import canonical_text


def test_equal_bytes_are_spelled_alike_whatever_holds_them():
    data = b"\x00\x01\xff"

    assert canonical_text(data) == canonical_text(bytearray(data)) == canonical_text(memoryview(data)) == "0001ff"


def test_long_bytes_are_told_apart_by_their_checksum():
    assert canonical_text(b"a" * 100) != canonical_text(b"b" * 100)
    assert canonical_text(b"a" * 100).startswith("100b~")


def test_an_effect_is_spelled_with_all_its_fields():
    assert canonical_text(Append("f", (b"x",), 7)) == "Append('f',(78),7,False)"


def test_an_enum_is_spelled_by_its_name_and_text_without_the_locale():
    assert canonical_text(Durability.SYNC) == "SYNC"
    assert canonical_text("ä") == "'\\xe4'"


def test_an_object_without_a_spelling_is_named_by_its_type_never_by_its_address():
    assert canonical_text(object()) == "<object>"
