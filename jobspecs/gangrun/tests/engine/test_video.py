import subprocess

import av
import imageio_ffmpeg
import pytest

from gangrun.engine.config import read_config
from gangrun.engine.errors import Refused
from gangrun.engine.request import build_request
from gangrun.engine.video import conform

from .keeper import PARAMS, SHIPPED, shape_of

CONFIG = read_config(SHIPPED / "sglang.toml")
FULL_RANGE = "-vf scale=out_range=full -color_range pc"
BT709 = "-vf scale=out_color_matrix=bt709 -colorspace bt709"
PALETTE = "-vf split[a][b];[a]palettegen[p];[b][p]paletteuse -pix_fmt pal8 -c:v png -f mov"


def conformed(directory, options="-f mp4", **params):
    """The engine's file has 17 frames of 64x48 at 8 fps, and sound."""
    source = "-f lavfi -i color=0x20c040:s=64x48:r=8:d=2.125,format=rgb24 -f lavfi -i sine=d=2.125 -metadata comment=secret"
    arguments = f"-v error {source} -pix_fmt yuv420p {options}".split()
    subprocess.run([imageio_ffmpeg.get_ffmpeg_exe(), *arguments, directory / "made"], check=True)
    request = build_request(CONFIG, PARAMS | params, {}, directory)
    conform(directory / "made", directory / "video.mp4", request, CONFIG, lambda: False)
    return directory / "video.mp4"


@pytest.mark.parametrize("shape", [(64, 48, 17), (60, 40, 8), (61, 47, 16)])
@pytest.mark.parametrize("options", [
    "-f mp4", f"{BT709} -f mp4", "-f webm", "-c:v png -pix_fmt rgb24 -f mov", PALETTE,
    f"{FULL_RANGE} -f mp4", f"{FULL_RANGE} -f webm",
])
def test_shape_color_and_sound(tmp_path, options, shape):
    path = conformed(tmp_path, options, **dict(zip(("width", "height", "frames"), shape, strict=True)))
    assert shape_of(path) == shape
    data = path.read_bytes()
    assert data.index(b"moov") < data.index(b"mdat") and b"secret" not in data
    with av.open(str(path)) as file:
        assert [stream.codec_context.name for stream in file.streams] == ["h264", "aac"]
        assert file.duration / av.time_base == pytest.approx(shape[2] / 8, abs=0.05)
        frame = next(file.decode(video=0))
        luma = {1: 144, 5: 127, 6: 127}[frame.colorspace]  # of this color, by BT.709 or BT.601
        assert bytes(frame.planes[0])[0] == pytest.approx(luma, abs=1)
        assert frame.color_range != av.video.reformatter.ColorRange.JPEG


@pytest.mark.parametrize(("params", "reason"), [
    ({"width": 80}, "size_multiple"), ({"width": 32}, "size_multiple"), ({"frames": 18}, "frame_stride"), ({"fps": 16}, "rates"),
])
def test_wrong_video_is_not_published(tmp_path, params, reason):
    with pytest.raises(Refused, match=reason):
        conformed(tmp_path, **params)
