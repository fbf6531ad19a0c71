"""The decisions of a restore from a bucket: which records a lost cluster has left, past any damage."""
