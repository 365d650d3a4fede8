"""Fits a requested video and its images to a shape that the pipeline can render, and the result to the request."""

import math
import sys
from typing import Any

import numpy
from diffusers import DiffusionPipeline
from diffusers.utils import load_image
from PIL import Image, ImageOps

import gangrun
from gangrun.diffusers.decoding import min_latents
from gangrun.diffusers.mp4 import write_video as write_video  # custom runners import it from here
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
            fewest = 0 if name == "num_frames" else min_latents(pipe.vae)
            shape[name] = max(fewest, math.ceil((params[name] - offset) / stride)) * stride + offset
    return shape


def image_arguments(pipe: DiffusionPipeline, inputs: dict[str, str], request: dict[str, Any]) -> dict[str, Any]:
    """Returns the pipeline's arguments for the inputs image and last_frame. request has its other arguments."""
    if unknown := sorted(inputs.keys() - {"image", "last_frame"}):
        raise gangrun.Error("bad_params", f"unknown input {unknown[0]}: use image or last_frame")
    arguments = arguments_of(type(pipe))
    first, last = inputs.get("image"), inputs.get("last_frame")
    if first and "image" not in arguments:
        raise gangrun.Error("bad_params", "the model takes no image")
    if last:
        _check_last_frame(pipe, request)
    if not first and "image" in arguments:
        if arguments["image"].default is not None or "ImageToVideo" in type(pipe).__name__:
            raise gangrun.Error("bad_params", "the model needs an input image")
    if not last and "last_image" in arguments and _encoded_images(pipe) == 2:
        raise gangrun.Error("bad_params", "the model needs a last_frame")
    images = {name: _read_image(path, request) for name, path in (("image", first), ("last_image", last)) if path}
    if last and _has_keyframes(pipe):
        positions = [0 if name == "image" else request["num_frames"] - 1 for name in images]
        return {"image": list(images.values()), "video": [None] * len(images), "frame_index": positions}
    return images


def _has_keyframes(pipe: DiffusionPipeline) -> bool:
    """Whether the pipeline takes a list of images, and their positions."""
    return "frame_index" in arguments_of(type(pipe))


def _encoded_images(pipe: DiffusionPipeline) -> int:
    """Returns the number of images that the transformer expects from an image encoder: Wan 2.1 I2V one, and FLF2V two."""
    config = transformers_of(pipe)[0].config
    if not config.get("image_dim"):
        return 0
    return 2 if config.get("pos_embed_seq_len") else 1


def _takes_last_frame(pipe: DiffusionPipeline) -> bool:
    if hasattr(pipe, "audio_vae"):  # trimming for a last frame would put the sound out of sync
        return False
    if pipe.config.get("expand_timesteps"):  # Wan 2.2 TI2V ignores the argument
        return False
    return _has_keyframes(pipe) or ("last_image" in arguments_of(type(pipe)) and _encoded_images(pipe) != 1)


def _check_last_frame(pipe: DiffusionPipeline, request: dict[str, Any]) -> None:
    """Refuses a last frame that the pipeline would ignore, or fail on with a mismatch of shapes."""
    if not _takes_last_frame(pipe):
        raise gangrun.Error("bad_params", "the model takes no last_frame")
    if _has_keyframes(pipe):
        return
    if request.get("num_frames") == 1:
        raise gangrun.Error("bad_params", "last_frame needs a video of at least 2 frames")
    # SkyReels takes the last frame to be as long as the overlap of its chunks, which holds only for one latent.
    if request.get("overlap_history", 0) > compression(pipe, "temporal"):
        chunk = request.get("base_num_frames", arguments_of(type(pipe))["base_num_frames"].default)
        if request["num_frames"] > chunk:
            raise gangrun.Error("bad_params", f"last_frame needs a video of at most {chunk} frames (base_num_frames)")


def _read_image(path: str, shape: dict[str, int]) -> Image.Image:
    try:
        with Image.open(path, formats=_image_formats()) as opened:
            image = load_image(opened, _to_rgb)
        return ImageOps.fit(image, (shape["width"], shape["height"])) if {"width", "height"} <= shape.keys() else image
    except Exception as e:  # Pillow's decoders raise many types
        print(f"cannot read {path}: {e}", file=sys.stderr, flush=True)
        raise gangrun.Error("bad_params", "an input image cannot be read") from e


def _image_formats() -> list[str]:
    """Pillow would run an EPS file, which is a program, in Ghostscript. An IPTC file can contain one."""
    Image.init()
    return [name for name in Image.ID if name not in ("EPS", "IPTC")]


def _to_rgb(image: Image.Image) -> Image.Image:
    """Makes transparency white, as the video service does. Otherwise the colours that it hides would show."""
    opacity = image.convert("RGBA").getchannel("A")
    if image.mode.startswith("I"):  # convert would clip 16 bits to white
        image = image.convert("I").point(lambda level: level / 257)
    colours = image.convert("RGBA").convert("RGB")
    return Image.composite(colours, Image.new("RGB", image.size, "white"), opacity)


def trim(frames: Any, params: dict[str, Any], keep_last: bool) -> Any:
    """Cuts the padding off an array or tensor, without copying it.

    To keep the last frame, it drops evenly spaced frames instead of those at the end, and returns a list.
    """
    rendered = frames.shape[:3]
    count, height, width = (params.get(name, rendered[i]) for i, name in enumerate(("num_frames", "height", "width")))
    if count > rendered[0] or height > rendered[1] or width > rendered[2]:
        raise gangrun.Error("bad_params", f"the model rendered {rendered[0]} frames of {rendered[2]}x{rendered[1]} "
                                          f"for a request of {count} frames of {width}x{height}")
    top, left = (rendered[1] - height) // 2, (rendered[2] - width) // 2
    cropped = frames[:, top:top + height, left:left + width]
    return [cropped[round(i)] for i in numpy.linspace(0, rendered[0] - 1, count)] if keep_last else cropped[:count]
