"""The rules for writing records as a topic's own producers do, for the commands and the console."""
