"""The verdict: what was checked, what the service has survived, and which outcomes await approval."""
