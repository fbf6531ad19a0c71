"""The procedures that keep the cluster's metadata and the bucket in agreement."""
