"""The part of mirroring that runs in the nodes of the target cluster."""
