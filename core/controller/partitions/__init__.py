"""The controller's decisions about partitions: placement, ISRs, elections and hand-overs."""
