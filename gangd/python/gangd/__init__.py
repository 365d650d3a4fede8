"""Run commands on a gangd cluster, from notebooks, sweeps and CI.

    runs = [gangd.run(["python", "train.py", "--lr", lr], gpus=8) for lr in (1e-4, 3e-4)]
    best = min((run.wait() for run in runs), key=lambda run: float(run.read("loss.txt")))
    best.download("results")

The package calls the gangd command, so the same variables, such as GANGD_ADDR and GANGD_TOKEN, configure both.
Its functions and methods may be called from several threads.
"""

from ._errors import Error, NotFound, Refused, RunFailed, Timeout, Unreachable, UsageError
from ._runs import LogLine, Run, get, list_runs, wait
from ._submit import run

__all__ = [
    "Error",
    "LogLine",
    "NotFound",
    "Refused",
    "Run",
    "RunFailed",
    "Timeout",
    "Unreachable",
    "UsageError",
    "get",
    "list_runs",
    "run",
    "wait",
]
