"""This module declares the records of the metadata log for ACLs and quotas, in Kafka's schemas.

`controller.records` frames them, and `access.py` applies them.
"""

from odradek.core.wire.schema import array, boolean, float64, int8, record, string, struct, uuid


@record(versions=(0, 0), flexible=0)
class AccessControlEntryRecord:
    """An ACL was created."""

    id: bytes = uuid()
    resource_type: int = int8()
    resource_name: str = string()
    pattern_type: int = int8()
    principal: str = string()
    host: str = string()
    operation: int = int8()
    permission_type: int = int8()


@record(versions=(0, 0), flexible=0)
class RemoveAccessControlEntryRecord:
    """An ACL was deleted."""

    id: bytes = uuid()


@struct
class QuotaEntityData:
    entity_type: str = string()
    entity_name: str | None = string(nullable=True)


@record(versions=(0, 0), flexible=0)
class ClientQuotaRecord:
    """One quota of an entity was set or removed."""

    entity: tuple[QuotaEntityData, ...] = array(QuotaEntityData)
    key: str = string()
    value: float = float64()
    remove: bool = boolean()


AccessRecord = AccessControlEntryRecord | RemoveAccessControlEntryRecord | ClientQuotaRecord
