"""Detects changes that a stopped run has left in the models, which would affect the next gang."""
