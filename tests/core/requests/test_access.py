"""Creating, describing and deleting ACLs and quotas."""

from itertools import product

import pytest

from odradek.core.config.setting import ConfigError
from odradek.core.config.values import parse_broker
from odradek.core.limits import Limits
from odradek.core.security.acl import FILTER, Acl, AclFilter, as_fields
from odradek.core.wire.acls import DescribeAclsRequest
from odradek.core.wire.quotas import ComponentData, DescribeClientQuotasRequest
from tests.support.exchanges import booted
from tests.support.lab import Lab
from tests.support.secured import SETTINGS, acl, codes, grant, granting, limit, limiting, revoking, secured


def describing(**wanted):
    return DescribeAclsRequest(**as_fields(AclFilter(**wanted), FILTER))


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": ""},
        {"name": "x" * 5000},
        {"resource_type": 4},
        {"resource_type": 1},
        {"pattern_type": 2},
        {"operation": 1},
        {"operation": 99},
        {"permission": -1},
        {"principal": "app"},
        {"host": "localhost"},
        *(
            {"host": host}
            for host in ("10.0.0.0/33", "::/129", "10.0.0.0/", "/8", "10.0.0.0/255.0.0.0", "*/8", "::/8/8")
        ),
    ],
)
def test_an_invalid_acl_is_refused_alone_and_a_repeated_one_is_stored_once(wrong):
    lab, root, _ = secured()
    results = root.request(granting("READ TOPIC t", acl("READ TOPIC t", **wrong), "READ TOPIC t")).results
    assert [result.error_code for result in results] == [0, 42, 0]
    assert list(lab.node.broker.access.acls) == [acl("READ TOPIC t")]


@pytest.mark.parametrize("snapshot_bytes", [1, 2**20])
def test_what_is_left_after_overlapping_deletions_is_there_after_a_restart(snapshot_bytes):
    lab, root, _ = secured(limits=Limits(metadata_snapshot_bytes=snapshot_bytes))
    limit(root, {"user": None, "client-id": "c"}, request_percentage=2.5, producer_byte_rate=7)
    grant(root, *(f"READ TOPIC t{number}" for number in range(100)))
    told = root.request(revoking(AclFilter(name="t1"), AclFilter(2, "t1", 3), AclFilter(operation=0))).filter_results
    assert [(result.error_code, len(result.matching_acls)) for result in told] == [(0, 1), (0, 1), (42, 0)]

    access = Lab(lab.files, SETTINGS).boot().node.broker.access
    assert (access, len(access.acls), len(access.quotas)) == (lab.node.broker.access, 99, 1)


def test_the_answer_names_a_client_id_before_its_user():
    _, client = booted()
    (told,) = client.request(limiting({"user": "a", "client-id": "c"}, producer_byte_rate=1)).entries
    assert [part.entity_type for part in told.entity] == ["client-id", "user"]


def test_without_an_authorizer_acls_are_refused():
    _, client = booted()
    assert [codes(client.request(request)) for request in (describing(), granting("READ TOPIC t"), revoking())] == [
        {54}
    ] * 3


@pytest.mark.parametrize(
    ("entity", "values"),
    [
        *(({"user": "a"}, {"producer_byte_rate": value}) for value in (0, -1, 1.5, float("nan"), float("inf"))),
        *(
            (quota_entity, {"producer_byte_rate": 1})
            for quota_entity in ({}, {"user": ""}, {"topic": "t"}, {"ip": None})
        ),
        *(
            (quota_entity, {"connection_creation_rate": 1})
            for quota_entity in ({"user": "a"}, {"ip": "x"}, {"ip": None, "user": "a"})
        ),
        ({"user": "a"}, {"producer_byte_rate": 1, "other": 1}),
    ],
)
def test_an_invalid_quota_changes_nothing(entity, values):
    lab, client = booted()
    assert (codes(client.request(limiting(entity, **values))), lab.node.broker.access.quotas) == ({42}, {})


def test_quotas_are_found_by_their_components():
    _, client = booted()
    for rate, entity in enumerate(({"user": "a"}, {"user": None}, {"user": "a", "client-id": "c"}), 1):
        limit(client, entity, producer_byte_rate=rate, consumer_byte_rate=None)

    def rates(*parts, strict=False):
        components = [ComponentData(entity_type=kind, match_type=how, match=name) for kind, how, name in parts]
        told = client.request(DescribeClientQuotasRequest(components=components, strict=strict))
        return told.error_code or sorted(value.value for entry in told.entries for value in entry.values)

    assert (rates(), rates(strict=True)) == ([1, 2, 3], [])
    assert (rates(("user", 0, "a")), rates(("user", 0, "a"), strict=True)) == ([1, 3], [1])
    assert (rates(("user", 1, None)), rates(("client-id", 2, None))) == ([2], [3])
    assert [rates(("x", 2, None)), rates(("user", 0, None)), rates(("ip", 2, None), ("user", 2, None))] == [35, 42, 42]


@pytest.mark.parametrize(
    "line",
    [
        "allow.everyone.if.no.acl.found=false",
        "authorizer.class.name=a.B",
    ],
)
def test_a_setting_that_would_not_do_what_it_says_is_refused(line):
    with pytest.raises(ConfigError) as raised:
        parse_broker(dict([line.split("=")]))
    assert line.startswith(raised.value.name)


def test_a_filter_selects_by_fields_what_it_finds_and_compares_only_those(monkeypatch):
    names, principals = ("a", "ab", "b", "*"), ("User:x", "User:y")
    stored = [
        Acl(*combination)
        for combination in product((2, 3), names, (3, 4), principals, ("*", "127.0.0.1"), (3, 4), (2, 3))
    ]
    fields = ((1, 2), (None, "ab", "*"), (1, 2, 3, 4), (None, "User:x"), (None, "*"), (1, 3), (1, 2))
    for wanted in map(AclFilter._make, product(*fields)):
        assert wanted.select(stored) == sorted(filter(wanted.finds, stored))

    compared = []
    monkeypatch.setattr(AclFilter, "finds", lambda self, one: compared.append(one))
    AclFilter(principal="User:z").select(stored)
    assert compared == []
