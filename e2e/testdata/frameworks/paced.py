"""Runs an unmodified training script, and pauses it at fixed steps, so that a test can stop it between two saves.

    paced.py SCRIPT [ARGUMENT...]    stands in for the interpreter of a rank

It relies on PyTorch's global optimizer hooks, and on the step count in Adam's restored state.
"""

import gc
import hashlib
import os
import runpy
import signal
import sys

# The step after which each attempt pauses. The last attempt runs to its end.
PAUSES = {1: 45, 2: 65, 3: 85}

# Collections during imports would take much of a short run's CPU time.
gc.disable()
# Rounding depends on the number of threads.
os.environ["OMP_NUM_THREADS"] = "1"


def completed_steps(optimizer):
    return max((int(state["step"]) for state in optimizer.state.values()), default=0)


def digest(optimizer):
    weights = b"".join(p.detach().cpu().numpy().tobytes() for group in optimizer.param_groups for p in group["params"])
    return hashlib.sha256(weights).hexdigest()[:16]


def run(argv, attempt, pause, log):
    """Run the script, and log a digest of the weights after each step."""
    from torch.optim.optimizer import register_optimizer_step_post_hook

    def after_step(optimizer, *_):
        step = completed_steps(optimizer)
        # One write, on a line of its own, whatever the script has printed.
        os.write(log, f"\npaced: attempt {attempt} rank {os.environ['RANK']} step {step} weights {digest(optimizer)}\n".encode())
        if step == PAUSES.get(attempt):
            pause()

    register_optimizer_step_post_hook(after_step)
    sys.argv = argv
    runpy.run_path(argv[0], run_name="__main__")


if __name__ == "__main__":
    # A handled signal ends the pause, so that the framework reacts to it as it does between any two steps.
    run(sys.argv[1:], int(os.environ["GANGD_ATTEMPT"]), signal.pause, sys.stdout.fileno())
