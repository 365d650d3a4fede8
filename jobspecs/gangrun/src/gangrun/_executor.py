"""Calls the program's render for one attempt, and leaves the process ready for the next."""

from __future__ import annotations

import contextlib
import mimetypes
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any

from ._attempt import Attempt, cancellation
from ._checkpoint.writer import Writer
from ._classify import Cause, cause_of
from ._cleanup import flush_output, free_memory
from ._distributed.groups import Groups
from ._errors import Cancelled, Error, describe, error_fields, load_failure
from ._interrupt import Interrupter, interruptible
from ._isolation.baseline import Baseline
from ._rng import seed_all
from ._run import Run

NCCL_STARTUP_SECONDS = 15  # for NCCL to connect, which cannot be interrupted; the keeper waits so long for an early cancel

Render = Callable[[Any, Run], Any]


class Executor:
    """Owns the active model. All methods but interrupt run in the main thread."""

    def __init__(self, render: Render, model: str, resume_shards: str, in_lane: bool) -> None:
        self.model = model  # its digest
        self.retired = False  # a run has left changes that would affect the next
        self._render, self._resume_shards = render, resume_shards
        self._loaded: Any = None
        self._baseline = Baseline()
        self._model_changed = False  # by the previous run
        self._groups, self._interrupter = Groups(in_lane), Interrupter()
        self._runs = 0
        self._device_failed = False

    @property
    def failed(self) -> bool:
        """Whether the process must exit."""
        return self._device_failed or self._groups.broken

    def prepare(self) -> None:
        self._interrupter.install()
        torch = sys.modules.get("torch")
        if torch and torch.cuda.is_available():  # so that "cuda" is this rank's GPU
            torch.cuda.set_device(int(os.environ.get("LOCAL_RANK") or 0) % torch.cuda.device_count())

    def load(self, load: Callable[[], Any], send: Callable[..., None]) -> bool:
        """Loads the only model of a process that does not park, and reports the outcome."""
        try:
            loaded = load()
        except Exception as e:
            send("error", gang="", attempt=0, **error_fields(*load_failure(e)))
            return False
        self.activate(loaded, self.model)
        flush_output()
        send("ready", **self.ready_fields())
        return True

    def activate(self, loaded: Any, model: str) -> None:
        """Takes a model that is ready to render. It inspects every module, so call it before reporting that."""
        self._loaded = loaded
        self.model = model
        self._baseline = Baseline(loaded, self._render)
        self._model_changed = False

    def deactivate(self) -> None:
        self._loaded = None
        self.model = ""
        self._baseline = Baseline()

    def ready_fields(self) -> dict[str, Any]:
        torch = sys.modules.get("torch")
        startup = {"startup_ms": 1000 * NCCL_STARTUP_SECONDS} if torch and torch.cuda.is_available() else {}
        return {"model_digest": self.model, "resume_shards": self._resume_shards, **startup}

    def interrupt(self, attempt: Attempt) -> None:
        threading.Thread(target=self._interrupter.interrupt, args=(attempt, self._groups.unblock), daemon=True).start()

    def close(self) -> None:
        self._groups.close()

    def execute(self, attempt: Attempt, writer: Writer) -> bool:
        """Returns whether the attempt succeeded."""
        self._runs += 1
        attempt.model, attempt.resume_shards = self.model, self._resume_shards
        self._interrupter.watch(attempt)
        with _environment(attempt.env):
            seed_all(attempt.gang)
            with attempt.cleanup:
                kind, fields = self._call_render(attempt, writer)
            # A cancel must be answered within 0.7 s, and a collection can take half of that. But garbage must not be the last
            # owner of a gloo group, whose destructor may block.
            group = self._groups.current
            collect_later = kind == "error" and attempt.cancelled and (not group or group.nccl)
            if attempt.retire_reason is not None:
                self._retire(attempt.retire_reason)
            if kind == "error":
                self._groups.abort()  # freeing GPU memory waits for pending collectives
                self._compare_models()
                free_memory(collect=not collect_later)
            self._groups.after(attempt, kind == "result", self._device_failed)
            flush_output()
            succeeded = attempt.end(kind, fields, self.retired or self._groups.broken)
            if not (self.retired or self.failed):
                self._prepare_next_run(ended_early=kind == "error")
            if collect_later:
                free_memory()
            self._groups.join_connection()
        return succeeded

    def _call_render(self, attempt: Attempt, writer: Writer) -> tuple[str, dict[str, Any]]:
        """Returns the type and the fields of the attempt's last message."""
        try:
            self._groups.before(attempt)
            attempt.check_cancelled()
            run = Run(attempt, writer, self._groups, self._interrupter, self._baseline)
            self._warn_of_changed_model(run)
            made = interruptible(self._render, self._loaded, run)
            writer.join()
            return "result", _result(made)
        except Cancelled:
            return "error", cancellation()
        except Exception as e:
            return "error", self._classify(attempt, e)

    def _warn_of_changed_model(self, run: Run) -> None:
        """Only warns, once per change, because the program may undo it at the start of each run."""
        if self._model_changed:
            run.warn("model_changed", "an earlier gang left other weights or a LoRA in this process, which may affect this and "
                                      'later results: undo the change before render returns, or set reuse = "never"')
            self._model_changed = False

    def _compare_models(self) -> None:
        """Retires the process instead of undoing a change, because the program may rely on it, as with `if not lora_loaded`."""
        difference = self._baseline.difference()
        if difference:
            self._retire(f"the run ended early and {difference}")

    def _prepare_next_run(self, ended_early: bool) -> None:
        """Follows the answer, because copying a large model off the GPU takes seconds."""
        if not ended_early:
            self._model_changed = self._baseline.accept_run()
            return
        try:
            self._baseline.offload()
        except Exception as e:
            self._retire(f"the offloaded weights cannot be taken off the GPU: {describe(e)}")

    def _retire(self, why: str) -> None:
        self.retired = True
        print(f"gangrun: the lane closes, because {why}", file=sys.stderr, flush=True)

    def _classify(self, attempt: Attempt, error: Exception) -> dict[str, Any]:
        if isinstance(error, Error):
            blame = {"rank": error.culprit, "good_step": error.good_step or None}
            return error_fields(error.kind, str(error), error.retryable) | {k: v for k, v in blame.items() if v is not None}
        traceback.print_exception(type(error), error, error.__traceback__)
        cause = cause_of(error)
        if cause is Cause.MEMORY:
            # Memory that earlier gangs have left may be the cause.
            return error_fields("out_of_memory", describe(error), retryable=self._runs > 1)
        if cause is Cause.DEVICE:
            self._device_failed = True  # CUDA refuses every later call of the process
            return error_fields("device_failed", describe(error), retryable=True)
        if cause is Cause.PEER and attempt.world > 1:
            return error_fields("peer_lost", describe(error), retryable=True)
        if attempt.has_skipped_steps and isinstance(error, NameError):  # only a skipped step would have set it
            return error_fields("bad_checkpoint", describe(error))
        return error_fields("internal", describe(error), retryable=self._groups.had_leftover)  # a retry gets a new process


@contextlib.contextmanager
def _environment(variables: dict[str, str]) -> Iterator[None]:
    previous = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    yield
    for name in variables:
        os.environ.pop(name, None)
    os.environ.update(previous)


def _result(made: Any) -> dict[str, Any]:
    fields = dict(made) if isinstance(made, dict) else {"path": made}
    fields = {name: os.path.abspath(value) if name != "content_type" else value for name, value in fields.items() if value}
    if "path" in fields and "content_type" not in fields:
        fields["content_type"] = mimetypes.guess_type(fields["path"])[0] or "application/octet-stream"
    return fields
