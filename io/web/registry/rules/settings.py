"""The requests about the config and the mode of a subject, a context or the whole registry.

The field with the compatibility level is named `compatibility` in PUT, and `compatibilityLevel` elsewhere.
"""

from collections.abc import Container

from odradek.core.security.acl import Operation
from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.jsontext import Document, member
from odradek.io.web.registry.rules.call import Call, Change, no_subject
from odradek.io.web.registry.rules.content import check_rules
from odradek.io.web.registry.rules.deleting import erasure
from odradek.io.web.registry.rules.names import ALL_CONTEXTS, check_name, has_prefix, split
from odradek.io.web.registry.rules.records import LEVEL, config_of, subject_entry
from odradek.io.web.registry.rules.registering import check_share_of_memory
from odradek.io.web.registry.rules.unsupported import check_config_request

MODES = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")


def config(call: Call) -> Document:
    if call.flag("defaultToGlobal"):
        return call.state.config(call.scope)
    if _lacks(call, call.state.configs):
        text = f"Subject '{brief(call.scope)}' does not have subject-level compatibility configured"
        raise RegistryError(Code.NO_CONFIG, text)
    return _own_config(call)


def set_config(call: Call) -> Change:
    requested = dict(call.body)
    if "compatibility" in requested:
        requested[LEVEL] = requested.pop("compatibility")
    merged = config_of(call.state.configs.get(call.scope, {}) | requested)
    check_rules(merged.get("defaultRuleSet"))
    check_rules(merged.get("overrideRuleSet"))
    check_name(call.scope)
    call.check_writable(call.scope)
    check_config_request(call.body)
    check_share_of_memory(call)

    response = {"compatibility" if name == LEVEL else name: value for name, value in merged.items()}
    return Change([subject_entry("CONFIG", call.scope, merged)], response)


def delete_config(call: Call) -> Change:
    if _lacks(call, call.state.configs):
        raise no_subject(call.scope)
    call.check_writable(call.scope)

    return Change(call.state.removal("CONFIG", subject=call.scope), _own_config(call))


def mode(call: Call) -> Document:
    if call.flag("defaultToGlobal"):
        return {"mode": call.state.mode(call.scope)}
    if _lacks(call, call.state.modes):
        raise RegistryError(Code.NO_MODE, f"Subject '{brief(call.scope)}' does not have subject-level mode configured")
    return {"mode": call.state.modes.get(call.scope, "READWRITE")}


def set_mode(call: Call) -> Change:
    scope, state = call.scope, call.state
    call.permissions.require(Operation.ALTER_CONFIGS, scope)  # The errors below concern all subjects of a context.
    wanted = (member(call.body, "mode", str) or "").upper()
    check_name(scope)
    if call.body.get("mode", "") is None:
        return Change(state.removal("MODE", subject=scope), {})
    if wanted not in MODES:
        why = f"Valid values are READWRITE, READONLY and IMPORT, not '{brief(wanted)}'"
        raise RegistryError(Code.BAD_MODE, f"Invalid mode. {why}")
    check_share_of_memory(call)
    clearing = wanted == "IMPORT" and state.mode(scope) != "IMPORT" and not call.flag("force")
    there = state.within(scope) if clearing else []
    if not all(stored.deleted for stored in there):
        why = "delete them or use force=true"
        raise RegistryError(Code.NOT_PERMITTED, f"Cannot import since found existing subjects: {why}")

    return Change([*erasure(call, there), subject_entry("MODE", scope, {"mode": wanted})], {"mode": wanted})


def delete_mode(call: Call) -> Change:
    scope, state = call.scope, call.state
    call.permissions.require(Operation.ALTER_CONFIGS, scope)  # `recursive` reaches all subjects of a context.
    recursive = call.flag("recursive") and not split(scope)[1]
    scopes = [name for name in state.modes if name == scope or (recursive and has_prefix(name, scope))]
    if _lacks(call, state.modes) and not call.flag("recursive"):
        raise no_subject(scope)

    entries = [entry for name in scopes for entry in state.removal("MODE", subject=name)]
    return Change(entries, {} if _lacks(call, state.modes) else {"mode": state.modes.get(scope, "READWRITE")})


def _own_config(call: Call) -> Document:
    return {LEVEL: call.state.level} | call.state.configs.get(call.scope, {})


def _lacks(call: Call, table: Container[str]) -> bool:
    """Return whether the request's subject or context has no entry in `table`. That is never so for the whole registry
    or for all contexts together, which fall back to defaults."""
    return call.scope not in table and call.scope not in ("", ALL_CONTEXTS)
