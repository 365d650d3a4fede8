"""Keeps several models in host RAM, and switches between them. See internal/node/runner/parking.go."""
