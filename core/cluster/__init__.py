"""The requests of a node to the other nodes of its cluster, and its registration with the controller."""
