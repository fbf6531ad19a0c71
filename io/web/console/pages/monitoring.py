"""These endpoints serve consumer lag and cluster health to programs: Prometheus, and clients of Burrow. The lag comes
from the console's latest snapshot of the cluster."""

from starlette.responses import JSONResponse, Response

from odradek.io.tools.health import metrics as health_metrics
from odradek.io.tools.lag.burrow import answer
from odradek.io.tools.lag.metrics import exposition
from odradek.io.tools.lag.report import Report
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.visit import Visit

PROMETHEUS = "text/plain; version=0.0.4"


def metrics(visit: Visit) -> Response:
    return Response(exposition(_report(visit), visit.options.name), media_type=PROMETHEUS)


def health(visit: Visit) -> Response:
    assert visit.backend.health is not None, "the page needs DESCRIBE on the cluster"
    return Response(health_metrics.exposition(visit.backend.health.current()), media_type=PROMETHEUS)


def burrow(visit: Visit) -> Response:
    scope = visit.request.scope
    path = scope["raw_path"].decode("latin-1").removeprefix(scope["root_path"])  # The base path, and that of a cluster.
    status, body = answer(_report(visit), path, visit.options.name, visit.options.interval_s)
    return JSONResponse(body, status)


def _report(visit: Visit) -> Report:
    snapshot = visit.backend.watch.latest
    if snapshot.report is None or snapshot.failure:
        raise Rejected(snapshot.failure or "The cluster has not been read yet.", 503)
    return snapshot.report
