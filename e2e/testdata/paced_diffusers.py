"""Runs gangrun-diffusers. The next video after the file argv[1] appears runs slowly, so that a test can preempt it."""

import sys
import time
from pathlib import Path

import gangrun
from gangrun.diffusers.__main__ import main

REQUEST = Path(sys.argv.pop(1))
SECONDS = 24  # added to the attempt, three quarters of them in its second half
step, paced = gangrun.Run.step, set()


def paced_step(run, i, n, *args, **kwargs):
    if run.rank == 0 and REQUEST.exists():
        REQUEST.unlink()
        paced.add((run.gang, run.attempt))
    if (run.gang, run.attempt) in paced:
        with run.waiting():  # or rank 0 would be a straggler
            time.sleep(2 * SECONDS * i / n**2)
    step(run, i, n, *args, **kwargs)


gangrun.Run.step = paced_step
main()
