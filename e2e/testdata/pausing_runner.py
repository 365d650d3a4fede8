"""Trains a small model, and pauses halfway for params["pause"] seconds unless it has resumed."""

import json
import time
from pathlib import Path

import torch

import gangrun

STEPS = 60


def train(_: None, run: gangrun.Run) -> str | None:
    weights = run.resumed["weights"] if run.resumed else torch.zeros(8)
    for step in range(run.resumed_step + 1, STEPS + 1):
        batch = torch.randn(16, 8, generator=torch.Generator().manual_seed(step))
        weights = weights - 0.001 * batch.T @ (batch @ weights - batch.sum(dim=1))
        time.sleep(run.params["pause"] if step == STEPS // 2 and not run.resumed else 0.1)
        run.step(step, STEPS, {"weights": weights})
    if run.rank != 0:
        return None
    output = Path(run.output_dir, "weights.json")
    output.write_text(json.dumps(weights.tolist()))
    return str(output)


if __name__ == "__main__":
    gangrun.serve(lambda: None, train)
