"""This package runs a mirror on real connections, shows its status, and verifies its copies."""
