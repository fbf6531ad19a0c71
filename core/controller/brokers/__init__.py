"""The controller's decisions about brokers: registration, heartbeats, feature levels, and what brokers report."""
