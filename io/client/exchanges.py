"""This module maps each request class to its response class, for type checkers: `Link.ask` has the type `Ask`. It is
never imported at run time.

A request that the client begins to send needs a line here.
"""

from typing import Protocol, TypedDict, Unpack, overload

from odradek.core.wire.acls import (
    CreateAclsRequest,
    CreateAclsResponse,
    DeleteAclsRequest,
    DeleteAclsResponse,
    DescribeAclsRequest,
    DescribeAclsResponse,
)
from odradek.core.wire.brokers import (
    UnregisterBrokerRequest,
    UnregisterBrokerResponse,
    UnregisterControllerRequest,
    UnregisterControllerResponse,
)
from odradek.core.wire.cluster import DescribeClusterRequest, DescribeClusterResponse
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)
from odradek.core.wire.configs import (
    AlterConfigsRequest,
    AlterConfigsResponse,
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse
from odradek.core.wire.erasure import (
    DescribeErasuresRequest,
    DescribeErasuresResponse,
    EraseRecordsRequest,
    EraseRecordsResponse,
)
from odradek.core.wire.features import UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.core.wire.fetch import FetchRequest, FetchResponse
from odradek.core.wire.group_history import DescribeGroupHistoryRequest, DescribeGroupHistoryResponse
from odradek.core.wire.groups import (
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    ListGroupsRequest,
    ListGroupsResponse,
)
from odradek.core.wire.log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from odradek.core.wire.losses import DismissLossesRequest, DismissLossesResponse
from odradek.core.wire.membership import (
    FindCoordinatorRequest,
    FindCoordinatorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)
from odradek.core.wire.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    MetadataRequest,
    MetadataResponse,
)
from odradek.core.wire.mirrors import (
    AlterMirrorsRequest,
    AlterMirrorsResponse,
    AppendMirrorsRequest,
    AppendMirrorsResponse,
    DescribeMirrorsRequest,
    DescribeMirrorsResponse,
)
from odradek.core.wire.node_state import DescribeNodeStateRequest, DescribeNodeStateResponse
from odradek.core.wire.offsets import (
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
)
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ElectLeadersRequest,
    ElectLeadersResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from odradek.core.wire.producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
)
from odradek.core.wire.quorum import (
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
)
from odradek.core.wire.quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)
from odradek.core.wire.sasl import SaslHandshakeRequest, SaslHandshakeResponse
from odradek.core.wire.scram import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from odradek.core.wire.share import (
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    ShareFetchRequest,
    ShareFetchResponse,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)
from odradek.core.wire.share_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from odradek.core.wire.share_waits import DescribeShareWaitsRequest, DescribeShareWaitsResponse
from odradek.core.wire.streams import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse
from odradek.core.wire.tiers import DescribeTiersRequest, DescribeTiersResponse
from odradek.core.wire.tokens import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
    ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
)
from odradek.core.wire.topics import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)
from odradek.core.wire.transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
    ListTransactionsRequest,
    ListTransactionsResponse,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from odradek.core.wire.trash import (
    DescribeTrashRequest,
    DescribeTrashResponse,
    EmptyTrashRequest,
    EmptyTrashResponse,
    RestoreTopicsRequest,
    RestoreTopicsResponse,
)
from odradek.core.wire.versions import ApiVersionsRequest, ApiVersionsResponse


class Options(TypedDict, total=False):
    """`highest` limits the version of the request; `timeout_s` is how long its response may take."""

    highest: int | None
    timeout_s: float


