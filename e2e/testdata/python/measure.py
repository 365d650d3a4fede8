"""Prints the metrics of BenchmarkPython as JSON. Its argument is the size of the sweep."""

import contextlib
import json
import statistics
import subprocess
import sys
import time

import gangd

CLOCK = ["date", "+%s.%N"]
commands: list[str] = []


def record_command(event: str, arguments: tuple) -> None:
    if event == "subprocess.Popen":
        commands.append(arguments[1][1])


def start_with_cli() -> float:
    began = time.time()
    return float(subprocess.run(["gangd", "run", "--", *CLOCK], capture_output=True, check=True).stdout) - began


def start_with_package() -> float:
    began = time.time()
    run = gangd.run(CLOCK)
    return float(next(run.wait().logs()).text) - began


def measure_starts() -> dict[str, float]:
    start_with_cli()  # uploads the project, and opens a lane
    cli, package = zip(*((start_with_cli(), start_with_package()) for _ in range(21)), strict=True)
    return {"cli-start-ms": 1000 * statistics.median(cli), "python-start-ms": 1000 * statistics.median(package)}


def measure_sweep(size: int) -> dict[str, float]:
    """A gang holds all GPUs during the submissions, so that all runs are still active when the wait begins."""
    gate = gangd.run(["sleep", 3600], gpus=16, project=False)
    began = time.monotonic()
    runs = [gangd.run(["true"], name="sweep") for _ in range(size)]
    metrics = {"submissions/s": size / (time.monotonic() - began)}
    copies = gangd.list_runs(name="sweep")
    gate.cancel()

    commands.clear()
    with contextlib.suppress(gangd.Timeout):
        gangd.wait(copies, timeout=5)
    for run in runs:
        run.wait()
    metrics["last-end-to-return-ms"] = 1000 * time.time() - max(run.status["times"]["ended"] for run in runs)
    gangd.wait(copies)
    metrics["wait-processes"] = len(commands)
    return metrics


sys.addaudithook(record_command)
print(json.dumps(measure_sweep(int(sys.argv[1])) | measure_starts()))
