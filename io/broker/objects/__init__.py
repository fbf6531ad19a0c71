"""This package performs a node's effects on the objects of a bucket, in a directory or in a cloud."""
