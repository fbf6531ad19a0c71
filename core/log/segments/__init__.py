"""One segment file and its index, and the leader epochs of a log."""
