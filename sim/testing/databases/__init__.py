"""This package puts a real PostgreSQL or Redis server behind the simulated network. See README.md."""
