"""The address of the shims in the scripts that `odradek shims` of release 0.10 has written."""
