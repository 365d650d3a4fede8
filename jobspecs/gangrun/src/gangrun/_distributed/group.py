"""The default process group of one run."""

from __future__ import annotations

import contextlib
import datetime
import sys
import threading
import time
from typing import Any

from .._attempt import Attempt

GROUP_TIMEOUT = datetime.timedelta(minutes=30)  # of a rendezvous or a collective; longer than gangd's default step_timeout
ABORT_SECONDS = 0.25  # for the main thread of a cancelled run to abort NCCL itself
UNSAFE_ABORT_SECONDS = 1.5  # the same while it is inside NCCL; less than the 2 s after which the keeper may close the lane
POLL_SECONDS = 0.05


def has_process_group() -> bool:
    dist = sys.modules.get("torch.distributed")
    return bool(dist and dist.is_available() and dist.is_initialized())


class ProcessGroup:
    def __init__(self, attempt: Attempt, backend: str | None, timeout: datetime.timedelta) -> None:
        import torch.distributed

        self.dist: Any = torch.distributed
        self.attempt, self.timeout = attempt, timeout
        self.backend = backend or ("nccl" if torch.cuda.is_available() else "gloo")
        self.nccl = "nccl" in self.backend
        self.device = torch.device("cuda", torch.cuda.current_device()) if self.nccl else None
        self.excepthook = sys.excepthook  # torch wraps it again for every group
        self.abort_lock = threading.Lock()
        self.aborted = False
        self.blocked_since: float | None = None  # when unblock first found a group
        self.name = f"{attempt.gang}/{attempt.number}"  # of the run that connected it

    def connect(self, store: Any) -> None:
        self.excepthook = sys.excepthook
        self.dist.init_process_group(self.backend, store=store, rank=self.attempt.rank, world_size=self.attempt.world,
                                     timeout=self.timeout, device_id=self.device)

    def wait(self, work: Any) -> None:
        while not self.nccl and not work.is_completed():  # NCCL's wait only orders CUDA streams
            self.attempt.check_cancelled()
            with contextlib.suppress(RuntimeError):  # a timeout, or a failure that the last wait raises again
                work.wait(datetime.timedelta(seconds=POLL_SECONDS))
        work.wait()

    def unblock(self) -> None:
        """Releases the main thread of a cancelled run if it does not get to abort by itself. Another thread calls it repeatedly.

        NCCL can be aborted safely only while no thread is inside it. Its non-blocking mode, which guarantees that, hangs in
        NCCL 2.26 (pytorch/pytorch#153960). So an unsafe abort is the last resort, when the lane would otherwise be closed.
        """
        if not self.nccl or self.dist.group.WORLD is None:
            return
        now = time.monotonic()
        if self.blocked_since is None:
            self.blocked_since = now
        module = sys._current_frames()[threading.main_thread().ident or 0].f_globals.get("__name__", "")
        if now - self.blocked_since >= (UNSAFE_ABORT_SECONDS if module.startswith("torch.distributed") else ABORT_SECONDS):
            self.abort()

    def abort(self) -> None:
        """Ends the NCCL kernels that wait for a peer, which releases a main thread blocked in CUDA."""
        with self.abort_lock:
            group = self.dist.group.WORLD
            if self.nccl and group is not None and not self.aborted:
                self.aborted = True
                group.abort()

    def close(self, succeeded: bool) -> None:
        if not succeeded:
            self.abort()
        if not self.dist.is_initialized():
            # torch names groups by a counter that a failed init advances and only a destroy resets. Ranks whose counters
            # differ never find each other.
            self.dist.init_process_group("gloo", store=self.dist.HashStore(), rank=0, world_size=1)
        last_reference = [self.dist.group.WORLD]
        self.dist.destroy_process_group()
        sys.excepthook = self.excepthook
        with self.abort_lock:
            self.aborted = True  # a late cancel must not reach the group of the next run
        if not succeeded:
            # gloo's destructor waits for pending collectives: until their timeout, if a peer is unresponsive.
            destructor = threading.Thread(target=last_reference.clear, daemon=True)
            destructor.start()
            destructor.join(POLL_SECONDS)
