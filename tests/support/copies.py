"""These helpers copy the disks of a `LabCluster` to further machines, and run the offline commands on them."""

from copy import deepcopy

from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import id_text
from odradek.core.wire.quorum import AddRaftVoterRequest, AddRaftVoterRequestListener
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.io.broker.storage.datadir import INITIAL_CONTROLLERS
from odradek.io.tools.offline.durable import DurableFiles, survey_of
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import CONTROLLERS, LabCluster, settings


class CopyingCluster(LabCluster):
    """This cluster has three voters and the topic "t". A machine's number gives its addresses, and may differ from the
    id of the node whose disk it has."""

    def __init__(self, dynamic=False, **more):
        self.configs = {}
        super().__init__(dynamic=dynamic, **{"min_insync_replicas": "2"} | more)
        assert self.run(30_000, lambda: self.ready)
        if dynamic:
            self._add_voter(2)
            self._add_voter(3)
            self.configs = {node: self.settings_among(node, node, (1, 2, 3)) for node in (1, 2, 3)}
        self.create("t")

    def _add_voter(self, node):
        listener = AddRaftVoterRequestListener(name="CONTROLLER", host="127.0.0.1", port=CONTROLLERS + node)
        request = AddRaftVoterRequest(
            timeout_ms=5_000, voter_id=node, voter_directory_id=self.directory_id(node), listeners=(listener,)
        )
        assert self.request(1, request).error_code == 0

    def config(self, machine):
        return self.configs.get(machine) or super().config(machine)

    def directory_id(self, machine):
        return super().directory_id(int(self.config(machine)["node.id"]))

    def settings_among(self, node, machine, voter_machines):
        """Return the settings of `node` on `machine`, with the voters 1, 2 and so on at `voter_machines`."""
        config = settings(machine, {machine: self.roles[node]}, self.dynamic, **self.more) | {"node.id": str(node)}
        servers = [f"127.0.0.1:{CONTROLLERS + voter}" for voter in voter_machines]
        if self.dynamic:
            return config | {"controller.quorum.bootstrap.servers": ",".join(servers)}
        return config | {"controller.quorum.voters": ",".join(f"{n}@{at}" for n, at in enumerate(servers, 1))}

    def copy(self, node, machine, voter_machines=(1, 2, 3)):
        self.files[machine] = deepcopy(self.files[node])
        self.configs[machine] = self.settings_among(node, machine, voter_machines)

    def image(self, machine):
        return self.labs[machine].node.broker.metadata.image

    def partition(self, machine):
        return self.image(machine).topics["t"].partitions[0]

    def create(self, name):
        topic = CreatableTopic(name=name, num_partitions=1, replication_factor=3)
        assert self.request(1, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000)).topics[0].error_code == 0

    def write(self):
        response = self.request(self.partition(min(self.labs)).leader, production("t", batch(b"record")), 9)
        assert response.responses[0].partition_responses[0].error_code == 0

    def log_end(self, machine):
        broker = self.labs[machine].node.broker
        return broker.replicas.by_partition[self.image(machine).topics["t"].topic_id, 0].log.end

    def is_in_sync(self, *machines):
        return all(
            self.labs[machine].node.broker.ready and len(self.partition(machine).isr) == len(machines)
            for machine in machines
        )

    def observed(self, *machines):
        """Return the faults that these machines report, as pairs of node id and kind."""
        return {key for machine in machines for key in self.labs[machine].node.broker.observations.current}

    def offline(self, machine, root, plan):
        """Apply `plan(survey, config)` to the files of a stopped machine, and return its rows."""
        config = parse_broker(self.config(machine))
        identity = self.identity(machine)
        rows = []
        self.files[machine] = changed_offline(self.files[machine], root, identity, config, plan, rows)
        return rows


def changed_offline(files, root, identity, config, plan, rows=None):
    """Return the files of a node after `plan(survey, config)` was applied to them. Its rows are added to `rows`."""
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    ids = f"node.id={config.node_id}\ncluster.id={identity.cluster_id}\ndirectory.id={id_text(identity.directory_id)}"
    mark = "" if identity.may_found_quorum else f"{INITIAL_CONTROLLERS}=none\n"
    (root / "meta.properties").write_text(f"version=1\n{ids}\n{mark}")
    planned = plan(survey_of(root), config)
    planned.apply(DurableFiles(root))
    if rows is not None:
        rows += planned.rows
    found = (path for path in root.rglob("*") if path.is_file())
    return {path.relative_to(root).as_posix(): bytearray(path.read_bytes()) for path in found}
