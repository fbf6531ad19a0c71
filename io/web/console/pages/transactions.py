"""The page of transactional ids, those with an open transaction first."""

from starlette.responses import Response

from odradek.io.client.admin.groups import by_topic, merged
from odradek.io.client.admin.txns import ONGOING, describe_listed, transactions_by_broker
from odradek.io.client.errors import ClientError
from odradek.io.tools.health.findings import HANGING_TRANSACTION
from odradek.io.web.console.listing import listing
from odradek.io.web.console.pages.access import unavailable
from odradek.io.web.console.visit import Visit


def listed(visit: Visit) -> Response:
    empty = "No transactions", "A producer with a transactional.id appears here."
    errors: list[ClientError] = []
    with visit.client() as client:
        try:
            found = transactions_by_broker(client)
            errors += found.errors.values()
            rows = merged((found.succeeded or found.checked()).values())
        except ClientError as error:
            rows, empty, errors = [], unavailable(error), []
        table = listing(
            visit, sorted(rows, key=lambda txn: txn.state != ONGOING), name=lambda txn: txn.transactional_id
        )
        described = describe_listed(client, [txn.transactional_id for txn in table.rows if txn.state == ONGOING])
    ongoing = described.succeeded
    errors += described.errors.values()
    failure = errors[0] if errors else None
    health = visit.backend.health.latest
    hanging = [finding for finding in (health.findings if health else ()) if finding.kind is HANGING_TRANSACTION]
    return visit.render(
        "transactions", failure=failure, table=table, ongoing=ongoing, empty=empty, by_topic=by_topic, hanging=hanging
    )
