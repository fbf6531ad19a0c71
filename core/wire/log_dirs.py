"""Log directories: AlterReplicaLogDirs, DescribeLogDirs and AssignReplicasToDirs.

Kafka uses these struct names in several messages; here they begin with the name of their message: `DirectoryData`,
`PartitionData`, `TopicData`.
"""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, int16, int32, int64, string, struct, uuid


@struct
class AlterReplicaLogDirTopic:
    name: str = string()
    partitions: tuple[int, ...] = array(int32)


@struct
class AlterReplicaLogDir:
    path: str = string()
    topics: tuple[AlterReplicaLogDirTopic, ...] = array(AlterReplicaLogDirTopic)


@body_of(ApiKey.ALTER_REPLICA_LOG_DIRS)
class AlterReplicaLogDirsRequest:
    """Move replicas to other log directories of the same broker."""

    dirs: tuple[AlterReplicaLogDir, ...] = array(AlterReplicaLogDir)


@struct
class AlterReplicaLogDirPartitionResult:
    partition_index: int = int32()
    error_code: int = int16()


@struct
class AlterReplicaLogDirTopicResult:
    topic_name: str = string()
    partitions: tuple[AlterReplicaLogDirPartitionResult, ...] = array(AlterReplicaLogDirPartitionResult)


@body_of(ApiKey.ALTER_REPLICA_LOG_DIRS)
class AlterReplicaLogDirsResponse:
    """The response to AlterReplicaLogDirs, with an error code for each partition."""

    throttle_time_ms: int = int32()
    results: tuple[AlterReplicaLogDirTopicResult, ...] = array(AlterReplicaLogDirTopicResult)


@struct
class DescribableLogDirTopic:
    topic: str = string()
    partitions: tuple[int, ...] = array(int32)


@body_of(ApiKey.DESCRIBE_LOG_DIRS)
class DescribeLogDirsRequest:
    """Request the log directories and what is in them."""

    topics: tuple[DescribableLogDirTopic, ...] | None = array(DescribableLogDirTopic, nullable=True)


@struct
class DescribeLogDirsPartition:
    partition_index: int = int32()
    partition_size: int = int64()
    offset_lag: int = int64()
    is_future_key: bool = boolean()


@struct
class DescribeLogDirsTopic:
    name: str = string()
    partitions: tuple[DescribeLogDirsPartition, ...] = array(DescribeLogDirsPartition)


@struct
class DescribeLogDirsResult:
    error_code: int = int16()
    log_dir: str = string()
    topics: tuple[DescribeLogDirsTopic, ...] = array(DescribeLogDirsTopic)
    total_bytes: int = int64(since=4, default=-1, ignorable=True)
    usable_bytes: int = int64(since=4, default=-1, ignorable=True)
    is_cordoned: bool = boolean(since=5, ignorable=True)


@body_of(ApiKey.DESCRIBE_LOG_DIRS)
class DescribeLogDirsResponse:
    """Directories, replicas and their sizes in bytes."""

    throttle_time_ms: int = int32()
    error_code: int = int16(since=3, ignorable=True)
    results: tuple[DescribeLogDirsResult, ...] = array(DescribeLogDirsResult)


@struct
class AssignReplicasToDirsRequestPartitionData:
    partition_index: int = int32()


@struct
class AssignReplicasToDirsRequestTopicData:
    topic_id: bytes = uuid()
    partitions: tuple[AssignReplicasToDirsRequestPartitionData, ...] = array(AssignReplicasToDirsRequestPartitionData)


@struct
class AssignReplicasToDirsRequestDirectoryData:
    id: bytes = uuid()
    topics: tuple[AssignReplicasToDirsRequestTopicData, ...] = array(AssignReplicasToDirsRequestTopicData)


@body_of(ApiKey.ASSIGN_REPLICAS_TO_DIRS)
class AssignReplicasToDirsRequest:
    """A broker reports in which directories its replicas are (KIP-858)."""

    broker_id: int = int32()
    broker_epoch: int = int64(default=-1)
    directories: tuple[AssignReplicasToDirsRequestDirectoryData, ...] = array(AssignReplicasToDirsRequestDirectoryData)


@struct
class AssignReplicasToDirsResponsePartitionData:
    partition_index: int = int32()
    error_code: int = int16()


@struct
class AssignReplicasToDirsResponseTopicData:
    topic_id: bytes = uuid()
    partitions: tuple[AssignReplicasToDirsResponsePartitionData, ...] = array(AssignReplicasToDirsResponsePartitionData)


@struct
class AssignReplicasToDirsResponseDirectoryData:
    id: bytes = uuid()
    topics: tuple[AssignReplicasToDirsResponseTopicData, ...] = array(AssignReplicasToDirsResponseTopicData)


@body_of(ApiKey.ASSIGN_REPLICAS_TO_DIRS)
class AssignReplicasToDirsResponse:
    """The response to AssignReplicasToDirs, with an error code for each partition."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    directories: tuple[AssignReplicasToDirsResponseDirectoryData, ...] = array(
        AssignReplicasToDirsResponseDirectoryData
    )
