"""Turns an engine's file into an MP4 of exactly the requested shape."""

import contextlib
import math
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import av
import imageio_ffmpeg

from .config import Config
from .errors import EngineFailed, Refused
from .request import Request, Shape

# Code points of ITU-T H.273.
_UNSPECIFIED = 2
_FULL_RANGE = 2  # FFmpeg's AVCOL_RANGE_JPEG
_MATRICES = {"bt709": 1, "bt601": 6}
_SRGB = "colour_primaries=1:transfer_characteristics=13"


@dataclass(frozen=True)
class _Source:
    shape: Shape
    plays_in_browsers: bool
    is_rgb: bool
    has_matrix: bool
    has_aac: bool


def conform(path: Path, target: Path, request: Request, config: Config, cancelled: Callable[[], bool]) -> None:
    """Cuts off padding, puts the index first, and drops metadata, which may hold the prompt. It encodes only if it must."""
    source = _probe(path)
    shape = _final_shape(source.shape, request)
    options = ["-map", "0:v:0", "-map", "0:a:0?", "-map_metadata", "-1", "-movflags", "+faststart"]
    if shape == source.shape and source.plays_in_browsers:
        options += ["-c:v", "copy"]
    else:
        pixels = "yuv444p" if shape.width % 2 or shape.height % 2 else "yuv420p"
        filters = f"trim=end_frame={shape.frames},scale=out_range=limited,format={pixels},crop={shape.width}:{shape.height}"
        options += ["-vf", filters, "-c:v", "libx264", "-crf", "16", "-preset", "veryfast"]
    if shape.frames == source.shape.frames and source.has_aac:
        options += ["-c:a", "copy"]
    else:
        options += ["-c:a", "aac", "-af", f"atrim=duration={shape.frames / shape.fps}"]
    if source.is_rgb or not source.has_matrix:  # FFmpeg converts with BT.601 by default, but browsers assume BT.709 for HD
        matrix = _MATRICES["bt601" if source.is_rgb else config.color_matrix]
        options += ["-bsf:v", f"h264_metadata={_SRGB}:matrix_coefficients={matrix}"]
    _ffmpeg(["-i", str(path), *options, str(target.absolute())], config.video_timeout, cancelled)


def _probe(path: Path) -> _Source:
    try:
        with av.open(str(path)) as file:
            stream = file.streams.video[0]
            codec = stream.codec_context
            frames = sum(1 for packet in file.demux(stream) if packet.size and not packet.is_discard)
            if not frames or not codec.format or not stream.guessed_rate:
                raise EngineFailed("the engine's video has no frames")
            return _Source(
                Shape(codec.width, codec.height, frames, round(float(stream.guessed_rate), 3)),
                plays_in_browsers=codec.name == "h264" and codec.format.name == "yuv420p" and codec.color_range != _FULL_RANGE,
                is_rgb=codec.format.is_rgb or codec.format.has_palette,
                has_matrix=codec.colorspace != _UNSPECIFIED,
                has_aac=all(sound.codec_context.name == "aac" for sound in file.streams.audio),
            )
    except (av.FFmpegError, IndexError) as e:
        raise EngineFailed("the engine's result is not a readable video") from e


def _final_shape(made: Shape, request: Request) -> Shape:
    wanted, padded = request.wanted, request.padded
    if wanted.width and not (wanted.width <= made.width <= padded.width and wanted.height <= made.height <= padded.height):
        advice = "set size_multiple, or offer only sizes that the model renders"
    elif made.frames < wanted.frames:
        advice = "set frame_stride"
    elif request.has_last_frame and 0 < wanted.frames < made.frames:
        advice = "trimming would lose last_frame, so set frame_counts in the video model"
    elif wanted.fps and not math.isclose(made.fps, wanted.fps, rel_tol=0.002):
        advice = "offer only frame rates that the model renders"
    else:
        return Shape(wanted.width or made.width, wanted.height or made.height, wanted.frames or made.frames, made.fps)
    raise Refused(f"the engine rendered {made} for a request of {padded}; {advice}")


def _ffmpeg(arguments: list[str], timeout: float, cancelled: Callable[[], bool]) -> None:
    deadline = time.monotonic() + timeout
    command = [imageio_ffmpeg.get_ffmpeg_exe(), "-nostdin", "-y", "-v", "error", *arguments]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, errors="replace") as ffmpeg:
        try:
            while not cancelled():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    _, errors = ffmpeg.communicate(timeout=0.05)
                    if ffmpeg.returncode:
                        raise EngineFailed(f"cannot convert the engine's video: {errors[-1000:]}")
                    return
                if time.monotonic() > deadline:
                    raise EngineFailed(f"converting the engine's video took more than {timeout:g}s (video_timeout)")
        finally:
            ffmpeg.kill()
