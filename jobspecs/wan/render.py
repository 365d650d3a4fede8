"""A gangd runner that renders videos with Wan, on CUDA with NCCL or on the CPU with gloo. See docs/pytorch.md."""

import gc
import math
import os
from typing import Any, NamedTuple

import imageio
import numpy
import torch
from diffusers import DiffusionPipeline, WanImageToVideoPipeline, WanPipeline
from diffusers import __version__ as diffusers_version
from diffusers.utils import load_image
from huggingface_hub.errors import HFValidationError, OfflineModeIsEnabled, RepositoryNotFoundError
from PIL import ImageOps
from safetensors import SafetensorError

import gangrun
from sequence_parallel import SequenceParallel
from verification import MODES, Verifier

# A Hub name or a directory, for models that are not in gangd's registry.
MODEL = os.environ.get("WAN_MODEL", "Wan-AI/Wan2.2-T2V-A14B-Diffusers")
# The default follows the build of PyTorch, so that a node with a broken GPU driver fails instead of rendering on its CPU.
DEVICE = os.environ.get("WAN_DEVICE") or ("cuda" if torch.backends.cuda.is_built() else "cpu")
# The tolerance has not been tested on GPUs, where a false alarm would quarantine a healthy one.
VERIFY = os.environ.get("WAN_VERIFY") or ("report" if DEVICE == "cuda" else "enforce")
BACKENDS = {"cuda": "nccl", "cpu": "gloo"}
CUDA_DTYPES = {"vae": torch.float32, "image_encoder": torch.float32, "default": torch.bfloat16}

DEFAULTS = {
    "prompt": "", "negative_prompt": "", "seed": 0, "width": 1280, "height": 720, "num_frames": 81, "fps": 16,
    "num_inference_steps": 40, "guidance_scale": 4.0,
}
ALIASES = {"frames": "num_frames", "steps": "num_inference_steps"}  # the names that the video service uses
RANGES = {
    "seed": (-2**63, 2**64 - 1), "width": (1, 8192), "height": (1, 8192), "num_frames": (1, 100_000), "fps": (1, 240),
    "num_inference_steps": (1, 10_000), "guidance_scale": (0, 1000),
}
FRACTIONAL = {"fps", "guidance_scale"}


class Loaded(NamedTuple):
    pipe: DiffusionPipeline
    parallel: SequenceParallel
    name: str


def load(model: gangrun.Model) -> Loaded:
    if DEVICE not in BACKENDS:
        raise ValueError(f"WAN_DEVICE must be cuda or cpu, not {DEVICE!r}")
    if VERIFY not in MODES:
        raise ValueError(f"WAN_VERIFY must be one of {', '.join(MODES)}, not {VERIFY!r}")
    if not model.in_ram:
        require_device()
    source = model.dir or MODEL
    pipe = load_pipeline(source, model.in_ram)
    if not isinstance(pipe, WanPipeline | WanImageToVideoPipeline):
        raise gangrun.Error("bad_model", f"WAN_MODEL: {source} is a {type(pipe).__name__}, which this runner does not support")
    # Published checkpoints store the embedding table once, as "shared", and do not tie it. transformers 5.0 to 5.2 then leave
    # the encoder's own table uninitialized, which loses the prompt.
    pipe.text_encoder.set_input_embeddings(pipe.text_encoder.shared)
    # Tiling bounds the memory of a decode. diffusers 0.35 cannot tile the patched VAE of Wan 2.2 TI2V.
    if pipe.vae.config.patch_size is None or not diffusers_version.startswith("0.35."):
        pipe.vae.enable_tiling()
    pipe.set_progress_bar_config(disable=True)
    # A stopped run ends with a garbage collection, which then skips the libraries and the model.
    gc.collect()
    gc.freeze()
    print(f"loaded {source} " + ("into RAM" if model.in_ram else f"on {DEVICE}"), flush=True)
    return Loaded(pipe, SequenceParallel(transformers_of(pipe)), model.name or source)


def wake(loaded: Loaded) -> None:
    require_device()
    if loaded.pipe.device.type != DEVICE:
        loaded.pipe.to(DEVICE)
    print(f"woke {loaded.name} on {DEVICE}", flush=True)


def require_device() -> None:
    if DEVICE == "cuda" and not torch.cuda.is_available():
        raise RuntimeError("CUDA is not available: check the driver, or set WAN_DEVICE=cpu")


def load_pipeline(source: str, in_ram: bool) -> DiffusionPipeline:
    is_local = source.startswith(("/", ".")) or source.count("/") > 1 or os.path.exists(source)
    if is_local and not os.path.isfile(os.path.join(source, "model_index.json")):
        raise gangrun.Error("bad_model", f"WAN_MODEL: {source} is not a directory with a model_index.json")
    options = {"torch_dtype": CUDA_DTYPES if DEVICE == "cuda" else torch.float32}
    # device_map moves each tensor to the GPU as it is read. Without it, every rank holds the whole model in host memory.
    if DEVICE == "cuda" and not in_ram:
        options["device_map"] = "cuda"
    try:
        return DiffusionPipeline.from_pretrained(source, **options)
    except (OSError, ValueError, SafetensorError) as e:
        if is_local or isinstance(e.__cause__ or e, HFValidationError | OfflineModeIsEnabled | RepositoryNotFoundError):
            raise gangrun.Error("bad_model", f"WAN_MODEL: cannot load {source}: {e}") from e
        raise  # a download may succeed next time


