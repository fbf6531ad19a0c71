"""This module lists bugs that only a misbehaving client reveals. Each is an edit of the core that removes one
safeguard.

Invariant: the plans of these bugs have no faults, and only the clients of one workload, so finding a bug never depends
on the order of steps.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.plans.plan import Plan, configured
from odradek.sim.workloads.trespass import with_trespassers

BRIEF_MS: Final = 15_000


def _only(kinds: str, ops: int, plan: Plan) -> Plan:
    clients = [attrs.evolve(client, ops=ops, gap_ms=20) for client in plan.clients if client.kind in kinds.split()]
    plan = configured(plan, {"connections.max.reauth.ms": "8000"} if "logins" in plan.workloads else {}, {})
    return attrs.evolve(plan, clients=tuple(clients), faults=(), safety_ms=BRIEF_MS, dead=())


def _lacking(need: str, plan: Plan, direct: bool = False) -> Plan:
    return _only("grantor trespasser", 100, with_trespassers(attrs.evolve(plan, clients=()), [(need, direct, 1)]))


def _bugs(workloads: str, shape: Callable[[Plan], Plan], nodes: int = 1) -> Callable[..., Canary]:
    def bug(name: str, what: str, rules: str, module: str, old: str, new: str) -> Canary:
        edit = Edit(f"odradek.core.{module}", old, new)
        return Canary(name, what, tuple(rules.split()), list, shape, nodes, tuple(workloads.split()), edit)

    return bug


_stranger = _bugs("access trespass", partial(_lacking, ""))
_no_reader = _bugs("access trespass", partial(_lacking, "READ TOPIC"))
_no_node = _bugs("access trespass", partial(_lacking, "CLUSTER_ACTION CLUSTER", direct=True), nodes=3)
_forger = _bugs("logins tampering", partial(_only, "forger", 30))
_sleeper = _bugs("logins tampering", partial(_only, "sleeper", 1))
_bearer = _bugs("logins tampering", partial(_only, "bearer", 4))
_holder = _bugs("logins oauth", partial(_only, "", 0))
_payer = _bugs("quotas", partial(_only, "", 0))
_zombie = _bugs("transactions zombies", partial(_only, "zombie", 16))
_interleaver = _bugs("transactions zombies", partial(_only, "interleaver", 12))
_subscriber = _bugs("access subscribers", partial(_only, "subscriber matcher", 1))
_troubled = _bugs(
    "access noted-clients", partial(_only, "producer plain idempotent troubled note-reader note-grantor", 15)
)

RIGHTS, FORGED, UNSERVED, TOKENS = "RightsAsGranted", "ForgedLoginIsRefused", "NoServiceWithoutLogin", "TokensAsIssued"
GUARD, SCRAM, LOGIN = "requests.guard", "security.sasl.scram", "connections.login"
WEB, THROTTLING, THROTTLED = "security.sasl.web_tokens", "connections.throttling", "ThrottledByQuota"
COMMITS, STORED_GROUPS = "features.groups.classic.commits", "features.groups.stored.stored_groups"
NONCE: Final = "final[3] not in (client_nonce + self._nonce, client_nonce + client_nonce + self._nonce)"
SAME_USER: Final = "(identity.principal, identity.by_token) != (session.principal, session.by_token)"
OWN_GENERATION: Final = "    if generation != group.generation:\n        raise Refused(ErrorCode.ILLEGAL_GENERATION)\n"
CHECKED_MEMBER: Final = "check_member(group, request.member_id, request.group_instance_id)\n"
BEAT: Final = "request.generation_id != group.generation:\n        raise Refused(ErrorCode.ILLEGAL_GENERATION)\n\n"

# fmt: off
MISBEHAVIOUR_CANARIES: Final = (
    _stranger("A1", "one API has no guard", RIGHTS, GUARD, "    if not needs:", "    if not needs or api.key == 46:"),
    _stranger("A2", "a denied entry is served too", "RefusalChangesNothing", GUARD,
              "    setattr(body, list_fields.request_list, tuple(allowed))\n", "    allowed = True\n"),
    _no_reader("A3", "only the first right of an API is checked", RIGHTS, GUARD,
               "    for need in needs:", "    for need in needs[:1]:"),
    _no_node("A4", "Fetch and DescribeCluster have no guard", RIGHTS, GUARD,
             "in api.needs if", "in (() if api.key in (1, 60) else api.needs) if"),
    _troubled("notes-of-other-teams", "all who may describe a topic see its consumers", "NotesStayWithTheirTeam",
              "requests.visible_notes", "        return self._teammates[subject]", "        return True"),
    _troubled("writers-without-read", "all who may describe a topic see its writers", "NotesStayWithTheirTeam",
              "requests.visible_notes", "if self.may(Operation.READ, ResourceType.TOPIC, topic.name):",
              "if self.may_describe_topic(topic.name):"),
    _troubled("false-loss-noted", "a read beyond the end is noted as a loss", "NotesAreTrue", "requests.fetch.general",
              "READ_BELOW_START if offset < log.earliest", "READ_BELOW_START if offset != log.earliest"),
    _troubled("rejection-not-noted", "a rejected batch leaves no note", "IncidentsAreNoted", "requests.produce.general",
              "self._note_rejection(topic, data, refused, now)", "pass"),
    _forger("L1", "a SCRAM nonce may have a prefix (CVE-2024-56128)", FORGED, SCRAM,
            NONCE, "not final[3].endswith(self._nonce)"),
    _forger("L2", "the channel binding is not compared", FORGED, SCRAM,
            " or _decoded(final[2]) != header.encode()", ""),
    _forger("L3", "PLAIN may act as another user", FORGED, "security.sasl.plain",
            'authorization_id not in ("", user)', "False"),
    _forger("L4", "a renewal changes the principal", FORGED, LOGIN, SAME_USER, "False"),
    _forger("L5", "a session goes on after a refused renewal", UNSERVED, LOGIN,
            "self.stage, self._session.pending_login = LoginStage.REFUSED, self", "self.stage = LoginStage.REFUSED"),
    _sleeper("L6", "a session never ends", UNSERVED, LOGIN, "   self._session.pending_login = self\n", "   pass\n"),
    _bearer("L7", "a token logs in after its end", TOKENS, "connections.scram_keys",
            " and wall < token.expiration_timestamp", ""),
    _bearer("L8", "a token's session gets tokens", TOKENS, "requests.tokens", "session.by_token or ", ""),
    _bearer("L9", "anyone may change a token", TOKENS, "controller.access.tokens",
            "not may_change(token, principal)", "False"),
    _bearer("L10", "a deleted user logs in", f"{FORGED} LoginEndsWithUser", "security.sasl.records",
            "del self.users[change.name, change.mechanism]", "pass"),
    _holder("L11", "a web token for any audience logs in", FORGED, WEB, ": self._checks_audience,", ": False,"),
    _holder("L12", "a web token logs in after its end", TOKENS, WEB, "wall >= end + self._skew_ms", "False"),
    _holder("L13", "a withdrawn key stays trusted", f"{FORGED} {TOKENS}", WEB, "keys = signing", "keys |= signing"),
    _payer("A5", "a default comes before the quota of a client id", THROTTLED, "security.quota",
           "for client in clients)", "for client in clients[::-1])"),
    _payer("A6", "a throttled connection is read", THROTTLED, THROTTLING, "_ms\n        session.mute(until, out)",
           "_ms\n        session.muted_until = until"),
    _payer("A7", "a delay outlasts its quota", THROTTLED, THROTTLING, "session.muted_until = now", "pass"),
    _zombie("G6-known", "a member commits with an earlier generation", "CommitFencedByGen", COMMITS,
            f"{OWN_GENERATION}    if group.state is", "    if group.state is"),
    _zombie("G6-beat", "a heartbeat of an earlier generation counts", "CommitFencedByGen",
            "features.groups.classic.syncing",
            BEAT, "False:\n        pass\n\n"),
    _zombie("T10-known", "a transaction commits for an earlier generation", "FencedByGeneration", COMMITS,
            f"    {CHECKED_MEMBER}{OWN_GENERATION}", f"    {CHECKED_MEMBER}"),
    _zombie("G1-epoch", "a heartbeat with any earlier epoch counts", "MemberEpochFence",
            "features.groups.modern.epochs", "sent == member.previous_epoch < member.epoch", "sent < member.epoch"),
    _zombie("T7-known", "a coordinator takes an earlier epoch", "EpochFence", "features.transactions.rules",
            "request.epoch != entry.epoch or request.epoch >", "request.epoch > entry.epoch or request.epoch >"),
    _zombie("T10-none", "a transaction commits for a member without a generation", "FencedByGeneration", COMMITS,
            "named = request.member_id or ", "named = "),
    _subscriber("G1-owned", "the previous epoch counts, whatever the member owns", "MemberEpochFence",
                "features.groups.modern.epochs", " and owns_only_assigned:", ":"),
    _subscriber("G-topics", "a group overlooks a new topic", "GroupAnswers", "features.groups.modern.consumer.members",
                'return "topics changed"', "pass"),
    _subscriber("G-pattern", "an expression matches topics without a right", "EveryoneFinishes",
                "features.groups.modern.consumer.regexes", "if cluster.may_describe(viewer, name):", "if True:"),
    _interleaver("T21", "a transaction overwrites a later plain commit", "LastCommitCounts", STORED_GROUPS,
                 "if key.group in self.pending:", "if False:"),
    _interleaver("T22", "a commit drops the later offset of another transaction",
                 "LastCommitCounts StableReadHasNoPending", STORED_GROUPS,
                 "txn_offsets[index + 1 :] if commit else", "() if commit else"),
)
# fmt: on