class Ask(Protocol):
    """Sends one request and waits for its response."""

    @overload  # type: ignore[performance-limit, unused-ignore]  # The requests are unrelated classes: none overlap.
    def __call__(self, body: FetchRequest, **how: Unpack[Options]) -> FetchResponse: ...
    @overload
    def __call__(self, body: AlterMirrorsRequest, **how: Unpack[Options]) -> AlterMirrorsResponse: ...
    @overload
    def __call__(self, body: AppendMirrorsRequest, **how: Unpack[Options]) -> AppendMirrorsResponse: ...
    @overload
    def __call__(self, body: DescribeMirrorsRequest, **how: Unpack[Options]) -> DescribeMirrorsResponse: ...
    @overload
    def __call__(self, body: DescribeTiersRequest, **how: Unpack[Options]) -> DescribeTiersResponse: ...
    @overload
    def __call__(self, body: DescribeGroupHistoryRequest, **how: Unpack[Options]) -> DescribeGroupHistoryResponse: ...
    @overload
    def __call__(self, body: DescribeShareWaitsRequest, **how: Unpack[Options]) -> DescribeShareWaitsResponse: ...
    @overload
    def __call__(self, body: DescribeNodeStateRequest, **how: Unpack[Options]) -> DescribeNodeStateResponse: ...
    @overload
    def __call__(self, body: DismissLossesRequest, **how: Unpack[Options]) -> DismissLossesResponse: ...
    @overload
    def __call__(self, body: DescribeTrashRequest, **how: Unpack[Options]) -> DescribeTrashResponse: ...
    @overload
    def __call__(self, body: RestoreTopicsRequest, **how: Unpack[Options]) -> RestoreTopicsResponse: ...
    @overload
    def __call__(self, body: EmptyTrashRequest, **how: Unpack[Options]) -> EmptyTrashResponse: ...
    @overload
    def __call__(self, body: EraseRecordsRequest, **how: Unpack[Options]) -> EraseRecordsResponse: ...
    @overload
    def __call__(self, body: DescribeErasuresRequest, **how: Unpack[Options]) -> DescribeErasuresResponse: ...
    @overload
    def __call__(self, body: ListOffsetsRequest, **how: Unpack[Options]) -> ListOffsetsResponse: ...
    @overload
    def __call__(self, body: MetadataRequest, **how: Unpack[Options]) -> MetadataResponse: ...
    @overload
    def __call__(self, body: OffsetCommitRequest, **how: Unpack[Options]) -> OffsetCommitResponse: ...
    @overload
    def __call__(self, body: OffsetFetchRequest, **how: Unpack[Options]) -> OffsetFetchResponse: ...
    @overload
    def __call__(self, body: FindCoordinatorRequest, **how: Unpack[Options]) -> FindCoordinatorResponse: ...
    @overload
    def __call__(self, body: JoinGroupRequest, **how: Unpack[Options]) -> JoinGroupResponse: ...
    @overload
    def __call__(self, body: HeartbeatRequest, **how: Unpack[Options]) -> HeartbeatResponse: ...
    @overload
    def __call__(self, body: LeaveGroupRequest, **how: Unpack[Options]) -> LeaveGroupResponse: ...
    @overload
    def __call__(self, body: SyncGroupRequest, **how: Unpack[Options]) -> SyncGroupResponse: ...
    @overload
    def __call__(self, body: DescribeGroupsRequest, **how: Unpack[Options]) -> DescribeGroupsResponse: ...
    @overload
    def __call__(self, body: ListGroupsRequest, **how: Unpack[Options]) -> ListGroupsResponse: ...
    @overload
    def __call__(self, body: SaslHandshakeRequest, **how: Unpack[Options]) -> SaslHandshakeResponse: ...
    @overload
    def __call__(self, body: ApiVersionsRequest, **how: Unpack[Options]) -> ApiVersionsResponse: ...
    @overload
    def __call__(self, body: CreateTopicsRequest, **how: Unpack[Options]) -> CreateTopicsResponse: ...
    @overload
    def __call__(self, body: DeleteTopicsRequest, **how: Unpack[Options]) -> DeleteTopicsResponse: ...
    @overload
    def __call__(self, body: DeleteRecordsRequest, **how: Unpack[Options]) -> DeleteRecordsResponse: ...
    @overload
    def __call__(self, body: InitProducerIdRequest, **how: Unpack[Options]) -> InitProducerIdResponse: ...
    @overload
    def __call__(self, body: WriteTxnMarkersRequest, **how: Unpack[Options]) -> WriteTxnMarkersResponse: ...
    @overload
    def __call__(self, body: DescribeAclsRequest, **how: Unpack[Options]) -> DescribeAclsResponse: ...
    @overload
    def __call__(self, body: CreateAclsRequest, **how: Unpack[Options]) -> CreateAclsResponse: ...
    @overload
    def __call__(self, body: DeleteAclsRequest, **how: Unpack[Options]) -> DeleteAclsResponse: ...
    @overload
    def __call__(self, body: DescribeConfigsRequest, **how: Unpack[Options]) -> DescribeConfigsResponse: ...
    @overload
    def __call__(self, body: ListConfigResourcesRequest, **how: Unpack[Options]) -> ListConfigResourcesResponse: ...
    @overload
    def __call__(self, body: AlterConfigsRequest, **how: Unpack[Options]) -> AlterConfigsResponse: ...
    @overload
    def __call__(self, body: DescribeLogDirsRequest, **how: Unpack[Options]) -> DescribeLogDirsResponse: ...
    @overload
    def __call__(self, body: CreatePartitionsRequest, **how: Unpack[Options]) -> CreatePartitionsResponse: ...
    @overload
    def __call__(self, body: CreateDelegationTokenRequest, **how: Unpack[Options]) -> CreateDelegationTokenResponse: ...
    @overload
    def __call__(self, body: RenewDelegationTokenRequest, **how: Unpack[Options]) -> RenewDelegationTokenResponse: ...
    @overload
    def __call__(self, body: ExpireDelegationTokenRequest, **how: Unpack[Options]) -> ExpireDelegationTokenResponse: ...
    @overload
    def __call__(
        self, body: DescribeDelegationTokenRequest, **how: Unpack[Options]
    ) -> DescribeDelegationTokenResponse: ...
    @overload
    def __call__(self, body: DeleteGroupsRequest, **how: Unpack[Options]) -> DeleteGroupsResponse: ...
    @overload
    def __call__(self, body: ElectLeadersRequest, **how: Unpack[Options]) -> ElectLeadersResponse: ...
    @overload
    def __call__(
        self, body: IncrementalAlterConfigsRequest, **how: Unpack[Options]
    ) -> IncrementalAlterConfigsResponse: ...
    @overload
    def __call__(
        self, body: AlterPartitionReassignmentsRequest, **how: Unpack[Options]
    ) -> AlterPartitionReassignmentsResponse: ...
    @overload
    def __call__(
        self, body: ListPartitionReassignmentsRequest, **how: Unpack[Options]
    ) -> ListPartitionReassignmentsResponse: ...
    @overload
    def __call__(self, body: OffsetDeleteRequest, **how: Unpack[Options]) -> OffsetDeleteResponse: ...
    @overload
    def __call__(self, body: DescribeClientQuotasRequest, **how: Unpack[Options]) -> DescribeClientQuotasResponse: ...
    @overload
    def __call__(self, body: AlterClientQuotasRequest, **how: Unpack[Options]) -> AlterClientQuotasResponse: ...
    @overload
    def __call__(
        self, body: DescribeUserScramCredentialsRequest, **how: Unpack[Options]
    ) -> DescribeUserScramCredentialsResponse: ...
    @overload
    def __call__(
        self, body: AlterUserScramCredentialsRequest, **how: Unpack[Options]
    ) -> AlterUserScramCredentialsResponse: ...
    @overload
    def __call__(self, body: DescribeQuorumRequest, **how: Unpack[Options]) -> DescribeQuorumResponse: ...
    @overload
    def __call__(self, body: UpdateFeaturesRequest, **how: Unpack[Options]) -> UpdateFeaturesResponse: ...
    @overload
    def __call__(self, body: DescribeClusterRequest, **how: Unpack[Options]) -> DescribeClusterResponse: ...
    @overload
    def __call__(self, body: DescribeProducersRequest, **how: Unpack[Options]) -> DescribeProducersResponse: ...
    @overload
    def __call__(self, body: UnregisterBrokerRequest, **how: Unpack[Options]) -> UnregisterBrokerResponse: ...
    @overload
    def __call__(self, body: UnregisterControllerRequest, **how: Unpack[Options]) -> UnregisterControllerResponse: ...
    @overload
    def __call__(self, body: DescribeTransactionsRequest, **how: Unpack[Options]) -> DescribeTransactionsResponse: ...
    @overload
    def __call__(self, body: ListTransactionsRequest, **how: Unpack[Options]) -> ListTransactionsResponse: ...
    @overload
    def __call__(self, body: ConsumerGroupDescribeRequest, **how: Unpack[Options]) -> ConsumerGroupDescribeResponse: ...
    @overload
    def __call__(
        self, body: DescribeTopicPartitionsRequest, **how: Unpack[Options]
    ) -> DescribeTopicPartitionsResponse: ...
    @overload
    def __call__(self, body: ShareGroupDescribeRequest, **how: Unpack[Options]) -> ShareGroupDescribeResponse: ...
    @overload
    def __call__(self, body: ShareGroupHeartbeatRequest, **how: Unpack[Options]) -> ShareGroupHeartbeatResponse: ...
    @overload
    def __call__(self, body: ShareFetchRequest, **how: Unpack[Options]) -> ShareFetchResponse: ...
    @overload
    def __call__(self, body: ShareAcknowledgeRequest, **how: Unpack[Options]) -> ShareAcknowledgeResponse: ...
    @overload
    def __call__(
        self, body: AlterShareGroupOffsetsRequest, **how: Unpack[Options]
    ) -> AlterShareGroupOffsetsResponse: ...
    @overload
    def __call__(
        self, body: DeleteShareGroupOffsetsRequest, **how: Unpack[Options]
    ) -> DeleteShareGroupOffsetsResponse: ...
    @overload
    def __call__(self, body: AddRaftVoterRequest, **how: Unpack[Options]) -> AddRaftVoterResponse: ...
    @overload
    def __call__(self, body: RemoveRaftVoterRequest, **how: Unpack[Options]) -> RemoveRaftVoterResponse: ...
    @overload
    def __call__(self, body: StreamsGroupDescribeRequest, **how: Unpack[Options]) -> StreamsGroupDescribeResponse: ...
    @overload
    def __call__(
        self, body: DescribeShareGroupOffsetsRequest, **how: Unpack[Options]
    ) -> DescribeShareGroupOffsetsResponse: ...
