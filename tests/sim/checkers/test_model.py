"""What must be true of the records."""

from contextlib import nullcontext

import pytest

from odradek.sim.checkers.model import Model, Payload, read_payload
from odradek.sim.world import Violation, World

FIRM, LOOSE, BRIEF = ("firm", 0), ("loose", 0), ("brief", 0)


@pytest.fixture
def model():
    model = Model(World("1"), beyond=False)
    model.expect(FIRM, survives_power=True, shrinks=False, judged=True)
    model.expect(LOOSE, survives_power=False, shrinks=False, judged=False)
    model.expect(BRIEF, survives_power=True, shrinks=True, judged=False)
    return model


def acked(model, place, base, *texts, once=False):
    model.ack(place, base, list(texts), since=model.moment(place), committed=True, once=once)


def broken(rule):
    return pytest.raises(Violation, match=f"^{rule}:")


def test_a_payload_is_read_back_and_a_changed_one_is_not():
    payload = Payload("p1-7", 40)

    assert read_payload(payload.bytes) == payload
    assert read_payload(payload.bytes[:-1] + b"?") is None
    assert read_payload(b"nonsense") is None
    assert read_payload(None) is None


def test_an_offset_that_was_acknowledged_holds_that_record_for_ever(model):
    model.send(FIRM, {"a": 0, "b": 0})
    acked(model, FIRM, 0, "a")

    with broken("LogEqualsModel"):
        acked(model, FIRM, 0, "b")


def test_an_offset_that_was_read_holds_that_record_for_ever(model):
    model.send(FIRM, {"a": 0, "b": 0})
    model.read(FIRM, 0, "a", 0)

    with broken("LogEqualsModel"):
        acked(model, FIRM, 0, "b")


def test_nobody_reads_what_nobody_sent_there(model):
    model.send(LOOSE, {"a": 0})

    with broken("Phantom"):
        model.read(FIRM, 0, "a", 0)


def test_a_record_keeps_the_time_that_its_client_gave_it(model):
    model.send(FIRM, {"a": 7, "b": 5})
    model.read(FIRM, 0, "a", 7)

    with broken("NeverWrongData"):
        model.read(FIRM, 1, "b", 7)


def test_an_idempotent_record_has_one_offset(model):
    model.send(FIRM, {"a": 0})
    acked(model, FIRM, 0, "a", once=True)
    acked(model, FIRM, 0, "a", once=True)

    with broken("NoDuplicate"):
        acked(model, FIRM, 3, "a", once=True)


def test_what_was_acknowledged_is_there_at_the_end(model):
    model.send(FIRM, {"a": 0})
    acked(model, FIRM, 0, "a")

    model.check_complete(FIRM, 0, {0: "a"})
    with broken("AckedSurvives"):
        model.check_complete(FIRM, 0, {})


def test_a_power_cut_may_take_what_was_not_promised_and_nothing_else(model):
    model.send(FIRM, {"a": 0})
    model.send(LOOSE, {"b": 0})
    acked(model, FIRM, 0, "a")
    acked(model, LOOSE, 0, "b")

    model.power_cut(elsewhere=False)

    model.check_complete(LOOSE, 0, {})
    with broken("AckedSurvives"):
        model.check_complete(FIRM, 0, {})


def test_an_answer_that_was_under_way_during_a_loss_says_nothing(model):
    model.send(LOOSE, {"b": 0})
    since = model.moment(LOOSE)
    model.power_cut(elsewhere=False)

    model.ack(LOOSE, 0, ["b"], since=since, committed=True, once=True)

    assert not model.partitions[LOOSE].acked


@pytest.mark.parametrize(("is_power_cut", "committed"), [(True, False), (True, True), (False, False)])
def test_a_late_response_may_name_a_used_offset_only_with_acks_1_and_after_a_power_cut(model, is_power_cut, committed):
    model.send(FIRM, {"late": 0, "later": 0})
    since = model.moment(FIRM)
    if is_power_cut:
        model.power_cut(elsewhere=False)
    acked(model, FIRM, 0, "later")

    with nullcontext() if is_power_cut and not committed else broken("LogEqualsModel"):
        model.ack(FIRM, 0, ["late"], since=since, committed=committed, once=False)


def test_a_leader_that_has_not_heard_of_its_successor_need_not_know_what_came_after(model):
    model.send(FIRM, {"a": 0, "b": 0})
    model.led(FIRM, "n1", 1)
    acked(model, FIRM, 0, "a")
    model.led(FIRM, "n2", 2)
    acked(model, FIRM, 1, "b")

    assert model.demanded(FIRM, "n1").offsets == {0}
    assert model.demanded(FIRM, "n2").offsets == {0, 1}
    model.first_since(FIRM, 1, -1, model.demanded(FIRM, "n1").offsets)


def test_what_was_known_when_its_successor_began_a_leader_must_know_for_ever(model):
    model.send(FIRM, {"a": 7, "b": 7})
    model.led(FIRM, "n1", 1)
    acked(model, FIRM, 0, "a")
    for epoch in (2, 3):
        model.led(FIRM, "n2", epoch)
    with broken("TimeLookup"):
        model.first_since(FIRM, 7, -1, model.demanded(FIRM, "n1").offsets)

    model.led(FIRM, "n1", 4)
    acked(model, FIRM, 1, "b")
    assert model.demanded(FIRM, "n1").offsets == {0, 1}


def test_an_election_that_is_heard_of_late_does_not_make_the_one_before_know_more(model):
    model.send(FIRM, {"a": 0})
    model.led(FIRM, "n1", 1)
    model.led(FIRM, "n3", 3)
    acked(model, FIRM, 0, "a")
    model.led(FIRM, "n2", 2)

    assert model.demanded(FIRM, "n1").offsets == set()


def test_what_a_power_cut_took_is_demanded_of_nobody(model):
    model.send(LOOSE, {"a": 0})
    acked(model, LOOSE, 0, "a")
    for epoch, node in enumerate(("n1", "n2")):
        model.led(LOOSE, node, epoch)

    model.power_cut(elsewhere=False)

    assert model.demanded(LOOSE, "n1") == (set(), 0)


def test_a_log_that_nobody_cuts_begins_at_zero(model):
    model.check_complete(BRIEF, 5, {})
    with broken("LogEqualsModel"):
        model.check_complete(FIRM, 5, {})


def test_a_high_watermark_does_not_go_back(model):
    model.check_high_watermark(FIRM, 5, known_at_request=0, listed=False)
    model.check_high_watermark(FIRM, 4, known_at_request=3, listed=False)

    with broken("HwMonotone"):
        model.check_high_watermark(FIRM, 4, known_at_request=5, listed=False)


def test_a_record_keeps_the_append_time_that_its_acknowledgement_gave(model):
    model.partitions[FIRM].has_append_time = True
    model.send(FIRM, {"a": 7, "b": 7})
    model.appended_at(FIRM, ["a", "b"], 50)

    model.read(FIRM, 0, "a", 50)
    with pytest.raises(Violation, match="had the timestamp 50, and now 7"):
        model.read(FIRM, 1, "b", 7)
