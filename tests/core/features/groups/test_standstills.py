from odradek.core.features.groups.history.standstills import Standstills

ONE = [("t", 0)]


def test_a_standstill_lasts_from_the_first_stop_to_the_next_assignment():
    table = Standstills()
    table.assign("a", ONE, 0)
    table.stop("a", ONE, 10, "first", release=False)
    table.stop("a", ONE, 20, "second", release=True)
    table.assign("b", ONE, 50)
    table.stop_all("b", 60, "third", release=False)
    table.resume_owned(65)

    it = table.partitions["t", 0]
    assert (it.count, it.last_ms, it.longest_ms, it.total_ms, it.cause) == (2, 5, 40, 45, "third")
    assert list(table.owned) == ["b"]


def test_the_old_owner_may_be_reported_after_the_new_one():
    table = Standstills()
    table.assign("b", ONE, 0)
    table.stop("a", ONE, 0, "moved", release=True)

    assert (table.partitions["t", 0].owner, table.partitions["t", 0].since) == ("b", None)


def test_a_clock_that_is_set_back_makes_no_negative_duration():
    table = Standstills()
    table.stop("a", ONE, 100, "moved", release=True)
    table.assign("b", ONE, 0)

    assert table.partitions["t", 0].total_ms == 0
