"""Downloads the better of two runs. The one with a learning rate of 0 learns nothing."""

import gangd

runs = [
    gangd.run(["uv", "run", "train.py", "--lr", lr], gpus=2, nodes=2, processes="gpu", model="tiny")
    for lr in ("0", "0.03")
]
best = min((run.wait() for run in runs), key=lambda run: float(run.read("loss.txt")))
best.download("results")
