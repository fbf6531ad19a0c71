"""The rules by which the active controller decides every change of the cluster's metadata."""
