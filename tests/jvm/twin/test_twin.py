"""The pinned seeds of every story give the same answers on Kafka and on Odradek, but for the accepted differences."""

import functools

import pytest

from odradek.core.features.installed import CLIENT_APIS
from odradek.core.wire.registry import APIS, OWN_KEYS
from tests.jvm.twin.differences import expected_patterns
from tests.jvm.twin.pair import Pair
from tests.jvm.twin.stories import STORIES

PINNED = [(name, seed) for name, story in STORIES.items() for seed in range(story.seeds)]


@pytest.fixture(scope="module", params=[False, True], ids=["default", "emulating"])
def pair(request):
    with Pair(emulates=request.param) as running:
        yield running


@pytest.fixture(scope="module")
def unexplained(pair):
    """Runs each seed of a story once, for the first test that needs it."""
    return functools.cache(pair.unexplained)


@pytest.fixture
def after_all_stories(pair, unexplained):
    for story, seed in PINNED:
        unexplained(story, seed)
    return pair


@pytest.mark.parametrize(("story", "seed"), PINNED)
def test_odradek_answers_as_kafka_does(pair, unexplained, story, seed):
    found = [f"{line}\n    {request}" for line, request in unexplained(story, seed).items()]

    command = f"python -m tests.jvm.twin {seed} {story} -v{' --emulate' * pair.emulates}"
    assert not found, "\n".join([*found, f"To see all requests: {command}"])


def test_every_served_api_is_compared(after_all_stories):
    compared = {api for api, _ in after_all_stories.asked}

    assert {APIS[key].name for key in CLIENT_APIS if key < OWN_KEYS} - compared == set(), (
        "ask for it in a story: tests/jvm/twin/README.md"
    )


def test_every_accepted_difference_still_occurs(after_all_stories):
    patterns = expected_patterns(after_all_stories.emulates)
    unmatched = [pattern for pattern in patterns if not after_all_stories.matched[pattern]]

    assert unmatched == [], "remove it from differences.toml, or add a request that shows it to stories/examples.py"
