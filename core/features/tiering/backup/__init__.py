"""The cluster's backup in the bucket, and the removal of the objects that nothing needs any more."""
