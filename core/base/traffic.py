"""These counters measure the traffic of a topic: with clients, between replicas, and with the object store.

They are sums since the process started.  Batches are counted when they are written, a whole round at a time.

Invariant: a counter never falls.
"""


class Traffic:
    """These are the client or replication counters of one topic, or their sums over all deleted topics."""

    __slots__ = (
        "bytes_in",
        "bytes_out",
        "bytes_rejected",
        "fetches",
        "produces",
        "produces_failed",
        "records_in",
    )

    def __init__(self) -> None:
        self.records_in = 0
        self.bytes_in = 0
        """Bytes written to logs that this node leads. In the counters of replication traffic, bytes written to logs
        that it follows."""
        self.bytes_out = 0
        """Bytes of records in responses."""
        self.bytes_rejected = 0
        """Bytes of batches that were larger than the topic allows."""
        self.produces = 0
        """Number of batches from clients, accepted or not."""
        self.produces_failed = 0
        """Number of batches rejected because of a problem of this node, or of their records."""
        self.fetches = 0
        """Number of partitions in the fetches that got a response, whether or not records were returned."""

    def add(self, other: Traffic) -> None:
        """Add the counters of `other`, a deleted topic, to these. The node keeps the counts of deleted topics so that
        its metrics, which sum over all topics, never fall."""
        self.records_in += other.records_in
        self.bytes_in += other.bytes_in
        self.bytes_out += other.bytes_out
        self.bytes_rejected += other.bytes_rejected
        self.produces += other.produces
        self.produces_failed += other.produces_failed
        self.fetches += other.fetches


class TierTraffic:
    """These counters measure the traffic between this node and the object store, for one topic."""

    __slots__ = ("copied_bytes", "copies", "copy_errors", "fetch_errors", "fetched_bytes", "fetches")

    def __init__(self) -> None:
        self.copies = 0
        """Number of attempts to upload an object."""
        self.copy_errors = 0
        """Number of attempts to put an object that failed."""
        self.copied_bytes = 0
        """Bytes of the objects that were stored: batches, indexes, snapshots and manifests."""
        self.fetches = 0
        """Number of chunks that were downloaded."""
        self.fetch_errors = 0
        """Number of reads of tiered data that needed a download from the object store, and found that the download had
        failed."""
        self.fetched_bytes = 0
        """Bytes of the chunks that were downloaded and found intact."""
