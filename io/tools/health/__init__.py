"""This package examines a cluster, and judges its health."""
