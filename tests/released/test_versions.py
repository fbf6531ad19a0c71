"""The commands tell the releases apart, node by node."""

import json
from pathlib import Path

from odradek.core.types import VERSION
from odradek.io.main import main
from tests.released.test_released import opened
from tests.support.releases import earlier

HERE = Path(__file__).parent


def test_without_a_cluster_the_command_names_its_own_release(capfd, monkeypatch):
    monkeypatch.setenv("ODRADEK_BROKERS", "127.0.0.1:1")

    assert (main(["version"]), main(["--version"])) == (0, 0)
    assert capfd.readouterr().out == f"odradek {VERSION}\n" * 2


def test_each_node_of_a_mixed_cluster_is_shown_with_its_release(tmp_path, capfd):
    def releases(*words):
        assert main([*words, "-o", "json", "-b", cluster.nodes[2].bootstrap_servers]) == 0
        return [json.loads(line) for line in capfd.readouterr().out.splitlines()]

    cluster = opened(HERE / "format-1" / "cluster-stopped.tar.xz", tmp_path / "home")
    try:
        for node, folder in zip(cluster.nodes, ("format-1", "format-2"), strict=False):
            (tmp_path / folder).mkdir()
            node.command = earlier(str(HERE / folder / "release.tar.xz"), tmp_path / folder)
        cluster.start()
        expected = [(1, "0.1.0"), (2, "0.2.0"), (3, VERSION)]

        assert [(row["node"], row["release"]) for row in releases("version")] == expected
        assert [(row["node"], row["release"]) for row in releases("cluster", "describe")[0]["releases"]] == expected
    finally:
        cluster.close()
