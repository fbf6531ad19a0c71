"""This module puts the audit log around the handler of each API that is declared as `Audited`.

The wrapper is the innermost one, so it runs only on the node that carries a request out.  A broker that forwards a
request to the active controller writes no line, and the controller writes one with the client's identity.
"""

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.features.audit.change_readers import CHANGE_READERS
from odradek.core.features.audit.service import AuditLog
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import Api, Audited
from odradek.core.requests.serving import bare_handler
from odradek.core.types import Now


def audited(log: AuditLog, api: Api) -> Handler:
    """Return a handler that serves an API, and logs the changes that each request makes."""
    assert isinstance(api.audit, Audited)
    assert api.key in CHANGE_READERS, f"{api.key.name} is audited, so it needs a ChangeReader"
    handler = bare_handler(api)
    applies_to = api.audit.applies_to
    except_nodes = api.audit.except_nodes

    def serve(broker: Broker, call: Call, now: Now, out: Out) -> None:
        if not applies_to(call.body) or (except_nodes and call.is_node_traffic):
            handler(broker, call, now, out)
            return
        request = log.begin(call, api.answered_by.controller)
        handler(broker, call, now, out)
        request.handler_returned()

    return serve
