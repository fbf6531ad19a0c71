"""The page of the brokers' open connections, one row for each client or for each connection."""

from starlette.responses import Response

from odradek.io.client.admin.activity import Connection
from odradek.io.client.admin.connections import ConnectedClient, by_client, list_connections
from odradek.io.client.errors import ClientError
from odradek.io.web.console.listing import listing
from odradek.io.web.console.pages.access import unavailable
from odradek.io.web.console.visit import Visit

LIST_WAIT_S = 10.0
VIEWS = {"clients": "One row for each client", "each": "One row for each connection"}
SORTS = ("user", "host", "client_id", "software", "bytes_in", "bytes_out")


def listed(visit: Visit) -> Response:
    is_each = visit.choice("view", VIEWS) == "each"
    empty = "No connections", ""
    with visit.client() as client:
        try:
            with client.deadline.within(LIST_WAIT_S):
                connections = list_connections(client)
        except ClientError as error:
            connections, empty = [], unavailable(error)
    if is_each:
        table = listing(visit, connections, ("-age_ms", *SORTS), _searched_text)
    else:
        table = listing(visit, by_client(connections), ("-connections", "age_ms", *SORTS), _searched_text)
    return visit.render("connections", table=table, empty=empty, views=VIEWS, is_each=is_each)


def _searched_text(row: Connection | ConnectedClient) -> str:
    return " ".join((row.user, row.host, row.client_id, row.software, row.software_version))
