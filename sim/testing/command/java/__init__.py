"""The class-data archives with which a Java service starts sooner."""
