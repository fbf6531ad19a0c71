"""`ssl.principal.mapping.rules`: how the subject of a certificate becomes the name of a user (KIP-371).

Knows: the syntax of the rules.  Does not know: certificates.
Invariant: the first rule whose pattern covers the whole subject decides; without one there is no user.
"""

import re
from typing import Final, NamedTuple

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.setting import shown

RULES: Final = "ssl.principal.mapping.rules"

_RULE: Final = re.compile(r"\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|\Z)")
_REFERENCE: Final = re.compile(r"\\(.)|\$([0-9])|\$\{(\w+)\}")


class PrincipalRule(NamedTuple):
    """`replacement` names groups as Java does: `$1`, `${name}`.  `case` is L, U or empty."""

    pattern: re.Pattern[str]
    replacement: str
    case: str


def rules_of(settings: ListenerSettings) -> tuple[PrincipalRule, ...]:
    """The rules of a listener.  Raises `ConfigError`."""
    text, at, rules = settings[RULES], 0, []
    while at < len(text):
        found = _RULE.match(text, at)
        if found is None:
            raise settings.error(RULES, f"'{shown(text[at:])}' is not DEFAULT or RULE:pattern/replacement/[LU]")
        try:
            rules.append(_rule("(?s).*", "$0", "") if found[1] is None else _rule(*found.groups()))
        except (re.error, OverflowError) as error:
            raise settings.error(RULES, f"'{shown(found[0])}' is invalid: {error}") from None
        at = found.end()
    return tuple(rules)


def _rule(pattern: str, replacement: str, case: str) -> PrincipalRule:
    compiled = re.compile(re.sub(r"\(\?<(?=\w)", "(?P<", pattern), re.ASCII)
    for _, number, name in _REFERENCE.findall(replacement):
        if int(number or 0) > compiled.groups or (name and name not in compiled.groupindex):
            raise re.error(f"the pattern has no group {number or name}")
    return PrincipalRule(compiled, replacement, case)


def user_of(rules: tuple[PrincipalRule, ...], subject: str) -> str | None:
    """The user for a subject in the form of RFC 2253; None if no rule matches."""
    for rule in rules:
        if found := rule.pattern.fullmatch(subject):
            return _replaced(rule, found)
    return None


def _replaced(rule: PrincipalRule, found: re.Match[str]) -> str:
    name = _REFERENCE.sub(lambda one: one[1] or found[one[3] or int(one[2])] or "", rule.replacement)
    return {"L": name.lower(), "U": name.upper()}.get(rule.case, name)
