"""These planted bugs are for the walkthroughs about logins, rights, quotas and the audit log."""

from typing import Final

from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.walkthroughs.planting import bug

# fmt: off
BUGS: Final[tuple[Canary, ...]] = (
    bug("WS1", "AclsDecideEachRight", "an ACL may name a host that never matches",
        "security.acl", "network(self.host) is None", "False"),
    bug("WS2", "QuotasAreStoredByEntity", "a request may name an entity twice",
        "quorum.quotas", "counts[entity] > 1", "False"),
    bug("WS3", "QuotasDelayForTheExcess", "the debt of a client has no bound",
        "connections.throttling", "min(paid, now + DEBT_MAX)", "paid"),
    bug("WS4", "UsersLogInWithTheirPasswords", "restored keys are taken for a password",
        "quorum.users", "if is_stored:", "if False:"),
    bug("WS5", "TokensLastUntilTheirExpiry", "a token logs in at its expiry",
        "connections.accounts", "wall < token", "wall <= token"),
    bug("WS6", "LoginsKeepTheirBounds", "a connection may send a ninth request before its login",
        "connections.login", " or self._frames > FRAMES_MAX", ""),
    bug("WS7", "AuditDescribesEachChange", "the value of a custom setting is logged",
        "features.audit.setting_changes", " and not setting.sensitive", ""),
    bug("WS8", "FloodsAreSummarized", "each claimed user name is a source of its own",
        "features.audit.lines", "line.action == LOGIN", "False"),
)
# fmt: on