def read_params(given: dict[str, Any]) -> dict[str, Any]:
    """Validates a gang's params and fills in the defaults."""
    params = dict(DEFAULTS)
    for alias, value in given.items():
        name = ALIASES.get(alias, alias)
        if name not in DEFAULTS:
            raise gangrun.Error("bad_params", f"unknown param {alias}: use {', '.join(DEFAULTS)}")
        if name in RANGES:
            low, high = RANGES[name]
            kind, types = ("a number", (int, float)) if name in FRACTIONAL else ("an integer", (int,))
            if type(value) not in types or not low <= value <= high:
                raise gangrun.Error("bad_params", f"{alias} must be {kind} from {low} to {high}, not {value!r}")
        elif value is not None and not isinstance(value, str):
            raise gangrun.Error("bad_params", f"{alias} must be a string, not {type(value).__name__}")
        if value is not None:
            params[name] = value
    return params


def transformers_of(pipe: DiffusionPipeline) -> list[torch.nn.Module]:
    return [model for model in (pipe.transformer, pipe.transformer_2) if model is not None]


def padded_shape(pipe: DiffusionPipeline, params: dict[str, Any]) -> dict[str, int]:
    """Returns the smallest video that the model can make and that contains the requested one."""
    config = transformers_of(pipe)[0].config
    shape = {}
    for name, stride, offset in (
        ("num_frames", pipe.vae_scale_factor_temporal, 1),  # the first frame is encoded alone
        ("height", pipe.vae_scale_factor_spatial * config.patch_size[1], 0),
        ("width", pipe.vae_scale_factor_spatial * config.patch_size[2], 0),
    ):
        limit = (config.rope_max_seq_len - offset) * stride + offset
        if params[name] > limit:
            raise gangrun.Error("bad_params", f"{name} must be at most {limit} for {pipe.name_or_path}, not {params[name]}")
        shape[name] = math.ceil((params[name] - offset) / stride) * stride + offset
    return shape


def first_frame(pipe: DiffusionPipeline, path: str | None, size: tuple[int, int]) -> dict[str, Any]:
    """Returns the pipeline's image argument. A model either requires an image or accepts none."""
    if isinstance(pipe, WanImageToVideoPipeline) != bool(path):
        raise gangrun.Error("bad_params", f"{pipe.name_or_path} " + ("takes no image" if path else "needs an input image"))
    if not path:
        return {}
    try:
        return {"image": ImageOps.fit(load_image(path), size)}
    except Exception as e:  # Pillow's decoders raise many types
        raise gangrun.Error("bad_params", f"the image cannot be read: {e}") from e


def write_video(path: str, frames: numpy.ndarray, params: dict[str, Any]) -> None:
    """Crops the frames to the requested video, and encodes them as H.264."""
    width, height = params["width"], params["height"]
    top, left = (frames.shape[1] - height) // 2, (frames.shape[2] - width) // 2
    pixel_format = "yuv444p" if width % 2 or height % 2 else "yuv420p"  # chroma subsampling needs even dimensions
    with imageio.get_writer(path, fps=params["fps"], macro_block_size=1, pixelformat=pixel_format) as writer:
        for frame in frames[:params["num_frames"], top:top + height, left:left + width]:
            writer.append_data((frame * 255).astype(numpy.uint8))


def render(loaded: Loaded, run: gangrun.Run) -> str | None:
    pipe, parallel = loaded.pipe, loaded.parallel
    params = read_params(run.params)
    shape = padded_shape(pipe, params)
    image = first_frame(pipe, run.inputs.get("image"), (shape["width"], shape["height"]))
    sampling = {name: params[name] for name in ("prompt", "negative_prompt", "num_inference_steps", "guidance_scale")}
    generator = torch.Generator().manual_seed(params["seed"])  # on the CPU, for the same noise on every GPU
    output_type = "np" if run.rank == 0 else "latent"  # only rank 0 decodes
    if run.world > 1:
        run.init_process_group(BACKENDS[DEVICE])
    parallel.configure(run.rank, run.world, run.wait, run.waiting)
    verifier = Verifier(parallel, run, VERIFY, transformers_of(pipe)[0].patch_embedding.weight.dtype)
    arguments = run.diffusers(pipe, generator)
    report_step = arguments.pop("callback_on_step_end")
    verifier.agree_on_decoder(pipe.vae, *(shape[side] // pipe.vae_scale_factor_spatial for side in ("height", "width")))

    def after_step(*args: Any) -> dict[str, Any]:
        verifier.verify_step()
        return report_step(*args)

    try:
        video = pipe(**sampling, **shape, **image, **arguments, output_type=output_type, callback_on_step_end=after_step)
    finally:
        parallel.observer = None  # an interrupted step's sample would hold GPU memory
    if run.rank != 0:
        return None  # gangd gives this lane to another gang while rank 0 decodes
    verifier.verify_decoder(pipe.vae)
    run.stage("write")
    path = os.path.join(run.output_dir, "video.mp4")
    write_video(path, video.frames[0], params)
    return path


if __name__ == "__main__":
    gangrun.serve(load, render, model=MODEL, resume_shards="any", wake=wake)
