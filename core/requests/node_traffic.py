"""This module decides which requests are *node traffic*: those that one node sends to another for the cluster's sake.

Node traffic needs no right but CLUSTER_ACTION, pays no quota of clients, and shows that its connection is a node's.
The principal cannot decide this, because without logins nodes and clients are the same user. So a request is node
traffic if its principal has CLUSTER_ACTION, and if it has a form in which nodes send it:

* If an API always needs CLUSTER_ACTION, each of its requests has such a form.
* Nodes also use a few APIs of clients. `AT_BROKERS` and `AT_CONTROLLERS` list these, each with its form. Anyone can
  imitate a form, so it is as narrow as possible. Nodes of all releases send the same forms.

Any other request is a client's, with the rights and quotas that its API declares. That includes the request inside an
Envelope. The requests that a node sends to itself meet no rights and no quotas (`serving.for_own_requests`).

Invariant: node traffic appends records only to topics for dead letters, and reads records only as a follower.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from odradek.core.cluster.links import NODE_CLIENT_ID, SOFTWARE
from odradek.core.config.shares import TAKES_DEAD_LETTERS
from odradek.core.connections.session import Call, Session
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leadership import is_confirmation_request
from odradek.core.requests.declaration import Api, Listeners
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.security.rights import is_from_replica
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.quorum import UpdateRaftVoterRequest
from odradek.core.wire.schema import Body

_CLUSTER_ACTION: Final = int(Operation.CLUSTER_ACTION)
_CLUSTER: Final = int(ResourceType.CLUSTER)


class NodeForm(NamedTuple):
    """The form in which nodes send the requests of one API."""

    text: str
    """The form in the words of the manual."""
    matches: Callable[[Broker, Call[Any]], bool]


def classify(broker: Broker, call: Call[Body], has_node_form: Callable[[Broker, Call[Body]], bool]) -> None:
    """Mark a request that has just arrived if it is node traffic. Its bytes then count apart from those of clients."""
    if has_node_form(broker, call) and has_node_right(broker, call.session):
        call.is_node_traffic = call.session.has_sent_node_traffic = True
        call.pool = broker.backlog.nodes


def has_node_right(broker: Broker, session: Session) -> bool:
    """Whether the principal has CLUSTER_ACTION. On a node that has not read the ACLs yet, only super users do."""
    return broker.authorizer.allows(session, _CLUSTER_ACTION, _CLUSTER, CLUSTER_NAME)


def node_form(api: Api, version: int, listeners: Listeners) -> NodeForm | None:
    """Return the form in which nodes send this version of an API to one kind of listener; None if they never do."""
    for need in api.needs:
        is_always_needed = version in need.versions and need.when is None and need.or_on_cluster is None
        if need.operation is Operation.CLUSTER_ACTION and is_always_needed:
            return ANY_FORM
    return (AT_CONTROLLERS if listeners is Listeners.CONTROLLERS else AT_BROKERS).get(api.key)


def takes_dead_letters(image: Image, topic: str) -> bool:
    """Whether the metadata lets share groups write their dead letters to this topic."""
    return image.settings(TOPIC_RESOURCE, topic).get(TAKES_DEAD_LETTERS, "").strip().lower() == "true"


def _has_node_client_id(broker: Broker, call: Call) -> bool:
    return NODE_CLIENT_ID.fullmatch(call.client_id or "") is not None


def claims_to_be_node(broker: Broker, call: Call) -> bool:
    """Whether the sender has a node's software name and client id. An application may have such a client id by chance,
    so that alone is not enough where applications send the same request."""
    return call.session.software[0] == SOFTWARE and _has_node_client_id(broker, call)


def _is_replication(broker: Broker, call: Call[FetchRequest]) -> bool:
    return is_from_replica(call.body) or is_confirmation_request(call.body)


def _is_dead_letters(broker: Broker, call: Call[ProduceRequest]) -> bool:
    """The sender may know a new topic before this node does. `guard.py` lets nothing be written to an unknown topic."""
    body = call.body
    if not claims_to_be_node(broker, call) or body.transactional_id is not None or len(body.topic_data) != 1:
        return False
    topic = broker.topics.get(body.topic_data[0].name) or broker.topics_by_id.get(body.topic_data[0].topic_id)
    return topic is None or takes_dead_letters(broker.metadata.image, topic.name)


def _concerns_its_sender(broker: Broker, call: Call[UpdateRaftVoterRequest]) -> bool:
    return call.client_id == f"node-{call.body.voter_id}"


ANY_FORM: Final = NodeForm("every request", lambda broker, call: True)

AT_BROKERS: Final[Mapping[ApiKey, NodeForm]] = {
    ApiKey.PRODUCE: NodeForm(f"dead letters, to a topic with `{TAKES_DEAD_LETTERS}=true`", _is_dead_letters),
    ApiKey.FETCH: NodeForm("replication, and a leader's check that it still leads", _is_replication),
    ApiKey.LIST_OFFSETS: NodeForm("the end offsets, for the lag of a share group", claims_to_be_node),
    ApiKey.WRITE_TXN_MARKERS: NodeForm("the markers of a transaction coordinator", _has_node_client_id),
    ApiKey.DESCRIBE_TRANSACTIONS: NodeForm("a group coordinator's check for an ending transaction", claims_to_be_node),
}
"""The APIs that nodes share with clients on the listeners of brokers."""

AT_CONTROLLERS: Final[Mapping[ApiKey, NodeForm]] = {
    ApiKey.CREATE_TOPICS: NodeForm("a topic that a broker creates automatically", _has_node_client_id),
    ApiKey.ADD_RAFT_VOTER: NodeForm("a controller that makes itself a voter", _concerns_its_sender),
    ApiKey.REMOVE_RAFT_VOTER: NodeForm("a controller that removes its earlier disk", _concerns_its_sender),
}
"""The APIs that nodes share with operators on the controller listeners. They give CLUSTER_ACTION no further power,
because there it permits an Envelope in the name of any principal."""
