"""The controller's decisions about topics, reassignments and settings."""
