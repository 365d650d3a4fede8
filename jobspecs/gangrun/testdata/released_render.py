"""The Wan runner of release 0.1. The protocol tests run it as a program that uses the public API of gangrun."""

import os

import torch
from diffusers import ContextParallelConfig, DiffusionPipeline, WanImageToVideoPipeline
from diffusers.utils import export_to_video, load_image
from PIL import ImageOps

import gangrun

MODEL = os.environ.get("WAN_MODEL", "Wan-AI/Wan2.2-T2V-A14B-Diffusers")  # a name, or a directory
PRECISIONS = {"vae": torch.float32, "image_encoder": torch.float32, "default": torch.bfloat16}

DEFAULTS = {
    "prompt": "", "negative_prompt": "", "seed": 0, "width": 1280, "height": 720, "num_frames": 81, "fps": 16,
    "num_inference_steps": 40, "guidance_scale": 4.0,
}

# What gangd's video service calls them.
NAMES = {"frames": "num_frames", "steps": "num_inference_steps"}


def load():
    # The model says which pipeline it is for: WanPipeline, or WanImageToVideoPipeline.
    return DiffusionPipeline.from_pretrained(MODEL, torch_dtype=PRECISIONS).to("cuda")


def spread(pipe, ranks):
    """Gives each rank its heads of every attention. This cannot be undone: such lanes serve one gang."""
    torch.distributed.init_process_group("nccl")
    for model in filter(None, (pipe.transformer, pipe.transformer_2)):
        model.enable_parallelism(config=ContextParallelConfig(ulysses_degree=ranks))


def first_frame(pipe, run, size):
    """The picture that the video begins with, as an argument of the pipeline. A model either needs one, or takes none."""
    path = run.inputs.get("image")
    if isinstance(pipe, WanImageToVideoPipeline) != bool(path):
        raise gangrun.Error("bad_params", f"{MODEL} " + ("takes no image" if path else "needs an image to begin with"))
    if not path:
        return {}
    try:
        return {"image": ImageOps.fit(load_image(path), size)}
    except Exception as e:  # Pillow has many for what it cannot read
        raise gangrun.Error("bad_params", f"the image cannot be read: {e}")


def render(pipe, run):
    given = {NAMES.get(name, name): value for name, value in run.params.items()}
    unknown = given.keys() - DEFAULTS.keys()
    if unknown:
        raise gangrun.Error("bad_params", f"there is no {', '.join(sorted(unknown))}; there are {', '.join(DEFAULTS)}")
    params = {**DEFAULTS, **given}
    if "frames" in run.params:
        params["num_frames"] += -(params["num_frames"] - 1) % 4  # the model makes 4 n + 1
    seed, fps = params.pop("seed"), params.pop("fps")
    image = first_frame(pipe, run, (params["width"], params["height"]))
    if run.world > 1:
        spread(pipe, run.world)
    generator = torch.Generator().manual_seed(seed)  # the CPU's: the same noise on every GPU
    frames = pipe(**params, **image, output_type="np" if run.rank == 0 else "latent", **run.diffusers(pipe, generator)).frames[0]
    if run.rank == 0:
        run.stage("write")
        path = os.path.join(run.output_dir, "video.mp4")
        export_to_video(frames, path, fps=fps)
        return path


gangrun.serve(load, render, model=MODEL)
