"""This page shows the result of `odradek cluster check`.  The checks run for each visit, and the page does not refresh
itself.  Waivers are a parameter of the URL, so a bookmark keeps them."""

from starlette.responses import Response

from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.report import REPLICAS_PER_BROKER_MAX, Connection, parse_waivers, run_checks
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.visit import Visit
from odradek.io.web.registry.topic_schemas import TopicSchemas


def report(visit: Visit) -> Response:
    try:
        waivers = parse_waivers(visit.text("waive")) if visit.text("waive").strip() else []
    except ValueError as error:
        return visit.render("check", failure=Rejected(str(error)), report=None)
    registry = visit.backend.registry
    has_schema = TopicSchemas(registry).has_schema if registry else None
    with visit.client() as client:
        checked = run_checks(Evidence(client, REPLICAS_PER_BROKER_MAX, has_schema), waivers)
    connection = Connection(visit.backend.connection_options, [("--registry", registry.url)] if registry else ())
    return visit.render("check", report=checked, connection=connection)
