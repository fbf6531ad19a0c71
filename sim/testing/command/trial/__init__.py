"""One run of a service: what surrounds it, how it starts, and what it has left behind."""
