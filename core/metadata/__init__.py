"""The metadata log of a node: it stores the controller's decisions, and applies them once they are committed."""
