"""This package says why an application suffers, from the nodes' notes about clients and from ordinary requests."""
