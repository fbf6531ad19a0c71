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
    bug("WS9", "DeniedRecordsStayUntouched", "a producer keeps a right that was deleted",
        "requests.repeated", "if broker.authorizer.enabled and", "if False and"),
    bug("WS10", "DeniedEntriesRevealNothing", "the creator of a topic always sees its settings",
        "requests.guard", "if not topic.error_code and", "if False and"),
    bug("WS11", "NodesCheckWhomTheyLogInTo", "a node accepts the SCRAM challenge of another login",
        "security.sasl.scram", " or not server_first[1].startswith(self._nonce)", ""),
    bug("WS12", "EachRequestPaysItsOwnQuota", "a short delay replaces a long one",
        "connections.throttling", "until > session.muted_until and ", ""),
    bug("WS13", "LateNodesForgetDeletedRights", "a snapshot of the metadata removes no quota",
        "security.access", "self.quotas, self._by_id,", "self._by_id,"),
    bug("WS14", "NodeReportsHideTopicNames", "the file of lost records reveals their topic",
        "requests.node_state", "loss.file and HIDDEN_NAME", "loss.file"),
    bug("WS15", "SignedTokensNeedTheirAudience", "without an expected audience, any is accepted",
        "security.sasl.web_tokens", "bool(self._audience) or not", "bool(self._audience) or False and not"),
)
# fmt: on
