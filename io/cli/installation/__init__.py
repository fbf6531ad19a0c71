"""The commands that set up this installation."""
