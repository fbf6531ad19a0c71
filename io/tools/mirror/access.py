"""This module copies ACLs and quotas from one cluster to another, and reports what cannot be copied.

Invariant: every ACL is copied as it is, including rights to write. An entry is removed at the target only if this
process saw it disappear at the source.
"""

from contextlib import suppress

from odradek.core.features.mirroring.client.promotion import abbreviated_list
from odradek.core.security.acl import Acl, AclFilter
from odradek.core.security.quota import Entity
from odradek.core.types import batched
from odradek.io.client import Client
from odradek.io.client.admin.configs import GROUP, config_resources
from odradek.io.client.errors import ClientError

ACLS_AT_ONCE = 1000


class AccessCopier:
    """A copier of ACLs and quotas, which remembers what the source had in the previous round.

    Each method runs one round, and returns warnings for the user. `acls` and `quotas` raise `ClientError`.
    """

    def __init__(self, source: Client, target: Client) -> None:
        self._source = source
        self._target = target
        self._acls: set[Acl] = set()
        self._quotas: dict[Entity, dict[str, float]] = {}

    def acls(self) -> list[str]:
        """Copy the ACLs. New entries are created before old ones are deleted, so that a resource is never without an
        entry. Entries that deny are created before those that allow."""
        there, here = set(self._source.list_acls()), set(self._target.list_acls())
        for some in batched(sorted(there - here, key=lambda acl: (acl.permission, acl)), ACLS_AT_ONCE):
            self._target.create_acls(some)
        if gone := (self._acls - there) & here:
            self._target.delete_acls(AclFilter(*acl) for acl in sorted(gone))
        self._acls = there
        own = sorted({acl.principal for acl in here - there - gone})
        return (
            [f"the target has ACLs that the source does not have, for {abbreviated_list(own)}: they stay"]
            if own
            else []
        )

    def quotas(self) -> list[str]:
        there, here = self._source.list_quotas(), self._target.list_quotas()
        refused = []
        for entity in {**self._quotas, **there}:
            has = here.get(entity, {})
            wanted = dict.fromkeys(self._quotas.get(entity, ())) | there.get(entity, {})
            if changes := {key: value for key, value in wanted.items() if has.get(key) != value}:
                try:
                    self._target.alter_quotas(entity, changes)
                except ClientError as error:
                    if error.code is None:
                        raise
                    who = ", ".join(f"{kind} {name or '(default)'}" for kind, name in entity)
                    refused.append(f"the quotas of {who} are not copied: {error}")
        self._quotas = there
        return refused

    def differences(self) -> list[str]:
        """Compare the ACLs and quotas of the source and the target cluster, and return messages about the differences.
        Nothing is changed. ACLs or quotas that the user may not list in both clusters are not compared."""
        warnings = []
        with suppress(ClientError):
            if acls := set(self._source.list_acls()) ^ set(self._target.list_acls()):
                principals = sorted({acl.principal for acl in acls})
                warnings.append(
                    f"the ACLs of {abbreviated_list(principals)} differ: --acls of run and promote copies them"
                )
        with suppress(ClientError):
            there, here = self._source.list_quotas(), self._target.list_quotas()
            entities = [entity for entity in there | here if there.get(entity) != here.get(entity)]
            if names := [" and ".join(f"{kind} {name or '(default)'}" for kind, name in key) for key in entities]:
                warnings.append(
                    f"the quotas of {abbreviated_list(names)} differ: --quotas of run and promote copies them"
                )
        return warnings

    def leftovers(self) -> list[str]:
        """Warn of passwords, delegation tokens and settings of groups, which are not copied. There is no warning if the
        user may not list them, or if the source has none."""
        warnings = []
        with suppress(ClientError):
            if users := sorted(self._source.list_users().keys() - self._target.list_users().keys()):
                warnings.append(
                    f"passwords cannot be copied: create {abbreviated_list(users)} with odradek user create"
                )
        with suppress(ClientError):
            if self._source.list_tokens():
                warnings.append("delegation tokens cannot be copied: create new ones with odradek token create")
        with suppress(ClientError):
            if groups := sorted({*config_resources(self._source, GROUP)} - {*config_resources(self._target, GROUP)}):
                warnings.append(
                    f"the settings of groups are not copied: set those of {abbreviated_list(groups)} at the target"
                )
        return warnings
