# shellcheck shell=bash
# This stands in for pip install, which TestPythonPackage covers.
export PYTHONPATH=/mnt/packages
