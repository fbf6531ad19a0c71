"""These tests check that what the previous release offered to programs is still there.

They compare what `surface.py` prints for both releases. Other suites test the behaviour.
"""

import json
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from odradek.core.config.values import check_topic_settings, parse_broker
from tests.released.surface import surface
from tests.support.releases import PREVIOUS_CODE, running

HERE = Path(__file__).parent
TIMEOUT_S = 60
PRESENT = surface()


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """What the previous release says of itself."""
    *command, _ = running(str(PREVIOUS_CODE), tmp_path_factory.mktemp("release"))
    done = subprocess.run([*command, str(HERE / "surface.py")], stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S)
    return json.loads(done.stdout)


def missing(before: Mapping[str, Mapping[str, bool]], now: Mapping[str, Mapping[str, bool]]) -> list[str]:
    """Calls that no longer work: of what is gone, with an argument that is gone, or without one that is needed now."""
    gone = [f"{name}({argument})" for name in before for argument in before[name] if argument not in now.get(name, {})]
    needed = [
        f"{name}({argument}) is needed"
        for name in before
        for argument, must in now.get(name, {}).items()
        if must and not before[name].get(argument, False)
    ]
    return [name for name in before if name not in now] + gone + needed


def test_every_command_has_the_options_that_it_had(earlier: Any) -> None:
    now = PRESENT["commands"]
    assert {words: sorted({*options} - {*now.get(words, ())}) for words, options in earlier["commands"].items()} == {
        words: [] for words in earlier["commands"]
    }


def test_brokers_of_tests_and_nodes_are_made_and_used_as_before(earlier: Any) -> None:
    assert missing(earlier["calls"], PRESENT["calls"]) == []
    assert sorted({*earlier["members"]} - {*PRESENT["members"]}) == []


def test_each_effect_has_the_fields_that_it_had(earlier: Any) -> None:
    assert missing(earlier["effects"], PRESENT["effects"]) == []


def test_every_setting_that_was_accepted_still_is(earlier: Any) -> None:
    for kind in ("broker settings", "topic settings"):
        assert sorted({*earlier[kind]} - {*PRESENT[kind]}) == []
    for name, value in earlier["broker settings"].items():
        parse_broker({} if value is None else {name: value})
    for name, value in earlier["topic settings"].items():
        check_topic_settings({} if value is None else {name: value}, parse_broker({}), internal=False)
