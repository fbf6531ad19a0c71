"""ACLs, quotas and SCRAM users are changed and described; other stories run with few rights."""

from tests.jvm.twin.stories import classic_groups, consumer_groups, logs, mixed, offsets, settings, topics, transactions
from tests.jvm.twin.story import story

ANY, TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, TOKEN, USER = range(1, 8)
MATCH, LITERAL, PREFIXED = 2, 3, 4
DENY, ALLOW = 2, 3
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS = range(2, 12)
CREATE_TOKENS, TWO_PHASE_COMMIT = 13, 15


def grant(kind, name, pattern, operation):
    """An ACL that allows the test's own connections something."""
    resource = {"resource_type": kind, "resource_name": name, "resource_pattern_type": pattern}
    return resource | {"principal": "User:ANONYMOUS", "host": "*", "operation": operation, "permission_type": ALLOW}


def restrict(t, grants):
    """Allow only these, and what the nodes and the twin itself need."""
    needed = [
        grant(CLUSTER, "kafka-cluster", LITERAL, operation) for operation in (ALTER, CLUSTER_ACTION, ALTER_CONFIGS)
    ]
    t.request("CreateAcls", creations=needed + grants)


@story(seeds=14)
def rights(t):
    t.create("a")
    t.create("b")
    grants = []
    for kind, name, pattern in (
        *((TOPIC, name, LITERAL) for name in ("a", "b", "absent")),
        *((TOPIC, name, PREFIXED) for name in ("c", "t")),
        *((kind, "", PREFIXED) for kind in (GROUP, TRANSACTIONAL_ID)),
    ):
        usual = [READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS]
        operations = t.random.sample(usual, t.pick(0, 1, 2, 4, 6)) + [ALL] * (kind != TOPIC and t.chance(0.5))
        # A resource without any ACL would be open to all.
        grants += [grant(kind, t.name(name), pattern, operation) for operation in (CREATE_TOKENS, *operations)]
    restrict(t, grants)
    t.pick(
        *[topics.topics, transactions.transactions, mixed.mixed] * 2,
        *(settings.topic_settings, logs.logs, logs.fetch_sessions, logs.idempotence),
        *(offsets.offsets, classic_groups.classic_groups, consumer_groups.consumer_groups),
    )(t)


def some_acl(t):
    acl = grant(t.pick(TOPIC, TOPIC, GROUP, TRANSACTIONAL_ID), t.name("a", "ab"), t.pick(LITERAL, PREFIXED), ALL)
    return acl | {
        "principal": "User:" + t.name("u", "v"),
        "host": t.pick("*", "*", "127.0.0.1"),
        "operation": t.pick(ALL, READ, WRITE, DESCRIBE),
        "permission_type": t.pick(DENY, ALLOW),
    }


@story(seeds=4)
def acls(t):
    for _ in range(25):
        t.pick(create_acl, find_acls)(t)


def create_acl(t):
    label, wrong = t.mistake(
        0.4,
        any_type={"resource_type": ANY},
        any_operation={"operation": ANY},
        any_permission={"permission_type": ANY},
        match={"resource_pattern_type": MATCH},
        wildcard={"resource_name": "*"},
        empty_name={"resource_name": ""},
        cluster=grant(CLUSTER, "kafka-cluster", LITERAL, ALL),
        other_cluster={"resource_type": CLUSTER},
        host_name={"host": "example"},
        empty_host={"host": ""},
        network={"host": "127.0.0.0/8"},
        untyped_principal={"principal": t.name("u")},
        group_principal={"principal": "Group:" + t.name("u")},
        user={"resource_type": USER, "operation": CREATE_TOKENS},
        token={"resource_type": TOKEN},
        two_phase={"operation": TWO_PHASE_COMMIT},
        twice={},
    )
    t.request("CreateAcls", label, creations=[some_acl(t) | wrong] * (1 + (label == "twice")))


