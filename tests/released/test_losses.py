"""The way back to release 0.3.0 stays open after an unclean election."""

from pathlib import Path

from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.io.testing import SERVE, Cluster
from tests.docs.scenarios.records import values
from tests.support.losses import SHORT_SESSIONS, cut_after_an_election, run_command
from tests.support.releases import earlier


def test_the_last_release_reads_the_new_metadata_and_leaves_losses_alone(tmp_path):
    def restart(command):
        cluster.stop()
        for node in cluster.nodes:
            node.command = command
        cluster.start()

    old = earlier(str(Path(__file__).parent / "format-3" / "release.tar.xz"), tmp_path)
    with Cluster(config=SHORT_SESSIONS, command=old) as cluster:
        restart(SERVE)
        cut_after_an_election(cluster)
        run_command(cluster, "partition", "reassign", "events:0=1,2,3", "--wait")  # Node 1 is marked as catching up.
        losses = run_command(cluster, "partition", "losses")
        assert TRASH_FOLDER in losses

        restart(old)
        assert values(cluster.bootstrap_servers, "events") == [b"kept"]

        restart(SERVE)
        assert run_command(cluster, "partition", "losses") == losses
