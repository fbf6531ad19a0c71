"""Events as traces show them."""

from odradek.core.events import Provided


def test_a_token_is_not_shown():
    assert repr(Provided("OUT", token="secret")) == "Provided('OUT')"
