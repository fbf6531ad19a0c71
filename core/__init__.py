"""The whole broker as one pure state machine: events go in, and effects come out."""
