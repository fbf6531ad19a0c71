"""This package runs any Linux program as a life of a service: a real process under ptrace, on simulated time."""
