"""The storage of one data directory: its logs, their group commit, and their recovery after a crash."""
