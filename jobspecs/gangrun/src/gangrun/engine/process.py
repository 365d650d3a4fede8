"""Starts an engine, and kills it with all its workers."""

import contextlib
import ctypes
import os
import subprocess
import sys
import time

import psutil

from .errors import ConfigError, EngineFailed, UsageError

_PR_SET_CHILD_SUBREAPER = 36
_KILL_SECONDS = 60  # freeing a model's GPU memory takes seconds


class EngineProcess:
    """Makes the adapter a subreaper, so that workers remain its descendants even if they detach or outlive the server."""

    def __init__(self, argv: list[str], env: dict[str, str], output: int) -> None:
        if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0))):
            raise OSError(ctypes.get_errno(), "cannot become a subreaper")
        self.killed = False
        try:
            self._server = subprocess.Popen(argv, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        except OSError as e:
            raise ConfigError(f"command: cannot start {argv[0]!r}: {e.strerror}") from None

    def check(self, wait: float = 0) -> None:
        """Raises EngineFailed if the server has exited, or does so within `wait` seconds."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            code = self._server.wait(wait)
            if code == 2:
                raise UsageError("the engine exited with code 2")
            raise EngineFailed(f"the engine exited with code {code}" if code >= 0 else f"the engine died of signal {-code}")

    def reap(self) -> bool:
        """Collects the children that have exited, and returns whether any is left."""
        try:
            while child := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                if child.si_pid == self._server.pid and self._server.returncode is None:
                    self._server.wait()
                else:
                    with contextlib.suppress(ChildProcessError):  # another thread was faster
                        os.waitpid(child.si_pid, 0)
        except ChildProcessError:
            return False
        return True

    def kill(self) -> None:
        """Returns only when no descendant is left. Otherwise the adapter exits, because any answer would release the GPUs."""
        self.killed = True
        deadline = time.monotonic() + _KILL_SECONDS
        while self.reap():
            for child in psutil.Process().children(recursive=True):
                with contextlib.suppress(psutil.Error):
                    child.kill()
            if time.monotonic() > deadline:
                print(f"gangrun-engine: the engine survived SIGKILL for {_KILL_SECONDS}s", file=sys.stderr, flush=True)
                os._exit(1)
            time.sleep(0.01)
