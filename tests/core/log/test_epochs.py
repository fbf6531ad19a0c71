"""Where leader epochs begin and end (KIP-101, KIP-279)."""

from odradek.core.log.segments.epochs import Epochs


def test_epochs_and_starts_ascend_and_older_ones_are_ignored() -> None:
    epochs = Epochs(((0, 0), (3, 10)))
    epochs.assign(2, 20)
    epochs.assign(3, 30)
    assert epochs.entries == ((0, 0), (3, 10))
    assert epochs.latest == 3


def test_an_epoch_without_records_gives_way() -> None:
    epochs = Epochs(((1, 0), (2, 5)))
    epochs.assign(4, 5)
    assert epochs.entries == ((1, 0), (4, 5))


def test_the_epoch_of_an_offset_is_the_last_that_began_before_it() -> None:
    epochs = Epochs(((1, 3), (4, 8)))
    assert [epochs.at(offset) for offset in (2, 3, 7, 8, 99)] == [-1, 1, 1, 4, 4]


def test_an_epoch_ends_where_the_next_begins_and_the_latest_at_the_end() -> None:
    epochs = Epochs(((1, 3), (4, 8)))
    answers = [epochs.end_offset_for(epoch, 12) for epoch in (-1, 0, 1, 2, 4, 5)]
    assert answers == [(-1, -1), (0, 3), (1, 8), (1, 8), (4, 12), (-1, -1)]
    assert Epochs().end_offset_for(0, 5) == (-1, -1)


def test_cutting_the_end_drops_epochs_that_begin_there_or_behind() -> None:
    epochs = Epochs(((1, 0), (2, 5), (3, 9)))
    epochs.cut_end(5)
    assert (epochs.entries, epochs.latest) == (((1, 0),), 1)
    epochs.cut_end(0)
    assert (epochs.entries, epochs.latest) == ((), -1)


def test_cutting_the_start_moves_the_epoch_that_holds_it() -> None:
    epochs = Epochs(((1, 0), (2, 5), (3, 9)))
    epochs.cut_start(7)
    assert epochs.entries == ((2, 7), (3, 9))
    epochs.cut_start(3)
    assert epochs.entries == ((2, 7), (3, 9))


def test_epoch_zero_counts_like_any_other() -> None:
    epochs = Epochs()
    epochs.assign(0, 0)
    assert epochs.end_offset_for(0, 4) == (0, 4)
    epochs.cut_all()
    assert (epochs.entries, epochs.latest) == ((), -1)
