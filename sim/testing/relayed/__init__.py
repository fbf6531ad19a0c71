"""`sim service --real`: real processes in real time, whose traffic passes through relays that observe it."""
