"""The downloads from the bucket, and the caches that keep them."""
