"""The erasure of single records from every file of a cluster, and its confirmation."""
