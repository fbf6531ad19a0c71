"""The permissions that each API needs, from the table that the broker checks.  They are a section of `apis.md`."""

from collections.abc import Iterator

from odradek.core.features.installed import CLIENT_APIS, CONTROLLER_APIS
from odradek.core.requests import node_traffic
from odradek.core.security.acl import ResourceType
from odradek.core.security.authorizer import right
from odradek.core.security.rights import IfDenied, Need
from odradek.core.wire.registry import APIS
from tests.docs.markdown import table

RIGHTS = {key: api.needs for key, api in (CONTROLLER_APIS | CLIENT_APIS).items()}
AT_CONTROLLERS = {key: api.needs for key, api in CONTROLLER_APIS.items()}
MARKS = {IfDenied.REFUSE_ENTRY: "¹", IfDenied.BY_HANDLER: "²"}
"""The frequent outcomes, which the page explains once."""


def parts() -> Iterator[str]:
    yield "## Permissions"
    yield (
        "With [ACLs](../operating/acls.md), each API needs these permissions. If one is missing, the whole request "
        "is refused, unless the table says otherwise."
    )
    yield " ".join(f"Without one marked {mark}, {outcome.value}." for outcome, mark in MARKS.items())
    named = [(APIS[key].name, RIGHTS[key]) for key in sorted(RIGHTS)]
    named += [(f"{APIS[key].name} at a controller", own) for key, own in AT_CONTROLLERS.items() if own != RIGHTS[key]]
    rows: dict[str, list[str]] = {}
    for name, needs in named:
        rows.setdefault("<br>".join(map(_sentence, needs)) or "nothing", []).append(name)
    yield table(("API", "needs (and what happens without it)"), [(", ".join(rows[text]), text) for text in rows])
    yield "### Requests of nodes"
    yield (
        "Traffic between nodes needs only CLUSTER_ACTION on CLUSTER. It consists of the APIs that always need this "
        "permission, and of the following requests."
    )
    forms = [(APIS[key].name, form.text) for key, form in node_traffic.AT_BROKERS.items()]
    forms += [(f"{APIS[key].name} at a controller", form.text) for key, form in node_traffic.AT_CONTROLLERS.items()]
    yield table(("API", "what a node sends it for"), forms)


def _sentence(need: Need) -> str:
    first, last = need.versions[0], need.versions[-1]
    versions = f"v{first}–{last}" if last < 100 else f"from v{first}" if first else ""
    when = ", ".join(filter(None, (versions, need.when and need.when.text)))
    text = right(*need[:2]).replace(" on ", " on any " if need.field is None else " on ")
    text = f"no DENY of {text}" if need.only_deny_counts else text
    text += f" or {right(need.or_on_cluster, ResourceType.CLUSTER)}" if need.or_on_cluster else ""
    text += "" if need.if_denied is IfDenied.REFUSE_REQUEST else MARKS.get(need.if_denied, f" ({need.if_denied.value})")
    return f"{when}: {text}" if when else text
