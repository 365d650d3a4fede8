"""The MP4 file, as Chromium and PyAV read it, and the memory that writing it takes."""

import base64
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import types

import av
import imageio_ffmpeg
import numpy
import pytest
import torch
from diffusers.video_processor import VideoProcessor
from PIL import Image

import gangrun
from gangrun.diffusers import decoding, frames
from gangrun.diffusers.mp4 import Sound, write_video

from ..lane import descendants
from ..rank import PATIENCE

COLOURS = [(25, 204, 25), (40, 200, 60), (255, 0, 0), (30, 60, 220), (224, 172, 140), (0, 0, 0), (64, 64, 64), (255, 255, 255)]
BLACK = numpy.zeros((16, 16, 3), numpy.uint8)
PAGE = """<video muted></video><script>
const video = document.querySelector("video"), report = value => console.log(`RESULT ${JSON.stringify(value)} END`);
video.onerror = () => report(video.error.message);
video.requestVideoFrameCallback(() => {
  const canvas = new OffscreenCanvas(1280, 720).getContext("2d");
  canvas.drawImage(video, 0, 0);
  report(Array.from({length: 8}, (_, i) => [...canvas.getImageData(160 * i + 80, 360, 1, 1).data.slice(0, 3)]));
});
video.src = "data:video/mp4;base64,VIDEO";
</script>"""


def colours_in_chromium(video: pathlib.Path) -> list[list[int]]:
    page, log = video.with_suffix(".html"), ""
    page.write_text(PAGE.replace("VIDEO", base64.b64encode(video.read_bytes()).decode()))
    command = ["chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
               "--disable-component-update", "--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND",
               "--enable-logging=stderr", f"--user-data-dir={video.parent}/profile", page.as_uri()]
    command += ["--no-sandbox"] if os.geteuid() == 0 else []
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, start_new_session=True,
                          env={"PATH": os.environ["PATH"], "HOME": str(video.parent)}) as browser:
        deadline = threading.Timer(PATIENCE, os.killpg, (browser.pid, signal.SIGKILL))
        deadline.start()
        try:
            for line in browser.stderr:
                log += line
                if found := re.search("RESULT (.*) END", line):
                    return json.loads(found[1])
        finally:
            deadline.cancel()
            os.killpg(browser.pid, signal.SIGKILL)
    raise AssertionError(f"Chromium showed no frame:\n{log}")


def test_720p_colours_in_chromium(tmp_path):
    patches = numpy.broadcast_to(numpy.repeat(COLOURS, 160, axis=0) / 255, (2, 720, 1280, 3))
    write_video(str(tmp_path / "v.mp4"), patches, 24)
    errors = numpy.abs(numpy.subtract(colours_in_chromium(tmp_path / "v.mp4"), COLOURS)).max(axis=0)
    # Without a GPU, Chromium converts with libyuv, which caps the coefficient for blue in limited-range BT.709.
    assert (errors <= (3, 3, 10)).all(), errors


@pytest.mark.parametrize("scale", ["scale", "scale=in_range=tv:in_color_matrix=bt709"], ids=["tags honoured", "tags ignored"])
@pytest.mark.parametrize("height", [64, 63], ids=["4:2:0", "4:4:4"])
def test_shadows_highlights_and_colours_in_ffmpeg(tmp_path: pathlib.Path, scale: str, height: int) -> None:
    colours = [(grey,) * 3 for grey in (0, 8, 16, 32, 128, 224, 235, 247, 255)] + COLOURS
    patches = numpy.broadcast_to(numpy.repeat(numpy.uint8(colours), 32, axis=0), (4, height, 32 * len(colours), 3))
    path = write_video(str(tmp_path / "v.mp4"), patches, 8)
    command = [imageio_ffmpeg.get_ffmpeg_exe(), "-v", "error", "-i", path, "-vf", scale, "-pix_fmt", "rgb24", "-f", "rawvideo"]
    decoded = numpy.frombuffer(subprocess.check_output([*command, "-"]), numpy.uint8).reshape(patches.shape)
    numpy.testing.assert_allclose(decoded[0, 32, 16::32].astype(int), colours, rtol=0, atol=3)


def test_tags_and_index_first(tmp_path):
    path = write_video(str(tmp_path / "v.mp4"), [Image.fromarray(BLACK)], 24)
    assert re.findall(b"moov|mdat", pathlib.Path(path).read_bytes()) == [b"moov", b"mdat"]
    with av.open(path) as file:
        codec = file.streams.video[0].codec_context
        assert (codec.colorspace, codec.color_primaries, codec.color_trc) == (1, 1, 13)  # ITU-T H.273: BT.709 and sRGB
        assert (codec.format.name, codec.color_range) == ("yuv420p", av.video.reformatter.ColorRange.MPEG)


@pytest.mark.parametrize("seconds", [0.8, 1.3])
def test_sound_is_in_sync_and_as_long_as_the_video(tmp_path, seconds):
    samples = torch.zeros(2, int(24000 * seconds), dtype=torch.bfloat16)
    samples[1, 12000] = 1
    with av.open(write_video(str(tmp_path / "v.mp4"), [BLACK] * 8, 8, Sound(samples, 24000).fit(1))) as file:
        assert [(stream.start_time, stream.duration * stream.time_base) for stream in file.streams] == [(0, 1), (0, 1)]
        heard = numpy.concatenate([frame.to_ndarray() for frame in file.decode(audio=0)], axis=1)
    assert numpy.unravel_index(heard.argmax(), heard.shape) == (1, 12000)


def test_errors(tmp_path):
    with pytest.raises(OSError, match="No space left"):
        write_video("/dev/full", [BLACK], 8)
    for pictures in ([], [BLACK, BLACK[:8]], [BLACK.T], [BLACK.astype(int)]):
        with pytest.raises(ValueError, match="frame"):
            write_video(str(tmp_path / "v.mp4"), pictures, 8)


def test_cancel_ends_ffmpeg(tmp_path):
    def pictures():
        yield BLACK
        raise gangrun.Cancelled

    before = set(descendants(os.getpid()))
    with pytest.raises(gangrun.Cancelled):
        write_video(str(tmp_path / "v.mp4"), pictures(), 8)
    assert set(descendants(os.getpid())) <= before


def test_decoded_video_is_never_copied(tmp_path):
    def peak_bytes():
        return 1024 * int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path("/proc/self/status").read_text())[1])

    pipe, decoded = types.SimpleNamespace(video_processor=VideoProcessor()), torch.ones(1, 3, 401, 256, 256)
    decoding.avoid_copies(pipe)
    pathlib.Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    before = peak_bytes()
    output = types.SimpleNamespace(frames=pipe.video_processor.postprocess_video(decoded, decoding.OUTPUT_TYPE))
    write_video(str(tmp_path / "v.mp4"), frames.trim(decoding.frames_of(output), {"num_frames": 400}, keep_last=True), 60)
    assert peak_bytes() - before < decoded.nbytes / 8  # half of a copy as bytes
