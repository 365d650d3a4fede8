"""--verify-resume: finds state that is missing from checkpoints."""

from __future__ import annotations

import hashlib
import os
from typing import Any

from .._executor import Executor
from .terminal import run_once, show


class _Trial:
    """One run of --verify-resume, and what it reported."""

    def __init__(self, executor: Executor, order: dict[str, Any], name: str, **overrides: Any) -> None:
        self.crcs: dict[int, int] = {}  # by step
        self.shard: str | None = None
        self.output_digest: bytes | None = None
        self.last_loop = 0  # the steps before the last denoising loop
        directory = os.path.join(order["output_dir"], name)
        os.makedirs(directory, exist_ok=True)
        order = {**order, "output_dir": directory, "checkpoint_dir": directory, **overrides}
        self.succeeded = run_once(executor, order, self.send)

    def send(self, kind: str, **fields: Any) -> None:
        show(kind, **fields)
        if kind == "step":
            self.crcs[fields["i"]] = fields["crc"]
        elif kind == "stage" and fields["stage"] == "denoise":
            self.last_loop = max(self.crcs, default=0)
        elif kind == "checkpoint":
            self.shard = fields.get("path")
        elif kind == "result" and os.path.isfile(fields.get("path", "")):
            digest = hashlib.sha256()
            with open(fields["path"], "rb") as file:
                while chunk := file.read(1 << 20):
                    digest.update(chunk)
            self.output_digest = digest.digest()

    def difference(self, reference: _Trial, after_step: int = 0) -> str:
        """Says where this run first differs from the reference; empty if it does not."""
        expected = {step: crc for step, crc in reference.crcs.items() if step > after_step}
        for step in sorted(expected.keys() | self.crcs.keys()):
            if self.crcs.get(step) != expected.get(step):
                return f"at step {step}"
        return "" if self.output_digest == reference.output_digest else "in the output file"


def verify_resume(executor: Executor, order: dict[str, Any]) -> tuple[str, str]:
    """Compares an undisturbed run, one that writes a checkpoint, and one resumed from it. Returns a verdict and its reason."""
    reference = _Trial(executor, order, "undisturbed", checkpoint_at=0)
    if not reference.succeeded:
        return "failed", "the undisturbed run failed"
    steps = sorted(reference.crcs)
    if len(steps) < 2 or not (reference.output_digest or any(reference.crcs.values())):
        return "failed", "nothing to compare: a run must report two steps or more, and pass check= to run.step or return a file"
    step = order["checkpoint_at"] or steps[len(steps) // 2 - 1]
    if step not in steps:
        return "failed", f"--checkpoint-at must be a step of the run, from {steps[0]} to {steps[-1]}"
    verdict, detail = _verify_step(executor, order, reference, step)
    later = reference.last_loop + 1  # only a checkpoint of the last stage or chunk has all earlier ones
    if verdict != "exact" or order["checkpoint_at"] or step >= later or later not in steps:
        return verdict, detail
    return _verify_step(executor, order, reference, later)


def _verify_step(executor: Executor, order: dict[str, Any], reference: _Trial, step: int) -> tuple[str, str]:
    control = _Trial(executor, order, "checkpointed", checkpoint_at=step)
    if not control.succeeded:
        return "failed", "the second run in the same process failed"
    if not control.shard:
        return "refused", f"no checkpoint of step {step} was written (see above); a stopped gang would start over"
    if where := control.difference(reference):
        return "nondeterministic", f"two uninterrupted runs differ {where}"
    resume = {"step": step, "shards": [{"path": control.shard, "rank": 0}]}
    resumed = _Trial(executor, order, "resumed", checkpoint_at=0, resume=resume)
    if not resumed.succeeded:
        return "failed", f"the run resumed after step {step} failed"
    if where := resumed.difference(reference, step):
        return "differs", f"the run resumed after step {step} differs {where}: some state is missing from the checkpoint"
    return "exact", f"the run resumed after step {step} of {max(reference.crcs)} equals the undisturbed run"
