"""Fits a requested video and its images to a shape that the pipeline can render, and the result to the request."""

import math
import sys
from typing import Any

import imageio
import numpy
from diffusers import DiffusionPipeline
from diffusers.utils import load_image
from PIL import Image, ImageOps

import gangrun
from gangrun.diffusers.pipelines import arguments_of, transformers_of

# Pipelines have no common name for the VAE's compression.
COMPRESSION_ATTRIBUTES = ("vae_scale_factor_{}", "vae_{}_compression_ratio", "vae_{}_scale_factor")


def compression(pipe: DiffusionPipeline, axis: str) -> int:
    """Returns the pixels ("spatial") or frames ("temporal") of one latent, or 1 if the pipeline does not say."""
    names = (name.format(axis) for name in COMPRESSION_ATTRIBUTES)
    return next((int(getattr(pipe, name)) for name in names if hasattr(pipe, name)), 1)


def padded_shape(pipe: DiffusionPipeline, params: dict[str, Any]) -> dict[str, int]:
    """Returns the smallest video that the model can make and that contains the requested one."""
    config = transformers_of(pipe)[0].config
    patch = config.get("patch_size") or 1
    patch_height, patch_width = (patch, patch) if isinstance(patch, int) else patch[-2:]
    pixels = compression(pipe, "spatial") * (2 if params["two_stage"] else 1)  # the first stage has half the size
    shape = {}
    for name, stride, offset in (
        ("num_frames", compression(pipe, "temporal"), 1),  # the first frame is encoded alone
        ("height", pixels * patch_height, 0),
        ("width", pixels * patch_width, 0),
    ):
        if name in params:
            limit = (config.get("rope_max_seq_len", math.inf) - offset) * stride + offset
            if params[name] > limit:
                raise gangrun.Error("bad_params", f"{name} must be at most {limit} for this model, not {params[name]}")
            shape[name] = math.ceil((params[name] - offset) / stride) * stride + offset
    return shape


def image_arguments(pipe: DiffusionPipeline, inputs: dict[str, str], shape: dict[str, int]) -> dict[str, Any]:
    """Returns the pipeline's arguments for the inputs image and last_frame."""
    arguments = arguments_of(type(pipe))
    first, last = inputs.get("image"), inputs.get("last_frame")
    has_keyframes = "frame_index" in arguments  # it takes a list of images, and their positions
    takes_last = "last_image" in arguments and not pipe.config.get("expand_timesteps")  # Wan 2.2 TI2V ignores the argument
    if first and "image" not in arguments:
        raise gangrun.Error("bad_params", "the model takes no image")
    if last and not has_keyframes and not takes_last:
        raise gangrun.Error("bad_params", "the model takes no last_frame")
    if not first and "image" in arguments:
        if arguments["image"].default is not None or "ImageToVideo" in type(pipe).__name__:
            raise gangrun.Error("bad_params", "the model needs an input image")
    images = {name: _read_image(path, shape) for name, path in (("image", first), ("last_image", last)) if path}
    if last and has_keyframes:
        positions = [0 if name == "image" else shape["num_frames"] - 1 for name in images]
        return {"image": list(images.values()), "video": [None] * len(images), "frame_index": positions}
    return images


def _read_image(path: str, shape: dict[str, int]) -> Image.Image:
    try:
        image = load_image(path)
        return ImageOps.fit(image, (shape["width"], shape["height"])) if {"width", "height"} <= shape.keys() else image
    except Exception as e:  # Pillow's decoders raise many types
        print(f"cannot read {path}: {e}", file=sys.stderr, flush=True)
        raise gangrun.Error("bad_params", "an input image cannot be read") from e


def trim(frames: numpy.ndarray, params: dict[str, Any], keep_last: bool) -> numpy.ndarray:
    """Cuts the padding off. To keep the last frame, it drops evenly spaced frames instead of those at the end."""
    rendered = frames.shape[:3]
    count, height, width = (params.get(name, rendered[i]) for i, name in enumerate(("num_frames", "height", "width")))
    if count > rendered[0] or height > rendered[1] or width > rendered[2]:
        raise gangrun.Error("bad_params", f"the model rendered {rendered[0]} frames of {rendered[2]}x{rendered[1]} "
                                          f"for a request of {count} frames of {width}x{height}")
    top, left = (rendered[1] - height) // 2, (rendered[2] - width) // 2
    kept = numpy.linspace(0, rendered[0] - 1, count).round().astype(int) if keep_last else slice(count)
    return frames[kept, top:top + height, left:left + width]


def write_video(path: str, frames: numpy.ndarray, fps: float) -> None:
    """Encodes the frames as H.264."""
    height, width = frames.shape[1:3]
    pixel_format = "yuv444p" if width % 2 or height % 2 else "yuv420p"  # chroma subsampling needs even dimensions
    with imageio.get_writer(path, fps=fps, macro_block_size=1, pixelformat=pixel_format) as writer:
        for frame in frames:
            writer.append_data((frame * 255).astype(numpy.uint8))
