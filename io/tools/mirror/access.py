"""This module copies ACLs and quotas from one cluster to another, and reports what cannot be copied.

Invariant: every ACL is copied as it is, including rights to write. An entry is removed at the target only if this
process saw it disappear at the source.
"""

from contextlib import suppress

from odradek.core.features.mirroring.client.promotion import abbreviated_list
from odradek.core.security.acl import Acl
from odradek.core.security.quota import Entity
from odradek.io.client import Client
from odradek.io.client.admin.acl_copy import AclCopy, matches_no_client
from odradek.io.client.admin.configs import GROUP, config_resources
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import await_earlier_tasks, together
from odradek.io.tools.mirror.rounds import RoundReport

QuotaValue = tuple[Entity, str, float]
"""An entity with the name and the value of one of its quotas."""


class AccessCopier:
    """A copier of ACLs and quotas, which remembers what the source had in earlier rounds.

    `acls` and `quotas` each run one round, and raise `ClientError` if a cluster cannot be used.
    """

    def __init__(self, source: Client, target: Client) -> None:
        self._source = source
        self._target = target
        self._acls: set[Acl] = set()
        self._quotas: set[QuotaValue] = set()

    def acls(self) -> RoundReport:
        """Copy the ACLs. New entries are created before old ones are deleted, so that a resource is never without an
        entry."""
        at_source = set(self._source.list_acls())
        copy = AclCopy(self._target, at_source)
        self._acls |= at_source  # Even after a round that fails halfway, a later revocation is recognised.
        copy.create()
        revoked = (self._acls - at_source) & copy.present
        self._acls = at_source | copy.remove(revoked)
        warnings = copy.warnings
        if own := sorted({acl.principal for acl in copy.present - at_source - revoked}):
            warnings += [f"the target has ACLs that the source does not have, for {abbreviated_list(own)}: they stay"]
        return RoundReport(warnings, copy.errors)

    def quotas(self) -> RoundReport:
        """Copy each quota by itself. One that the source has removed is removed if it still has the copied value."""
        at_source, at_target = self._source.list_quotas(), self._target.list_quotas()
        errors: list[str] = []
        # A value is remembered for as long as the target has it, so a removal that has failed is tried again.
        self._quotas = (self._quotas & _quota_values(at_target)) | _quota_values(at_source)

        def copy(entity: Entity) -> None:
            present = at_target.get(entity, {})
            copied = [key for key, value in present.items() if (entity, key, value) in self._quotas]
            wanted = dict.fromkeys(copied) | at_source.get(entity, {})
            for key in [key for key in wanted if present.get(key) != wanted[key]]:
                try:
                    self._target.alter_quotas(entity, {key: wanted[key]})
                except ClientError as error:
                    if error.code is None:
                        raise
                    owner = ", ".join(f"{kind} {name or '(default)'}" for kind, name in entity)
                    await_earlier_tasks()
                    errors.append(f"the quota {key} of {owner} is not copied: {error}")
                else:
                    if key in present:
                        self._quotas.discard((entity, key, present[key]))

        together(at_target | at_source, copy).checked()
        return RoundReport(errors=errors)

    def lockouts(self, *, will_copy_acls: bool) -> list[str]:
        """Return why clients of the source will not get the same access to the target. Nothing is changed. What the
        user may not list, or a cluster does not have, is not compared."""
        problems = []
        with suppress(ClientError):
            acls = () if will_copy_acls else set(self._source.list_acls()) - set(self._target.list_acls())
            if principals := sorted({acl.principal for acl in acls if not matches_no_client(acl)}):
                problems.append(f"the target lacks ACLs of {abbreviated_list(principals)}: --acls copies them")
        with suppress(ClientError):
            if users := sorted(self._source.list_users().keys() - self._target.list_users().keys()):
                problems.append(
                    f"passwords cannot be copied: create {abbreviated_list(users)} with odradek user create"
                )
        with suppress(ClientError):
            owners = {token.owner for token in self._source.list_tokens()}
            with suppress(ClientError):  # A target without tokens refuses to list them.
                owners -= {token.owner for token in self._target.list_tokens()} if owners else set()
            if owners:
                problems.append(
                    f"delegation tokens cannot be copied: give {abbreviated_list(sorted(owners))} new ones with "
                    "odradek token create"
                )
        return problems

    def differences(self) -> list[str]:
        """Return the differences in quotas and in the settings of groups, which lock no client out."""
        warnings = []
        with suppress(ClientError):
            there, here = self._source.list_quotas(), self._target.list_quotas()
            entities = [entity for entity in there | here if there.get(entity) != here.get(entity)]
            if names := [" and ".join(f"{kind} {name or '(default)'}" for kind, name in key) for key in entities]:
                warnings.append(
                    f"the quotas of {abbreviated_list(names)} differ: --quotas of run and promote copies them"
                )
        with suppress(ClientError):
            if groups := sorted({*config_resources(self._source, GROUP)} - {*config_resources(self._target, GROUP)}):
                warnings.append(
                    f"the settings of groups are not copied: set those of {abbreviated_list(groups)} at the target"
                )
        return warnings


def _quota_values(quotas: dict[Entity, dict[str, float]]) -> set[QuotaValue]:
    return {(entity, key, value) for entity, values in quotas.items() for key, value in values.items()}
