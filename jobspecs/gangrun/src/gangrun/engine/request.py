"""Translates a gang's params and inputs into an engine's fields."""

import math
import random
import uuid
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from PIL import Image, ImageOps

from .config import Config
from .errors import Refused

_LIMITS = {"width": 16384, "height": 16384, "frames": 1_000_000, "steps": 10_000, "seed": 2**64 - 1}
_KEYFRAMES = ("image", "last_frame")


@dataclass(frozen=True)
class Shape:
    """The dimensions of a video. In a request, 0 leaves one to the engine."""

    width: int
    height: int
    frames: int
    fps: float

    def __str__(self) -> str:
        return f"{self.frames or 'any'} frames of {self.width or 'any'}x{self.height or 'any'} at {self.fps or 'any'} fps"


@dataclass(frozen=True)
class Request:
    wanted: Shape
    padded: Shape  # what the engine is asked for
    steps: int
    has_last_frame: bool
    fields: dict[str, Any]  # by the engine's names, as are the images
    images: dict[str, Path]


def build_request(config: Config, params: dict[str, Any], inputs: dict[str, str], scratch: Path) -> Request:
    """Raises Refused for anything that would not reach the engine."""
    _check_names(config, params, inputs)
    _check_values(params)
    wanted = Shape(*(params.get(name, 0) for name in ("width", "height", "frames", "fps")))
    padded = replace(
        wanted,
        width=wanted.width + -wanted.width % config.size_multiple,
        height=wanted.height + -wanted.height % config.size_multiple,
        frames=wanted.frames and wanted.frames + (1 - wanted.frames) % config.frame_stride,
    )
    if "last_frame" in inputs and padded.frames != wanted.frames:
        raise Refused(f"with last_frame, frames must be {config.frame_stride}n+1; set frame_counts in the video model")
    values = params | {name: value for name, value in vars(padded).items() if value}
    if padded.width:
        values["size"] = f"{padded.width}x{padded.height}"
    values.setdefault("seed", random.getrandbits(31))  # gangrun seeds this from the gang's ID
    if config.signed_seed and values["seed"] >= 2**63:
        values["seed"] -= 2**64  # the same seed to PyTorch
    fields = {target: value for name, value in values.items() for target in config.fields.get(name, ())}
    images = {target: _convert(name, path, padded, scratch) for name, path in inputs.items() for target in config.inputs[name]}
    return Request(wanted, padded, params.get("steps", 0), "last_frame" in inputs, fields, images)


def _check_names(config: Config, params: dict[str, Any], inputs: dict[str, str]) -> None:
    known = set(config.fields)
    if "size" in known:
        known = known - {"size"} | {"width", "height"}
    for table, given, mapped in (("fields", params, known), ("inputs", inputs, set(config.inputs))):
        if unknown := sorted(given.keys() - mapped):
            raise Refused(f"the engine would ignore {', '.join(unknown)}: "
                          f"[{table}] in its configuration maps {', '.join(sorted(mapped)) or 'nothing'}")
    if ("width" in params) != ("height" in params):
        raise Refused("set both width and height, or neither")


def _check_values(params: dict[str, Any]) -> None:
    for name, value in params.items():
        # In a workflow, a list would be a link to another node.
        if not isinstance(value, str | int | float) or isinstance(value, float) and not math.isfinite(value):
            raise Refused(f"{name} must be a string, a number or a boolean")
        if isinstance(value, str) and any("\ud800" <= character <= "\udfff" for character in value):
            raise Refused(f"{name} must be valid Unicode")
        least = 0 if name == "seed" else 1
        if name in _LIMITS and (type(value) is not int or not least <= value <= _LIMITS[name]):
            raise Refused(f"{name} must be an integer from {least} to {_LIMITS[name]}")
        if name == "fps" and (isinstance(value, str | bool) or not 1 <= value <= 240):
            raise Refused("fps must be a number from 1 to 240")


def _convert(name: str, source: str, shape: Shape, scratch: Path) -> Path:
    """Writes an upright PNG. A keyframe gets the video's size, or engines would stretch it or change the video's size."""
    try:
        with Image.open(source, formats=("PNG", "JPEG", "WEBP", "GIF")) as opened:
            image = ImageOps.exif_transpose(opened)
        if image.mode.startswith("I"):  # convert would clip 16-bit gray to white
            image = image.point(lambda level: level / 257)
        image = image.convert("RGBA" if name not in _KEYFRAMES and image.has_transparency_data else "RGB")
    except Exception as e:  # Pillow's decoders raise many types
        raise Refused(f"the input {name} is not a readable PNG, JPEG, WebP or GIF image") from e
    if name in _KEYFRAMES and shape.width:
        image = ImageOps.fit(image, (shape.width, shape.height))
    path = scratch / f"{uuid.uuid4().hex}.png"  # engines may cache by name
    image.save(path, compress_level=1)
    return path
