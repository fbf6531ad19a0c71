"""The metadata records, the image that they build, and the view of it on which the controller decides."""
