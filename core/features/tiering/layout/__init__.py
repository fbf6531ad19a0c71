"""The names and the encodings of the objects in the bucket."""
