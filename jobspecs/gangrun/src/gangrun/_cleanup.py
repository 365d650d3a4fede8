"""What a process flushes and frees between gangs."""

from __future__ import annotations

import contextlib
import ctypes
import gc
import sys


def flush_output() -> None:
    """Flushes Python's and C's streams, so that no line of one gang ends up in the log of the next."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):  # the program replaced or closed it
            stream.flush()
    ctypes.CDLL(None).fflush(None)


def free_memory(collect: bool = True) -> None:
    """Frees what a failed run held. Its frames are in reference cycles with the exception."""
    if collect:
        gc.collect()
    torch = sys.modules.get("torch")
    if torch and torch.cuda.is_initialized():
        try:
            torch.cuda.empty_cache()
        except RuntimeError:
            pass  # the device failed, which has been reported
