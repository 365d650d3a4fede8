"""A runner without dependencies. The variable FLAW gives it a typical bug."""

import os
import pathlib
import time

import gangrun

FLAW = os.environ.get("FLAW")
carried = {"momentum": 0}


def load(model):
    if FLAW == "no weights":
        raise gangrun.Error("bad_model", f"nothing in {model.dir}")


def render(_, run):
    if "x" not in run.params:
        raise gangrun.Error("bad_params", "x is required")
    x, start = run.params["x"], 0
    if FLAW == "set once":
        x = carried.setdefault("first", x)
    if FLAW == "unbound" and run.resumed:
        del x
    elif run.resumed and FLAW != "starts over":
        x, start = run.resumed["x"], run.resumed_step
        if FLAW != "unsaved global":
            carried["momentum"] = run.resumed["momentum"]
    elif FLAW != "no cleanup":
        carried["momentum"] = 0
    for i in range(start, 6):
        carried["momentum"] += x
        x += carried["momentum"] + (run.rank if FLAW == "ranks differ" else 0)
        if FLAW == "retires":
            run.retire("the test says so")
        run.step(i + 1, 6, None if FLAW == "no state" else {"x": x, **carried}, check=None if run.params.get("unchecked") else x)
        if FLAW == "crashes":
            os._exit(3)
    carried["momentum"] = 0
    if run.rank == 0:
        path = pathlib.Path(run.output_dir, "result.txt")
        path.write_text(str(x) + "".join(pathlib.Path(file).read_text() for file in run.inputs.values()))
        return path


def slow_to_stop(loaded, run):
    try:
        render(loaded, run)
    finally:
        time.sleep(3600)


if FLAW == "hangs":
    time.sleep(3600)
gangrun.serve(load, slow_to_stop if FLAW == "slow to stop" else render)
