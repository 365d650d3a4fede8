"""A loop of its own, without diffusers. Each rank holds another part of the frames, so resuming needs all shards."""

import os
import sys
import time

import gangrun

STEPS, FRAMES = 6, 12


def render(_, run):
    if run.params["prompt"].startswith("sleep"):
        print("asleep", file=sys.stderr, flush=True)
        time.sleep(3600)
    first, end = run.rank * FRAMES // run.world, (run.rank + 1) * FRAMES // run.world
    frames = [frame for shard in run.shards() for frame in shard["frames"]] or [i / FRAMES for i in range(FRAMES)]
    frames = frames[first:end]
    for i in range(run.resumed_step, STEPS):
        frames = [3.7 * x * (1 - x) for x in frames]
        run.step(i + 1, STEPS, {"frames": frames})
    path = os.path.join(run.output_dir, "frames.txt")
    with open(path, "w") as file:
        file.writelines(f"{x}\n" for x in frames)
    return {"path": path, "content_type": "text/plain"}


gangrun.serve(lambda: None, render, model="wan@1")
