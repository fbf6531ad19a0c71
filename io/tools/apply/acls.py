"""This module plans the creation and the removal of ACLs.

An undeclared ACL is listed if it touches the declarations at all: if it covers a declared topic or a name within the
scope, or is for a user within the scope. It is removed only if it lies wholly within the scope, because any other may
belong to another file.
"""

from functools import partial
from itertools import batched

from odradek.core.security.acl import WILDCARD, Acl, AclFilter, Operation, PatternType, Permission, ResourceType
from odradek.io.client.admin.acls import create_acls, delete_acls
from odradek.io.tools.apply.declarations import Declared, Scope
from odradek.io.tools.apply.plan import Change, Difference, Plan, Step
from odradek.io.tools.apply.principals import Principals
from odradek.io.tools.apply.reading import ACLS, ORIGIN
from odradek.io.tools.apply.teams import other_owners, team_acls
from odradek.io.tools.destructive.acls import removing_acls

ACLS_PER_CREATION = 500
ACLS_PER_DELETION = 50
SCOPE_KIND_OF: dict[int, str] = {
    ResourceType.TOPIC: "topics",
    ResourceType.GROUP: "groups",
    ResourceType.TRANSACTIONAL_ID: "transactional_ids",
}
LOCKOUT = "After these ACLs, this command can no longer change ACLs or users, unless it is a super user."


def plan_acls(plan: Plan, principals: Principals) -> None:
    """Plan the missing ACLs. They are created together, and those of the cluster last, because the first ACL of a
    resource can end the access of all principals that it does not name, and so of this client."""
    plan.state.require(ACLS)
    missing = [acl for acl in plan.declared.acls if acl not in plan.state.declared.acls]
    refused = _refuse_overlapping_teams(plan)
    missing = [acl for acl in missing if acl not in refused]
    missing.sort(key=lambda acl: acl.resource_type == ResourceType.CLUSTER)
    for batch in batched(missing, ACLS_PER_CREATION):
        differences = [difference_of(acl)._replace(declared=Permission(acl.permission).name) for acl in batch]
        locks_out = principals.ends_alter_right(batch)
        origin = plan.declared.acls[batch[0]]
        execute = partial(create_acls, plan.client, batch)
        if plan.add(Change(origin, differences, execute, plan.require_alter_right, consequence=LOCKOUT * locks_out)):
            plan.locks_out |= locks_out


def _refuse_overlapping_teams(plan: Plan) -> set[Acl]:
    """Add an error for each new team whose prefix belongs to others in the cluster, and return the ACLs of these teams.
    An ACL that the files declare is no obstacle, because their author knows of it."""
    refused: set[Acl] = set()
    for prefix, team in plan.declared.teams.items():
        owners = other_owners(prefix, team, plan.state.declared.acls)
        if owner := next((acl for acl in owners if acl not in plan.declared.acls), None):
            error = (
                f'the prefix "{prefix}" of team {team.users[0]} overlaps "{owner.name}", which {owner.principal} owns: '
                "choose another prefix, or first remove the ACLs of that user"
            )
            plan.steps.append(Step(team.origin, None, error))
            refused.update(acl for user in team.users for acl in team_acls(prefix, user))
    return refused


def plan_undeclared_acls(plan: Plan, principals: Principals) -> None:
    """List or remove the ACLs that are not declared. ALLOW entries are removed first, so that nobody gains a right for
    a moment by losing a DENY entry."""
    scope = plan.declared.scope
    to_remove = []
    for acl in plan.state.declared.acls:
        if acl in plan.declared.acls or not _is_compared(plan.declared, acl):
            continue
        if role := principals.role(acl.principal):
            plan.leave([_removal(acl)], role, is_drift=False)
        elif scope is not None and _is_within(scope, acl) and _is_excluded(scope, acl):
            plan.leave([_removal(acl)], "the scope excludes its user or its resource", is_drift=False)
        elif not plan.options.prunes or scope is None:
            plan.leave([_removal(acl)], "an ACL is removed only within a scope")
        elif not _is_within(scope, acl):
            plan.leave([_removal(acl)], "it reaches beyond the scope")
        elif reason := principals.why_acl_may_be_needed(acl):
            plan.leave([_removal(acl)], reason)
        else:
            to_remove.append(acl)
    to_remove.sort(key=lambda acl: acl.permission == Permission.DENY)
    ended = removing_acls(plan.client, to_remove, plan.declared.acls).ended_protections if to_remove else ()
    for batch in batched(to_remove, ACLS_PER_DELETION):
        execute = partial(delete_acls, plan.client, [AclFilter(*acl) for acl in batch])
        change = Change(ORIGIN, list(map(_removal, batch)), execute, plan.require_alter_right, is_removal=True)
        plan.add(change._replace(ended_protections=ended))


def scoped_names(acl: Acl) -> list[tuple[str, str]]:
    """Return the ACL's user and resource, each with its kind in a scope, if a scope can name them."""
    names = [("users", acl.principal.removeprefix("User:"))] if acl.principal.startswith("User:") else []
    if acl.resource_type in SCOPE_KIND_OF:
        names.append((SCOPE_KIND_OF[acl.resource_type], acl.name))
    return names


def _is_excluded(scope: Scope, acl: Acl) -> bool:
    return any(scope.excludes(kind, name) for kind, name in scoped_names(acl))


def _is_compared(declared: Declared, acl: Acl) -> bool:
    if declared.scope is None or _is_within(declared.scope, acl) or _has_user_within(declared.scope, acl):
        return True
    if acl.principal.startswith("User:") and acl.principal.removeprefix("User:") in declared.users:
        return True
    if any(map(acl.covers, declared.scope.of(SCOPE_KIND_OF.get(acl.resource_type, "")))):
        return True
    if acl.resource_type != ResourceType.TOPIC:
        return False
    is_one_name = acl.pattern_type == PatternType.LITERAL and acl.name != WILDCARD
    return acl.name in declared.topics if is_one_name else any(map(acl.covers, declared.topics))


def _is_within(scope: Scope, acl: Acl) -> bool:
    """An ACL belongs to the scope of its resource. If the scope has no prefixes for that type of resource, it belongs
    to the scope of its user."""
    kind = SCOPE_KIND_OF.get(acl.resource_type, "")
    return scope.contains(kind, acl.name) if scope.of(kind) else _has_user_within(scope, acl)


def _has_user_within(scope: Scope, acl: Acl) -> bool:
    kind, _, name = acl.principal.partition(":")
    return scope.contains("users", name if kind == "User" else "")


def difference_of(acl: Acl) -> Difference:
    """Name an ACL for the output. The caller adds its permission, as the current or as the declared value."""
    prefix = "prefix " if acl.pattern_type == PatternType.PREFIXED else ""
    source = "" if acl.host == WILDCARD else f" from {acl.host}"
    resource = f"{ResourceType(acl.resource_type).name.lower()} {prefix}{acl.name}"
    return Difference(f"ACL of {acl.principal}", f"{Operation(acl.operation).name} on {resource}{source}", None, None)


def _removal(acl: Acl) -> Difference:
    return difference_of(acl)._replace(current=Permission(acl.permission).name)
