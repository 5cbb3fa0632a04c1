"""Builds the image of a Compose service on one Pi, and pins it like a pulled one.

review      before the plan: which images are outdated. The plan shows a placeholder for each
build       after the owner has agreed: one Pi gets the base images and the changed files, and returns the new layers
pin         the image is now in this machine's cache, and a second plan installs it as it would any other
"""
