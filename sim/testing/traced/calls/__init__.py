"""The handlers of the system calls that would wait, or would show the real time, randomness, network or machine."""
