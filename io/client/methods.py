"""This module makes the admin functions methods of `Client`: `client.create_topics(…)` is
`admin.topics.create_topics(client, …)`.

Invariant: a module of `admin` is imported at the first use of one of its methods; a type checker sees the function
itself.  A call about several items returns `Results`.
"""

from importlib import import_module
from typing import TYPE_CHECKING


class _Method:
    """A `_Method` is a descriptor that imports an admin function at its first use, and binds it to the client."""

    def __init__(self, module: str, name: str) -> None:
        self._module = f"odradek.io.client.admin.{module}"
        self._name = name

    def __get__(self, client: object, owner: type | None = None) -> object:
        return getattr(import_module(self._module), self._name).__get__(client, owner)


class _Module:
    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, name: str) -> _Method:
        return _Method(self._name, name)


if TYPE_CHECKING:
    from odradek.io.client.admin import (
        acls,
        cluster,
        configs,
        erasure,
        groups,
        lag,
        logs,
        offsets,
        partitions,
        quotas,
        share_groups,
        tokens,
        topics,
        txns,
        users,
    )
else:
    acls, cluster, configs, groups, lag = map(_Module, ("acls", "cluster", "configs", "groups", "lag"))
    erasure, logs, offsets, partitions, quotas = map(_Module, ("erasure", "logs", "offsets", "partitions", "quotas"))
    share_groups, tokens, topics, txns, users = map(_Module, ("share_groups", "tokens", "topics", "txns", "users"))


class AdminMethods:
    """`AdminMethods` is the base class that gives `Client` the admin functions as methods."""

    create_topics = topics.create_topics
    delete_topics = topics.delete_topics
    grow_topic = topics.grow_topic
    read_configs = configs.read_configs
    change_configs = configs.change_configs

    list_offsets = offsets.list_offsets
    delete_records = logs.delete_records
    read_log_dirs = logs.read_log_dirs
    reassign = partitions.reassign
    reassignments = partitions.reassignments
    elect = partitions.elect

    erasure_counters = erasure.erasure_counters
    erase_records = erasure.erase_records
    erasure_statuses = erasure.erasure_statuses
    wait_for_erasures = erasure.wait_for_erasures

    groups_by_broker = groups.groups_by_broker
    describe_group = groups.describe_group
    group_state = groups.group_state
    group_lags = lag.group_lags
    committed_offsets = groups.committed_offsets
    commit = groups.commit
    delete_offsets = groups.delete_offsets
    delete_groups = groups.delete_groups
    share_offsets = share_groups.share_offsets
    set_share_offsets = share_groups.set_share_offsets
    delete_share_offsets = share_groups.delete_share_offsets

    transactions_by_broker = txns.transactions_by_broker
    describe_transaction = txns.describe_transaction
    producers_by_partition = txns.producers_by_partition
    find_hanging = txns.find_hanging
    abort_hanging = txns.abort_hanging
    abort_transaction = txns.abort_transaction

    describe_cluster = cluster.describe_cluster
    add_voter = cluster.add_voter
    remove_voter = cluster.remove_voter
    unregister_broker = cluster.unregister_broker
    raise_features = cluster.raise_features

    list_acls = acls.list_acls
    create_acls = acls.create_acls
    delete_acls = acls.delete_acls
    list_quotas = quotas.list_quotas
    alter_quotas = quotas.alter_quotas
    list_users = users.users
    set_password = users.set_password
    delete_user = users.delete_user
    list_tokens = tokens.tokens
    create_token = tokens.create_token
    renew_token = tokens.renew_token
    expire_token = tokens.expire_token
