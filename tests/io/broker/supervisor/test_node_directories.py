"""The data directories of a machine's nodes are used only if they all belong to one cluster."""

import pytest

from odradek.io.broker.storage.datadir import MARKER, Unusable
from odradek.io.broker.supervisor.directories import prepare
from tests.io.broker.supervisor.test_layout import ONE_OF_THREE, laid_out


def test_the_directory_of_a_node_of_another_cluster_is_refused_and_keeps_its_identity(tmp_path):
    nodes = laid_out({"log.dirs": str(tmp_path / "ours")})
    prepare(nodes[:1])
    other_id = prepare(laid_out({"log.dirs": str(tmp_path / "other")}))
    moved = (tmp_path / "other/nodes/1000").rename(tmp_path / "ours/nodes/1000")

    with pytest.raises(Unusable, match=f"belongs to the cluster {other_id}"):
        prepare(nodes)

    assert other_id in (moved / MARKER).read_text()


def test_an_empty_directory_is_not_formatted_if_the_cluster_has_other_machines(tmp_path):
    with pytest.raises(Unusable, match="check that its volume is mounted"):
        prepare(laid_out(ONE_OF_THREE | {"log.dirs": str(tmp_path)}))

    assert list(tmp_path.rglob(MARKER)) == []
