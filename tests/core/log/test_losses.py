"""The file in which a node lists the records that elections gave up."""

from odradek.core.log.files.losses import Loss, LossList, decode


def test_the_list_is_read_back_and_a_torn_one_is_recognised():
    losses = LossList()
    losses.by_number[7] = Loss(7, "t", 0, 2, 5, 1000)
    losses.reported_epochs["log"] = 3

    assert vars(decode(losses.encode())) == vars(losses)
    assert decode(losses.encode()[:-1]) is None
