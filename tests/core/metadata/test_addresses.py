"""A quorum moves to a listener with another protocol, node by node."""

import pytest

from odradek.core.wire.quorum import AddRaftVoterRequest, AddRaftVoterRequestListener
from tests.support import lab_cluster as clusters
from tests.support.exchanges import creation
from tests.support.lab_cluster import LabCluster
from tests.support.logins import PLAIN_USERS

PORTS = {"CONTROLLER": 9190, "SAFE": 9290}


@pytest.mark.parametrize("dynamic", [False, True])
def test_the_quorum_decides_after_each_restart(dynamic, monkeypatch):
    names = ["CONTROLLER"]

    def settings(node, roles, dynamic):
        quorum = [f"127.0.0.1:{PORTS[names[0]] + n}" for n in (1, 2, 3)]
        own = [f"{name}://127.0.0.1:{PORTS[name] + node}" for name in sorted(names) if node < 4]
        found = {
            "node.id": str(node),
            "process.roles": roles[node],
            "listeners": ",".join((f"PLAINTEXT://127.0.0.1:{9090 + node}", *own)),
            "controller.listener.names": ",".join(names),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.jaas.config": PLAIN_USERS[:-1] + " username=bob password=bob-secret;",
        }
        if dynamic:
            return found | {"controller.quorum.bootstrap.servers": ",".join(quorum if "SAFE" in names else quorum[:1])}
        return found | {"controller.quorum.voters": ",".join(f"{n}@{voter}" for n, voter in enumerate(quorum, 1))}

    monkeypatch.setattr(clusters, "settings", settings)
    cluster = LabCluster(4, roles={4: "broker"}, dynamic=dynamic)
    assert cluster.run(20_000, lambda: cluster.ready)
    for node in (2, 3) if dynamic else ():
        end = AddRaftVoterRequestListener(name="CONTROLLER", host="127.0.0.1", port=9190 + node)
        key = {"voter_id": node, "voter_directory_id": b"directory of %3d" % node}
        assert not cluster.request(
            1, AddRaftVoterRequest(cluster_id="town", timeout_ms=5000, listeners=(end,), **key)
        ).error_code
    for lab in cluster.labs.values():
        lab.act(lambda now, out, lab=lab: lab.node.broker.metadata._snapshot(now, out))  # With the old addresses.

    for step, chosen in enumerate((["CONTROLLER", "SAFE"], ["SAFE", "CONTROLLER"], ["SAFE"])):
        names[:] = chosen
        for node in (1, 2, 3, 4):
            cluster.kill(node)
            assert cluster.run(20_000, lambda: cluster.controller)
            cluster.up(node)
            assert cluster.run(20_000, lambda: cluster.ready)
            cluster.run(8000)  # A voter tells its new addresses after six seconds.
            assert cluster.request(node, creation(f"t{step}{node}")).topics[0].error_code == 0
            wrong = ("login failed", "cannot log in to another node")
            assert not [
                (step, node, n, note) for n, lab in cluster.labs.items() for note in lab.notes if note.text in wrong
            ]
