"""The commands that operate a cluster: its nodes, their settings, and the replicas of partitions."""