def find_acls(t):
    acl = some_acl(t)
    wanted = {
        "resource_type_filter": t.pick(ANY, acl["resource_type"]),
        "resource_name_filter": t.pick(None, None, acl["resource_name"], "*", ""),
        "pattern_type_filter": t.pick(ANY, ANY, MATCH, LITERAL, PREFIXED),
        "principal_filter": t.pick(None, acl["principal"]),
        "host_filter": t.pick(None, None, "*"),
        "operation": t.pick(ANY, ANY, acl["operation"]),
        "permission_type": t.pick(ANY, ANY, ALLOW),
    }
    t.request(t.pick("DescribeAcls", "DescribeAcls", "DeleteAcls"), filters=[wanted] * t.pick(1, 1, 2), **wanted)


@story(seeds=4)
def quotas(t):
    for _ in range(25):
        user = {"entity_type": "user", "entity_name": t.pick(t.name("u", "v"), None)}
        client = {"entity_type": "client-id", "entity_name": t.pick(t.name("c"), None)}
        address = {"entity_type": "ip", "entity_name": t.pick("127.0.0.9", None)}
        label, entity = t.pick(
            *[("", quota_entity) for quota_entity in ([user], [user], [client], [client, user], [address])] * 2,
            ("ip_and_user", [address, user]),
            ("no_entity", []),
            ("odd_type", [{"entity_type": "group", "entity_name": "g"}]),
            ("type_twice", [user, user]),
            ("empty_name", [user | {"entity_name": ""}]),
        )
        if t.chance(0.6):
            rates = ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate")
            alter_quota(t, label, entity, "connection_creation_rate" if entity == [address] else t.pick(*rates))
        else:
            exact = [
                component | {"match_type": int(component["entity_name"] is None), "match": component["entity_name"]}
                for component in entity
            ]
            components = [
                t.pick(exact_filter, exact_filter | {"match_type": 2, "match": None}) for exact_filter in exact
            ]
            t.request("DescribeClientQuotas", label, components=components, strict=t.chance(0.5))


def alter_quota(t, label, entity, key):
    mistake, wrong = t.mistake(
        0 if label else 0.4,
        zero={"value": 0.0},
        negative={"value": -1.0},
        fraction={"value": 1e9 + 0.5},
        huge={"value": 1e19},
        odd_key={"key": "rate"},
        key_of_ip={"key": "connection_creation_rate"},
        remove={"remove": True},
        remove_odd_key={"key": "rate", "remove": True},
        twice={},
        no_change={},
    )
    changes = [{"key": key, "value": t.pick(1e9, 2e9)} | wrong] * {"twice": 2, "no_change": 0}.get(mistake, 1)
    entries = [{"entity": entity, "ops": changes}]
    t.request("AlterClientQuotas", label or mistake, entries=entries, validate_only=t.chance(0.1))


@story(seeds=4)
def scram_users(t):
    for _ in range(20):
        user = t.name("u", "v", "ä=,")
        if t.chance(0.6):
            alter_user(t, user)
        else:
            label, names = t.pick(
                ("", [user]), ("all", None), ("none", []), ("twice", [user] * 2), ("empty_name", [""])
            )
            t.request("DescribeUserScramCredentials", label, users=names and [{"name": name} for name in names])


def credential(user, mechanism):
    secret = {"salt": b"salt", "salted_password": bytes(32 * mechanism)}
    return {"name": user, "mechanism": mechanism, "iterations": 4096} | secret


def alter_user(t, user):
    label, wrong = t.mistake(
        0.4,
        empty_name={"name": ""},
        odd_mechanism={"mechanism": t.pick(0, 3)},
        few={"iterations": 4095},
        most={"iterations": 16384},
        many={"iterations": 16385},
        default={"iterations": -1},
        no_salt={"salt": b""},
        short_password={"salted_password": b"x"},
        twice={},
        both_mechanisms={},
        add_and_delete={},
    )
    mechanism = t.pick(1, 2)
    entry = credential(user, mechanism) | wrong
    entries = [entry, *{"twice": [entry], "both_mechanisms": [credential(user, 3 - mechanism)]}.get(label, [])]
    lists = (
        ("upsertions", "deletions") if label == "add_and_delete" else [t.pick("upsertions", "upsertions", "deletions")]
    )
    t.request("AlterUserScramCredentials", label, **dict.fromkeys(lists, entries))
