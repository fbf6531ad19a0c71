"""Decisions about rights, and the table of ACLs behind them."""

from itertools import product
from random import Random
from types import SimpleNamespace

import pytest

from odradek.core.base.client_notes import ClientNotes
from odradek.core.config.values import parse_broker
from odradek.core.limits import Limits
from odradek.core.security.access import AccessRules, acl_record
from odradek.core.security.acl import Operation, PatternType, Permission, ResourceType
from odradek.core.security.authorizer import Authorizer
from odradek.core.security.records import RemoveAccessControlEntryRecord
from tests.support.secured import SETTINGS, acl

DENY, PREFIXED = {"permission": Permission.DENY}, {"pattern_type": PatternType.PREFIXED}


def having(*acls, open_by_default=False, current=lambda: True, rules=None):
    rules = rules or AccessRules()
    for number, binding in enumerate(acls):
        rules.apply(acl_record(binding, number.to_bytes(16)))
    config = parse_broker(SETTINGS | {"allow.everyone.if.no.acl.found": str(open_by_default)})
    authorizer = Authorizer(config, Limits(access_decisions=40), rules, ClientNotes())
    authorizer.is_current = current

    def may(operation, name, user="app", host="127.0.0.1"):
        session = SimpleNamespace(principal=f"User:{user}", peer=(host, 1))
        return authorizer.allows(session, Operation[operation], ResourceType.TOPIC, name)

    return may


def test_a_denial_of_all_topics_beats_a_grant_of_one_but_no_super_user():
    may = having(acl("READ TOPIC t"), acl("READ TOPIC *", principal="User:*", **DENY))
    assert (may("READ", "t"), may("DESCRIBE", "t"), may("READ", "t", "root")) == (False, True, True)


def test_the_default_ends_with_the_first_acl_of_any_principal():
    may = having(acl("READ TOPIC t", principal="User:other"), open_by_default=True)
    assert (may("READ", "t"), may("READ", "u")) == (False, True)


@pytest.mark.parametrize(("written", "peer"), [("0:0:0:0:0:0:0:1", "::1"), ("127.0.0.2", "::ffff:127.0.0.2")])
def test_a_host_matches_in_any_spelling(written, peer):
    may = having(acl("READ TOPIC t", host=written))
    assert (may("READ", "t", host=peer), may("READ", "t")) == (True, False)


@pytest.mark.parametrize(
    ("network", "inside", "outside"),
    [
        ("10.1.2.3/24", "10.1.2.0 10.1.2.255 ::ffff:10.1.2.9", "10.1.1.255 10.1.3.0 ::a01:209"),
        ("10.1.2.3/32", "10.1.2.3", "10.1.2.2"),
        ("0.0.0.0/0", "0.0.0.0 255.255.255.255", "::1"),
        ("2001:DB8::/32", "2001:db8:: 2001:db8:ffff::1%eth0", "2001:db9:: 32.1.13.184"),
        ("::/0", "::1 fe80::1", "10.0.0.1 ::ffff:10.0.0.1"),
        ("::ffff:10.0.0.0/104", "10.9.9.9 ::ffff:10.0.0.1", "11.0.0.0"),
    ],
)
def test_a_denial_for_a_network_covers_exactly_its_addresses(network, inside, outside):
    may = having(acl("READ TOPIC t"), acl("READ TOPIC t", host=network, **DENY))
    assert [may("READ", "t", host=address) for address in inside.split()] == [False] * len(inside.split())
    assert [may("READ", "t", host=address) for address in outside.split()] == [True] * len(outside.split())


@pytest.mark.parametrize(
    ("acls", "expected"),
    [
        ([], False),
        ([acl("WRITE TOPIC t")], True),
        ([acl("WRITE TOPIC t"), acl("WRITE TOPIC t", **DENY)], False),
        ([acl("WRITE TOPIC t", **PREFIXED), acl("WRITE TOPIC t", **DENY)], True),
        ([acl("WRITE TOPIC tt", **PREFIXED), acl("WRITE TOPIC t", **DENY, **PREFIXED)], False),
        ([acl("WRITE TOPIC *"), acl("WRITE TOPIC t", **DENY, **PREFIXED)], True),
        ([acl("WRITE TOPIC t"), acl("ALL TOPIC *", **DENY)], False),
    ],
)
def test_a_right_on_at_least_one_topic(acls, expected):
    assert having(*acls)("WRITE", None) is expected


def test_only_super_users_pass_until_the_acls_are_loaded():
    loaded = []
    may = having(open_by_default=True, current=lambda: bool(loaded))
    assert (may("READ", "t"), may("READ", "t", "root")) == (False, True)
    loaded.append(True)
    assert may("READ", "t")


@pytest.mark.parametrize("seed", range(10))
def test_decisions_follow_a_plain_list_through_creations_and_removals(seed):
    """CVE-2024-27309, KAFKA-14265."""
    rng, rules, model = Random(seed), AccessRules(), {}
    may = having(rules=rules)
    names, operations = ("a", "ab", "abc", "b", "*"), ("READ", "WRITE", "DESCRIBE")
    for step in range(80):
        words = (rng.choice((*operations, "ALL")), rng.choice(names), rng.choice(("app", "a*", "*")))
        drawn = (*words, rng.random() < 0.5, rng.random() < 0.25)
        if drawn in model or len(model) > 8:
            rules.apply(RemoveAccessControlEntryRecord(id=model.pop(rng.choice(list(model)))))
        else:
            model[drawn] = step.to_bytes(16)
            more = (PREFIXED if drawn[3] else {}) | (DENY if drawn[4] else {})
            made = acl(f"{drawn[0]} TOPIC {drawn[1]}", principal=f"User:{drawn[2]}", **more)
            rules.apply(acl_record(made, model[drawn]))
        for operation, name in product(operations, names):
            denials = [
                denies
                for what, pattern, who, prefixed, denies in model
                if who != "a*" and (name.startswith(pattern) if prefixed else pattern in (name, "*"))
                if what in (operation, "ALL") or (operation == "DESCRIBE" and not denies)
            ]
            assert may(operation, name) == (bool(denials) and not any(denials))
    again = AccessRules()
    for record in rules.records():
        again.apply(record)
    assert again == rules == rules.copy()
