"""DismissLosses."""

from odradek.core.errors import ErrorCode
from odradek.core.log.files.losses import LOSSES_FILE
from odradek.core.wire.losses import DismissLossesRequest
from tests.support.lab import Lab
from tests.support.secured import secured


def test_a_damaged_list_counts_as_a_loss_until_it_is_dismissed():
    lab = Lab({LOSSES_FILE: bytearray(b"damaged")}).boot()
    assert lab.node.broker.trash.losses.stored.unlisted == 1

    assert lab.connect().request(DismissLossesRequest(unlisted=True)).error_code == 0
    assert Lab(lab.stop()).boot().node.broker.trash.losses.stored.unlisted == 0


def test_a_user_without_alter_on_the_cluster_dismisses_nothing():
    lab, _, app = secured(files={LOSSES_FILE: bytearray(b"damaged")})

    assert app.request(DismissLossesRequest(unlisted=True)).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert lab.node.broker.trash.losses.stored.unlisted == 1
