"""This package serves a node's metrics and health pages over HTTP."""
