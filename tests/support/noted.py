"""These helpers read a lab node's notes about clients, and the writers of its topics, as our client does."""

import json

from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client.admin.notes import Writer, read_notes


def about_clients(client, **fields):
    response = client.request(DescribeNodeStateRequest(about_clients=True, **fields))
    assert response.error_code == 0, response
    return json.loads(bytes(response.state))


def noted(client, *kinds, topics=None, groups=("g",)):
    """The notes of these kinds (all without any) that the client may see, the latest first."""
    notes = read_notes(about_clients(client, topics=topics, groups=groups)["notes"])
    return [note for note in notes if note.kind in kinds or not kinds]


def writers(client, topics=None):
    return [Writer(**fields) for fields in about_clients(client, topics=topics, include_writers=True)["writers"]]


def history(client, group="g"):
    response = client.request(DescribeGroupHistoryRequest(group_id=group))
    assert response.error_code == 0, response
    return json.loads(bytes(response.history))
