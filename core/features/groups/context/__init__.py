"""This package holds what the rules of groups use during one step: time, timers, settings, topics and writing."""
