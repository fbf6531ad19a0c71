"""The leaders and followers of partitions: in-sync replicas, the high watermark, and hand-overs."""
