"""How options, a system file and samples become the test of a service."""
