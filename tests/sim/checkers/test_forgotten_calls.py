"""A request that a handler forgets fails the run in the step that has received it."""

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.relapses import Relapse, relapsed
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.run import OK, perform

FORGETS_TO_LEAVE = Edit(
    "odradek.core.features.groups.handlers.group_handlers", "shard.leave(body, call.version, ticket, now, step)", "pass"
)


def plan_with_waiting_requests():
    scene = Scene("forgotten", 1, 4000)
    scene.client("plain", 100, ops=10)
    scene.client("admin", 100, ops=5, acts=["delete_records"])
    group = {"group": "g1", "instance": "", "session_ms": 2000, "rebalance_ms": 2000, "leaves": 2, "vanish": 0.0}
    scene.client("member", 100, ops=20, **group)
    return scene.plan


def test_a_forgotten_request_fails_at_once():
    outcome = relapsed(Relapse(FORGETS_TO_LEAVE, ()), plan_with_waiting_requests())

    assert outcome.rule == "RequestAnswered"
    assert "neither responded to LeaveGroup" in outcome.what


def test_requests_that_wait_are_not_taken_for_forgotten():
    outcome = perform(plan_with_waiting_requests(), hashed=False)

    assert outcome.code == OK, outcome.what
