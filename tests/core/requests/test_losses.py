"""DismissLosses."""

from odradek.core.log.losses import LOSSES_FILE
from odradek.core.wire.losses import DismissLossesRequest
from tests.support.lab import Lab


def test_a_damaged_list_counts_as_a_loss_until_it_is_dismissed():
    lab = Lab({LOSSES_FILE: bytearray(b"damaged")}).boot()
    assert lab.node.broker.replicas.set_aside.losses.unlisted == 1

    assert lab.connect().ask(DismissLossesRequest(unlisted=True)).error_code == 0
    assert Lab(lab.stop()).boot().node.broker.replicas.set_aside.losses.unlisted == 0
