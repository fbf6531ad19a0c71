"""Three nodes on Windows."""

from odradek.io.testing import Cluster
from tests.long.windows.native.clients import consume, create, produce, records


def test_three_nodes_keep_their_records_through_kills(tmp_path):
    with Cluster(home=str(tmp_path)) as cluster:
        create(cluster.bootstrap_servers, ["orders"], replicas=3)
        sent = []
        for node in cluster.nodes:
            node.kill()
            produce(cluster.bootstrap_servers, "orders", more := records(50, 2000))
            sent += more
            node.start()

        for node in cluster.nodes:
            node.kill()
        cluster.start()

        assert consume(cluster.bootstrap_servers, "orders") == sent
        cluster.stop()
        assert [node.log() for node in cluster.nodes if " ERROR " in node.log()] == []
