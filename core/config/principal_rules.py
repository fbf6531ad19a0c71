"""This module implements `ssl.principal.mapping.rules`, which map the subject of a certificate to a user name
(KIP-371).

Invariant: the first rule whose pattern matches the whole subject decides; if no rule matches, there is no user.
"""

import re
from typing import Final, NamedTuple

from odradek.core.config.authentication import ListenerSettings
from odradek.core.config.setting import shown

RULES: Final = "ssl.principal.mapping.rules"

_RULE: Final = re.compile(r"\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|\Z)")
_REFERENCE: Final = re.compile(r"\\(.)|\$([0-9])|\$\{(\w+)\}")


class PrincipalRule(NamedTuple):
    """One mapping rule, written as `RULE:pattern/replacement/[LU]`."""

    pattern: re.Pattern[str]
    replacement: str
    """The user name, with references to groups as in Java: `$1`, `${name}`."""
    case: str
    """"L" converts the name to lower case, "U" to upper case, and "" leaves it."""


def rules_of(settings: ListenerSettings) -> tuple[PrincipalRule, ...]:
    """The rules of a listener.  Raises `ConfigError`."""
    text, position, rules = settings[RULES], 0, []
    while position < len(text):
        match = _RULE.match(text, position)
        if match is None:
            raise settings.error(RULES, f"'{shown(text[position:])}' is not DEFAULT or RULE:pattern/replacement/[LU]")
        try:
            rules.append(_rule("(?s).*", "$0", "") if match[1] is None else _rule(*match.groups()))
        except (re.error, OverflowError) as error:
            raise settings.error(RULES, f"'{shown(match[0])}' is invalid: {error}") from None
        position = match.end()
    return tuple(rules)


def _rule(pattern: str, replacement: str, case: str) -> PrincipalRule:
    compiled = re.compile(re.sub(r"\(\?<(?=\w)", "(?P<", pattern), re.ASCII)
    for _, number, name in _REFERENCE.findall(replacement):
        if int(number or 0) > compiled.groups or (name and name not in compiled.groupindex):
            raise re.error(f"the pattern has no group {number or name}")
    return PrincipalRule(compiled, replacement, case)


def user_of(rules: tuple[PrincipalRule, ...], subject: str) -> str | None:
    """Return the user name for a certificate subject in RFC 2253 form, or None if no rule matches."""
    for rule in rules:
        if match := rule.pattern.fullmatch(subject):
            return _replaced(rule, match)
    return None


def _replaced(rule: PrincipalRule, match: re.Match[str]) -> str:
    name = _REFERENCE.sub(
        lambda reference: reference[1] or match[reference[3] or int(reference[2])] or "", rule.replacement
    )
    return {"L": name.lower(), "U": name.upper()}.get(rule.case, name)
