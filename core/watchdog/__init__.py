"""The checks of a node's disk, network and clock, by which an impaired node gives way to its peers."""
