import pytest
from kio.schema.errors import ErrorCode as Theirs

from odradek.core.errors import Broken, ErrorCode, Refused


def named_by_kio() -> list[tuple[str, int]]:
    return [(error.name.upper(), error.value) for error in Theirs]


@pytest.mark.parametrize(("name", "number"), named_by_kio())
def test_a_code_has_the_number_that_others_know_it_by(name: str, number: int) -> None:
    assert ErrorCode(number).name == name


def test_every_number_is_there_once_and_none_is_left_out() -> None:
    assert [code.value for code in ErrorCode] == list(range(-1, len(ErrorCode) - 1))


def test_a_refusal_says_its_code_and_what_was_wrong() -> None:
    assert str(Refused(ErrorCode.INVALID_CONFIG, "x is 3")) == "INVALID_CONFIG: x is 3"
    bare = Refused(ErrorCode.INVALID_CONFIG)
    assert (str(bare), bare.code, bare.message) == ("INVALID_CONFIG", ErrorCode.INVALID_CONFIG, None)


def test_a_bug_is_never_taken_for_a_refusal() -> None:
    assert not issubclass(Broken, Refused)
    assert not issubclass(Refused, Broken)
