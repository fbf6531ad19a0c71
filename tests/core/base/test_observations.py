"""An observation travels from any part of a node to the findings of health."""

from odradek.core.base.observations import FAULT_OBSERVED, FAULT_OVER, OBSERVATIONS_MAX, FaultKind, Observed
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.tools.health.evidence import NodeEvidence, parse_state
from odradek.io.tools.health.machines import machine_faults
from tests.support.lab import Lab

SMOKE = FaultKind("smoke", "Replace the machine.")


def observe(lab, node, lasts_ms=1000):
    lab.act(lambda now, out: out.emit(Observed(node, SMOKE, "smokes", lasts_ms)))


def findings(lab, observers=(1,)):
    state = parse_state(bytes(lab.connect().request(DescribeNodeStateRequest()).state).decode())
    return list(machine_faults([NodeEvidence(node, None, state=state) for node in observers]))


def test_a_fault_is_logged_once_and_reported_until_it_expires():
    lab = Lab().boot()
    for _ in range(2):
        observe(lab, 3)
        lab.sleep(900)

    (finding,) = findings(lab, observers=(1, 2))
    lab.sleep(100)

    assert finding[1:4] == ("node 3 smokes (smoke, observed by nodes 1, 2)", SMOKE.advice, [3])
    assert not findings(lab)
    assert [note.text for note in lab.notes if "fault" in note.fields] == [FAULT_OBSERVED, FAULT_OVER]


def test_the_oldest_observation_leaves_a_full_table_and_any_can_be_ended():
    lab = Lab().boot()
    for node in range(OBSERVATIONS_MAX + 1):
        observe(lab, node)
    observe(lab, 1, lasts_ms=0)

    assert [finding.nodes[0] for finding in findings(lab)] == list(range(2, OBSERVATIONS_MAX + 1))
