"""Decides when the groups of a process are created, reused and destroyed."""

from __future__ import annotations

import datetime
import os
import traceback
from collections.abc import Callable

from .._attempt import Attempt
from .group import ProcessGroup, has_process_group
from .rendezvous import Rendezvous
from .reuse import KeptGroup, LeftoverGroup


class Groups:
    """in_lane means that a keeper stops the runs, and may order further ones."""

    def __init__(self, in_lane: bool) -> None:
        self._in_lane = in_lane
        self.current: ProcessGroup | None = None  # once the program has requested one
        self.broken = False  # the process cannot join another group
        self.had_leftover = False  # the program may still refer to the group of an earlier run
        self._rendezvous: Rendezvous | None = None
        self._kept = KeptGroup()
        self._leftover: LeftoverGroup | None = None
        self._from_load = False  # load has created a group, which stays

    def before(self, attempt: Attempt) -> None:
        self._from_load = has_process_group() and not self._leftover
        self._kept.before(attempt)
        if self._leftover:
            self._leftover.prepare(attempt)

    def open(self, attempt: Attempt, backend: str | None, timeout: datetime.timedelta) -> None:
        if self.current:
            return
        if has_process_group():
            raise RuntimeError("a process group already exists: call run.init_process_group instead of torch.distributed's")
        self.current = group = ProcessGroup(attempt, backend, timeout)
        if group.nccl and self._in_lane:
            # By default the NCCL watchdog kills the process when a peer dies. gangd cancels the run instead: see abort.
            os.environ["TORCH_NCCL_ASYNC_ERROR_HANDLING"] = "0"
            # After an error the watchdog sleeps four times this long, 60 s by default, and destroy_process_group joins it.
            os.environ.setdefault("TORCH_NCCL_WAIT_TIMEOUT_DUMP_MILSEC", "100")
        offer = self._kept.name_if(group.backend, timeout)
        self._rendezvous = Rendezvous(group.dist, attempt, timeout)
        store = self._rendezvous.meet(offer) if attempt.world > 1 else group.dist.HashStore()
        if offer and (attempt.world == 1 or store.add(f"kept/{offer}", 0) == attempt.world):
            group.name, group.excepthook = offer, self._kept.restore().excepthook
        else:
            self._kept.discard()
            group.connect(store)
        group.wait(group.dist.barrier(async_op=True))  # rank 0 must keep the store until all ranks are connected

    def unblock(self, attempt: Attempt) -> None:
        """Called from another thread, possibly after the next attempt has begun."""
        if (group := self.current) and group.attempt is attempt:
            group.unblock()

    def abort(self) -> None:
        self._try(ProcessGroup.abort)

    def after(self, attempt: Attempt, succeeded: bool, device_failed: bool) -> None:
        if succeeded and self._in_lane:
            self._try(self._kept.keep)
        else:
            self._try(lambda _: self._kept.discard())  # still there if the rendezvous failed
            self._try(lambda group: group.close(succeeded))
        self.current = None
        self._kept.after_run()
        if not (self._from_load or self.broken or device_failed):
            if self._leftover:
                self._leftover.restore()
            self._leftover = LeftoverGroup(attempt) if has_process_group() else None
            self.had_leftover |= bool(self._leftover)

    def join_connection(self) -> None:
        """Waits for an abandoned connection. It calls getenv, which can crash during a setenv."""
        rendezvous, self._rendezvous = self._rendezvous, None
        if rendezvous:
            rendezvous.join_connection()

    def close(self) -> None:
        self._kept.discard()

    def _try(self, action: Callable[[ProcessGroup], None]) -> None:
        try:
            if self.current:
                action(self.current)
        except Exception:
            traceback.print_exc()
            self.broken = True
