"""Optional workloads, switched on by `--workload NAME[,NAME]`: `table` lists them, and each has a file of its own."""
