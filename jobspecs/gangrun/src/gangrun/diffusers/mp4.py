"""Writes MP4 files for browsers: H.264 in limited-range BT.709, AAC sound, and the index first. Any runner can use it."""

import contextlib
import itertools
import os
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import imageio_ffmpeg
import numpy

# Models produce sRGB, which has the primaries of BT.709 and a transfer function of its own. The range is limited (luma from 16
# to 235), because many players and editors assume that whatever the tag says.
CONVERSION = ("scale=in_range=full:out_range=tv:out_color_matrix=bt709:flags=bicubic+bitexact+accurate_rnd,format={},"
              "setparams=range=tv:colorspace=bt709:color_primaries=bt709:color_trc=iec61966-2-1")
TAGS = ("-color_range", "tv", "-colorspace", "bt709", "-color_primaries", "bt709", "-color_trc", "iec61966-2-1")
THREADS = 8  # by default, x264's output and memory depend on the node's number of cores
MAX_ERROR_BYTES = 2000


class Sound(NamedTuple):
    """A sound track that begins with the first frame."""

    samples: Any  # an array or tensor of floats from -1 to 1: (channels, samples), or (samples,) for mono
    rate: int  # samples per second

    def fit(self, seconds: float) -> "Sound":
        """Cuts the end off, or appends silence."""
        count = round(seconds * self.rate)
        samples = _channels(self)[:, :count]
        return Sound(numpy.pad(samples, ((0, 0), (0, count - samples.shape[1]))), self.rate)


def write_video(path: str, frames: Iterable[Any], fps: float, sound: Sound | None = None, *, crf: int = 25) -> str:
    """Encodes one frame at a time, and returns path. A lower crf gives a higher quality.

    A frame is an RGB image, or an array or tensor of (height, width, 3) with bytes or with floats from 0 to 1.
    Raises ValueError for other frames, and OSError if ffmpeg fails.
    """
    pictures = _pictures(frames)
    if (first := next(pictures, None)) is None:
        raise ValueError("a video needs at least one frame")
    height, width, _ = first.shape
    pixel_format = "yuv444p" if width % 2 or height % 2 else "yuv420p"  # chroma subsampling needs even dimensions
    command = [imageio_ffmpeg.get_ffmpeg_exe(), "-v", "error", "-xerror", "-y", "-f", "rawvideo", "-pix_fmt", "rgb24",
               "-video_size", f"{width}x{height}", "-framerate", str(fps), "-i", "pipe:0"]
    with tempfile.NamedTemporaryFile() as track:
        if sound:
            samples = _channels(sound)
            _refuse_nan(samples, "the sound")
            track.write(samples.clip(-1, 1).T.astype("<f4").tobytes())
            track.flush()
            command += ["-f", "f32le", "-ar", str(sound.rate), "-ac", str(len(samples)), "-i", track.name, "-c:a", "aac"]
        command += ["-vf", CONVERSION.format(pixel_format), *TAGS, "-c:v", "libx264", "-crf", str(crf), "-threads", str(THREADS),
                    "-movflags", "+faststart", "-f", "mp4", os.path.abspath(path)]
        _encode(command, itertools.chain([first], pictures))
    return path


def _channels(sound: Sound) -> numpy.ndarray:
    return numpy.atleast_2d(sound.samples.detach().float().cpu().numpy() if hasattr(sound.samples, "cpu") else sound.samples)


def _refuse_nan(values: Any, what: str) -> None:
    """An overflow in a decoder would otherwise become black or silence."""
    if hasattr(values, "dtype") and (values != values).any():
        raise ValueError(f"{what} contains NaN")


def _pictures(frames: Iterable[Any]) -> Iterator[numpy.ndarray]:
    shape = None
    for number, frame in enumerate(frames):
        _refuse_nan(frame, f"frame {number}")
        if hasattr(frame, "cpu"):  # a tensor is converted on its own device
            frame = (frame.float().clamp(0, 1).mul(255).round().byte() if frame.is_floating_point() else frame).cpu().numpy()
        picture = numpy.asarray(frame)
        if picture.dtype.kind == "f":
            picture = (picture.clip(0, 1) * 255).round().astype(numpy.uint8)
        shape = shape or (*picture.shape[:2], 3)
        if picture.shape != shape or picture.dtype != numpy.uint8:
            raise ValueError(f"each frame must have bytes or floats of shape {shape}, not {picture.dtype} of {picture.shape}")
        yield picture


def _encode(command: list[str], pictures: Iterable[numpy.ndarray]) -> None:
    """imageio's writer is not used, because it ignores ffmpeg's exit code, and lets it finish after a cancellation."""
    with tempfile.TemporaryFile() as log:
        ffmpeg = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log)
        assert ffmpeg.stdin
        try:
            with contextlib.suppress(BrokenPipeError):  # the log has the cause
                ffmpeg.stdin.writelines(picture.tobytes() for picture in pictures)
                ffmpeg.stdin.close()
            ffmpeg.wait()
        finally:
            ffmpeg.kill()
            ffmpeg.wait()
            with contextlib.suppress(BrokenPipeError):
                ffmpeg.stdin.close()
        if ffmpeg.returncode:
            log.seek(0)
            raise OSError(f"ffmpeg exited with {ffmpeg.returncode}: {log.read(MAX_ERROR_BYTES).decode(errors='replace')}")
