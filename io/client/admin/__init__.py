"""This package has the administrative calls of the client, one module for each subject, and their common timeouts."""

TIMEOUT_MS = 30_000
"""How long a broker may work on an administrative request."""
WAIT_S = TIMEOUT_MS / 1000 + 5
"""How long the client waits for the response to a request that carries `TIMEOUT_MS`."""
