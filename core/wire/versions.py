"""ApiVersions, the first request of every client."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int16, int32, int64, string, struct

QUORUM_FEATURE = "kraft.version"
"""The feature whose level 1 means that the voters can change (KIP-853)."""


@body_of(ApiKey.API_VERSIONS)
class ApiVersionsRequest:
    """Ask which APIs and versions are served; the first request of a connection."""

    client_software_name: str = string(since=3, ignorable=True)
    client_software_version: str = string(since=3, ignorable=True)
    cluster_id: str | None = string(since=5, default=None, nullable=True, ignorable=True)
    node_id: int = int32(since=5, default=-1, ignorable=True)
    introduction: bytes = bytes_(since=3, tag=1000, ignorable=True)
    """Odradek's own field, which only nodes send to each other (see `cluster.introduction`)."""


@struct
class ApiVersion:
    api_key: int = int16()
    min_version: int = int16()
    max_version: int = int16()


@struct
class SupportedFeatureKey:
    name: str = string()
    min_version: int = int16()
    max_version: int = int16()


@struct
class FinalizedFeatureKey:
    name: str = string()
    max_version_level: int = int16()
    min_version_level: int = int16()


@body_of(ApiKey.API_VERSIONS)
class ApiVersionsResponse:
    """The version ranges served, and the features of the cluster."""

    error_code: int = int16()
    api_keys: tuple[ApiVersion, ...] = array(ApiVersion)
    throttle_time_ms: int = int32(since=1, ignorable=True)
    supported_features: tuple[SupportedFeatureKey, ...] = array(SupportedFeatureKey, since=3, tag=0, ignorable=True)
    finalized_features_epoch: int = int64(since=3, default=-1, tag=1, ignorable=True)
    finalized_features: tuple[FinalizedFeatureKey, ...] = array(FinalizedFeatureKey, since=3, tag=2, ignorable=True)
    zk_migration_ready: bool = boolean(since=3, tag=3, ignorable=True)
    introduction: bytes = bytes_(since=3, tag=1000, ignorable=True)
    """Odradek's own field, which only nodes send to each other (see `cluster.introduction`)."""
