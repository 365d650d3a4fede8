"""Runs a program without a cluster."""
