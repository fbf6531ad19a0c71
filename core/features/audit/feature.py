"""This module declares the audit log to the node.  A node without `audit.log.enable` imports no other module of it."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.features.feature import Feature
from odradek.core.kernel.broker import Broker
from odradek.core.requests.declaration import Api, Audited
from odradek.core.types import ConnId, Now

if TYPE_CHECKING:
    from odradek.core.features.audit.service import AuditLog


class AuditFeature(Feature["AuditLog"]):
    """One log line for each administrative change, failed login and denied request, and for uses of topics."""

    name = "audit"
    apis = ()

    def load(self, broker: Broker) -> AuditLog:
        from odradek.core.features.audit.service import AuditLog

        return AuditLog(broker)

    def as_served(self, broker: Broker, api: Api) -> Api:
        if not broker.config.audit_log_enable or not isinstance(api.audit, Audited):
            return api
        from odradek.core.features.audit.handlers import audited

        return api._replace(handler=audited(self.of(broker), api))

    def node_created(self, broker: Broker) -> None:
        if not broker.config.audit_log_enable:
            return
        from odradek.core.features.audit.topic_uses import TopicUses

        log = self.of(broker)
        broker.topic_audit = TopicUses(broker.config.node_id, broker.timers)
        broker.authorizer.on_denial = log.denied
        broker.controllers.observe = log.observe_own_request
        if broker.authenticator is not None:
            broker.authenticator.on_failure = log.login_failed

    def session_closed(self, broker: Broker, conn: ConnId, now: Now, out: Out) -> None:
        if (log := self.if_loaded(broker)) is not None:
            log.connection_closed(conn, now)

    def node_halting(self, broker: Broker, out: Out) -> None:
        if (log := self.if_loaded(broker)) is not None:
            log.flush(out)
