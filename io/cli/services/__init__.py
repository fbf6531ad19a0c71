"""The commands that run a service beside a cluster."""
