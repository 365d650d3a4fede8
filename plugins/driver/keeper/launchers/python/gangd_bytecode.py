"""Keeps the bytecode of a project's packages in the tenant's cache.

Each run has a new virtual environment, in which Python would compile PyTorch again. uv fills that environment with
hard links to its cache, so an inode identifies the same source file in every run.
"""

import os
import sys

# These paths are those of the keeper's hook TenantCache.
ENVIRONMENTS = "/run/gangd-cache/scratch/"
BYTECODE = "/run/gangd-cache/cache/gangd-bytecode"


def install() -> None:
    if sys.pycache_prefix is None and os.path.realpath(sys.prefix).startswith(ENVIRONMENTS):
        redirect(sys.prefix + "/", BYTECODE)


def redirect(prefix: str, directory: str) -> None:
    """Makes imports keep the bytecode of the hard links below prefix in directory. Python still checks its age."""
    importer = vars(sys.modules["_frozen_importlib_external"])
    usual_path = importer["cache_from_source"]

    def cache_from_source(path: str, *args: object, **kwargs: object) -> str:
        usual: str = usual_path(path, *args, **kwargs)
        if not usual.startswith(prefix):
            return usual
        try:
            source = os.stat(path)
        except OSError:
            return usual
        if source.st_nlink == 1:  # the file ends with this run
            return usual
        return f"{directory}/{source.st_ino % 256:02x}/{source.st_ino}-{os.path.basename(usual)}"

    importer["cache_from_source"] = cache_from_source
