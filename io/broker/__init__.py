"""This package runs a node on real sockets and files: the driver, and the command `serve` around it."""
