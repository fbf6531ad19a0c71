"""This package compares a cluster with a file of declarations, and changes the cluster to match it."""
