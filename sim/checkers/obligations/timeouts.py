"""The list of the core's time-outs, each with the rule that fails a run if it is late, or with the reason why it needs
none. A time-out is named by the class whose method `expire` or `wake` handles it.

`TimerFires` holds for all that are set in a table of timers (`timers.py`). It cannot notice a timer that was never set,
or a handler that does nothing, so the rules here name what the time-out is for.

Invariant: every such class of the core stands here once. `tests/sim/checkers/test_timeouts.py` checks that.
"""

from typing import Final

OBLIGED: Final[dict[str, str]] = {
    # Connections and requests
    "WaitHasATimer": "Acceptor AddressDelay ConnectionRate Links Login Muted ShardHost",
    "ParkedCallEnds": """ProduceCall ProduceRun FetchCall SessionlessFetch TailFetch NextReads DeleteRecordsCall
        ListOffsetsCall CommitWait StableOffsetWait ForwardedCall LeaderlessCall MarkersCall MarkerWait TxnListings
        CommitByName OffsetFetchCall ShareCall LateRefusal WaitsCall MirrorAppendCall RequestCheck Lookups
        MultiPartitionProduce _HeldCommit""",
    "RequestAnswered": "ClockWait CommitPriority Scheduler",
    "WaitsEnd": "Leadership",
    "LoginEndsWithUser": "CredentialSessions",
    # Storage
    "RetentionKept": "Retention",
    "FilesRemoved": "Store",
    "CommitIsRemembered": "Committer",
    "RoomNoticed": "Fullness",
    "CompactionRuns": "Cleaner",
    "ScrubFindsDamage": "Scrub",
    "ReadsAreBounded": "Reindexing ResumePoints",
    "ErasedIsGone": "Trash",
    "ErasureIsConfirmed": "PartitionReviews",
    "RetentionIsUndoable": "RetentionChanges",
    # The quorum and replication
    "NodeServes": "Raft MetadataLog BrokerRegistration ControllerRegistration FirstElection EraOpening",
    "FencedAtLast": "ControllerTasks",
    "PartitionIsLed": "Elections",
    "FollowerCopies": "Fetcher Fetchers",
    "ShrunkAtLast": "Replicas",
    "IsrChangeEnds": "IsrChanges HandOvers",
    "DamagedIsCopied": "DamagedReplicas",
    "LeaderGivesWay": "Watchdog HandOverWait",
    "NextAckInTime": "ProcessProbe",
    # Coordinators
    "CoordinatorLoads": "Pacer Replay",
    "SessionExpires": "Shard",
    "SkipIsWarned": "SkipWatch",
    "TransactionTimesOut": "TxnShard",
    "TxnCoordinator.MustMarker": "MarkerDelivery",
    "LockExpires": "SharePartition",
    "SharePartition.MustStore": "SharePersister",
    "SharePartition.MustArchive": "DeadLetters",
    # Tiering and mirrors
    "SegmentIsUploaded": "Tiering RepeatedPut TierProposals ProposalRetry Receipts BucketChecks",
    "ElectedReplicaLeads": "Reconciler ReplicaEvidence BatchComparison",
    "EveryoneFinishes": "DownloadQueue ChunkDownload RejectedWaiters PendingProducerLoad",
    "MirrorCatchesUp": "MirrorCheckpoints",
    "PromotionCompletes": "MirroredReplicas",
}
"""By rule, the classes whose time-outs it depends on."""

WITHOUT_OBLIGATION: Final[dict[str, str]] = {
    "It is an interface.": "Parked Clocked HostedShard",
    "It is never called, because the request has no time-out.": """SplitCall ProduceTask ListingCall StoreReload
        EntryRead EraseRecordsCall""",
    "It only frees memory or descriptors, which no client can observe.": """FetchSessions SeriesExpiry Observations
        ShareShard Descriptors""",
    "It only writes a line or a report for the operator.": """LeaderlessWarning FloodLimiter AuditedRequest LossReports
        AbsentTopics NoQuorumWarning PostponedReports TopicUses""",
    "It only makes later work faster.": "ReadAhead",
    "It is due after a day by default, which is longer than a run; a walkthrough shortens it.": "ProducerExpiry",
    "It ends a grace for the previous password of a node, which no plan changes.": "Authenticator",
    "It only moves a silent connection out of the reserve, from which a new connection would displace it.": "Newcomer",
    "It writes a backup or repairs an object, for which the manual promises no time.": (
        "BackupWriter LogCopy PartRepair"
    ),
    "It fails a request at once, on a broker that was configured without a bucket.": "NoStore",
}
"""By reason, the classes for which only `TimerFires` holds."""
