"""This module checks that the node which responds at a broker's advertised address is that broker.

Another node responds there if a settings file was copied, if several brokers share a load balancer, or if each machine
resolves a name to itself. Most requests then succeed, with the data of the wrong node.

Invariant: a node that gives no evidence counts as the expected one.
"""

from odradek.core.errors import ErrorCode
from odradek.core.wire.configs import DescribeConfigsRequest
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, configs_at
from odradek.io.client.link import SOFTWARE, Link

NAMES_THE_BROKER = 5
"""The first version of ApiVersions in which a client can name the cluster and the broker that it expects (KIP-1242)."""


def reaches_another_node(link: Link, broker: int, cluster_id: str | None) -> bool:
    """Return whether this connection leads to anything but this broker of this cluster. Raises `ClientError`."""
    if not link.has(MetadataRequest):  # It is the listener of a controller.
        return True
    if cluster_id and link.has(ApiVersionsRequest) and link.version(ApiVersionsRequest) >= NAMES_THE_BROKER:
        name, version = SOFTWARE
        request = ApiVersionsRequest(
            client_software_name=name, client_software_version=version, cluster_id=cluster_id, node_id=broker
        )
        return link.ask(request).error_code == ErrorCode.REBOOTSTRAP_REQUIRED
    if not link.has(DescribeConfigsRequest):
        return False
    # An older broker refuses to describe another broker's settings. A hosted service may refuse the cluster's too.
    configs = configs_at(link, BROKER, [str(broker), ALL_BROKERS], keys=("node.id",))
    refusal = configs.errors.get(str(broker))
    return refusal is not None and refusal.code == ErrorCode.INVALID_REQUEST and ALL_BROKERS in configs.succeeded
