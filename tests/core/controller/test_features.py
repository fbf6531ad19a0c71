"""Feature levels."""

from collections.abc import Callable
from typing import Any

import pytest

from odradek.core.controller.brokers import features
from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image
from odradek.core.errors import ErrorCode, Refused
from odradek.core.wire.brokers import (
    BrokerRegistrationRequestFeature,
    ControllerRegistrationRequest,
    ControllerRegistrationRequestFeature,
    ControllerRegistrationRequestListener,
)
from odradek.core.wire.features import FeatureUpdateKey, UpdateFeaturesRequest


@pytest.fixture
def cluster(cluster_of: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> Any:
    """A release that knows levels 3 to 5 of a feature, and a broker that knows up to 4."""
    monkeypatch.setattr(features, "FEATURES", {"f": (3, 5), "g": (1, 1)})
    monkeypatch.setattr(level, "FEATURE", "f")
    monkeypatch.setattr(level, "OLDEST", 3)
    made = cluster_of(0)
    made.join(0, features=(told("f", 1, 4), told("g", 1, 1)))
    return made


def told(name: str, low: int, high: int) -> BrokerRegistrationRequestFeature:
    return BrokerRegistrationRequestFeature(name=name, min_supported_version=low, max_supported_version=high)


def update(cluster: Any, *wanted: tuple[str, int], kind: int = 1, validate_only: bool = False) -> Any:
    keys = tuple(FeatureUpdateKey(feature=name, max_version_level=at, upgrade_type=kind) for name, at in wanted)
    request = UpdateFeaturesRequest(feature_updates=keys, validate_only=validate_only)
    return cluster.commit(cluster.controller.update_features(request, {"quorum": 1}))


@pytest.mark.parametrize(("controller", "broker", "agreed"), [(5, 5, 5), (4, 5, 4), (5, 4, 4)])
def test_a_new_cluster_has_the_highest_levels_that_all_its_nodes_support(
    cluster: Any, cluster_of: Callable[..., Any], controller: int, broker: int, agreed: int
) -> None:
    new = cluster_of(0)
    enrol(new, 7, 3, controller)
    first = new.registration(0, features=(told("f", 3, broker), told("g", 1, 1)))
    new.commit(new.controller.bootstrap(first))
    assert new.image.features == {"f": agreed, "g": 1}
    assert new.controller.bootstrap(first).records == ()


def test_a_cluster_of_which_only_the_levels_are_unknown_has_the_lowest(cluster: Any) -> None:
    """A voter that was added to a quorum of the first release has read no levels."""
    newcomer = cluster.registration(1, features=(told("f", 3, 5), told("g", 1, 1)))
    cluster.commit(cluster.controller.bootstrap(newcomer))
    assert cluster.image.features == {"f": 3, "g": 1}


def test_a_cluster_that_has_levels_gets_no_other_by_itself(cluster: Any) -> None:
    update(cluster, ("f", 4))
    assert cluster.controller.bootstrap(cluster.registration(0)).records == ()


def test_a_level_below_the_oldest_is_raised_although_a_stored_registration_lacks_that(cluster: Any) -> None:
    cluster.join(1, features=(told("f", 1, 2),))
    cluster.image.features["f"] = 2
    cluster.commit(cluster.controller.bootstrap(cluster.registration(0, features=(told("f", 3, 5),))))
    assert cluster.image.features == {"f": 3}


def test_a_controller_can_say_the_levels_again(cluster: Any) -> None:
    assert cluster.controller.rewrite_levels().records == ()
    update(cluster, ("f", 4), ("g", 1))
    before = cluster.image.copy()
    cluster.commit(cluster.controller.rewrite_levels())
    assert cluster.image == before


def test_a_level_is_raised_once_every_broker_knows_it(cluster: Any) -> None:
    assert [result.feature for result in update(cluster, ("f", 3), ("g", 1)).results] == ["f", "g"]
    update(cluster, ("f", 4), validate_only=True)
    assert cluster.image.features == {"f": 3, "g": 1}
    with pytest.raises(Refused, match="Broker 0 supports levels 1 to 4"):
        update(cluster, ("f", 5))
    update(cluster, ("f", 4))
    before = len(cluster.log)
    update(cluster, ("f", 4))
    assert len(cluster.log) == before


@pytest.mark.parametrize(
    ("wanted", "kind", "words"),
    [
        ([("g", 1), ("x", 1)], 1, "This release does not have the feature"),
        ([("g", 1), ("quorum", 0)], 1, "is never lowered"),
        ([("g", 1), ("f", 6)], 1, "supports levels 3 to 5"),
        ([("f", 0)], 3, "supports levels 3 to 5"),
        ([("f", 3)], 2, "never lowered"),
        ([("g", 1)], 2, "Can't downgrade to a newer version"),
    ],
)
def test_a_level_that_cannot_be_is_refused(cluster: Any, wanted: Any, kind: int, words: str) -> None:
    update(cluster, ("f", 4))
    with pytest.raises(Refused, match=words) as caught:
        update(cluster, *wanted, kind=kind)
    assert caught.value.code is ErrorCode.INVALID_UPDATE_VERSION
    assert cluster.image.features == {"f": 4}


@pytest.mark.parametrize("kind", [1, 2, 3])
def test_a_tool_may_name_features_that_need_no_change(cluster: Any, kind: int) -> None:
    """`kafka-features` names all that it knows: those that this release does not have at level 0, "not used"."""
    update(cluster, ("f", 4))
    reply = update(cluster, ("f", 4), ("x", 0), ("quorum", 1), kind=kind)
    assert [(result.feature, result.error_code) for result in reply.results] == [("f", 0), ("x", 0), ("quorum", 0)]
    assert cluster.image.features == {"f": 4}


def enrol(cluster: Any, node: int, low: int, high: int) -> None:
    feature = ControllerRegistrationRequestFeature(name="f", min_supported_version=low, max_supported_version=high)
    listener = ControllerRegistrationRequestListener(name="CONTROLLER", host="h", port=9093)
    request = ControllerRegistrationRequest(
        controller_id=node, incarnation_id=bytes([high] * 16), listeners=(listener,), features=(feature,)
    )
    cluster.commit(cluster.controller.register_controller(request))


def test_a_controller_that_may_lead_later_must_know_a_level_too(cluster: Any) -> None:
    update(cluster, ("f", 3))
    enrol(cluster, 7, 3, 3)
    with pytest.raises(Refused, match="Controller 7 supports levels 3 to 3"):
        update(cluster, ("f", 4))
    enrol(cluster, 7, 3, 4)
    update(cluster, ("f", 4))
    copy = Image("c")
    for record in cluster.image.records():
        copy.apply(record)
    assert copy.controllers == cluster.image.controllers == cluster.image.copy().controllers
    assert [controller.features for controller in copy.controllers.values()] == [(("f", 3, 4),)]


def test_a_node_that_is_down_keeps_a_level_from_being_raised(cluster: Any) -> None:
    cluster.join(1, features=(told("f", 3, 5), told("g", 1, 1)))
    cluster.fence(0)
    with pytest.raises(Refused, match="Broker 0, which is down, supports levels 1 to 4"):
        update(cluster, ("f", 5))
    cluster.commit(cluster.controller.unregister_broker(0))
    update(cluster, ("f", 5))
