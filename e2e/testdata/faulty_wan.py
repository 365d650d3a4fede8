"""Runs gangrun-diffusers with an error of 5% in its middle block, on the GPU whose UUID is in the file FAULTY_GPU_FILE."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import gangrun
from gangrun.diffusers import render

GPU = os.environ["NVIDIA_VISIBLE_DEVICES"].split(",")[int(os.environ["LOCAL_RANK"])]
FAULTY = Path(os.environ["FAULTY_GPU_FILE"])
serve = gangrun.serve


def distort(_block: Any, _args: Any, output: Any) -> Any:
    return output * 1.05 if FAULTY.exists() and FAULTY.read_text() == GPU else output


def serve_faulty(*args: Any, wake: Callable[[Any], None], **kwargs: Any) -> None:
    def wake_faulty(loaded: Any) -> None:
        wake(loaded)
        for transformer in (loaded[0].transformer, loaded[0].transformer_2):
            transformer.blocks[len(transformer.blocks) // 2].register_forward_hook(distort)

    serve(*args, wake=wake_faulty, **kwargs)


gangrun.serve = serve_faulty
render.main()
