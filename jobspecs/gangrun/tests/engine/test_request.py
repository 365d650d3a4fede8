import pytest
from PIL import ExifTags, Image

from gangrun.engine.config import read_config
from gangrun.engine.errors import Refused
from gangrun.engine.request import build_request

from .keeper import PARAMS, SHIPPED

CONFIG = read_config(SHIPPED / "sglang.toml")


@pytest.mark.parametrize(("name", "value"), [
    ("prompt", ["3", 0]), ("prompt", "\ud800"), ("width", "64"), ("frames", 0), ("steps", True), ("seed", -1), ("fps", "8"),
    ("guidance_scale", float("nan")), ("size", "8x8"),
])
def test_invalid_params(tmp_path, name, value):
    with pytest.raises(Refused, match=name):
        build_request(CONFIG, PARAMS | {name: value}, {}, tmp_path)


def converted(path):
    with Image.open(build_request(CONFIG, PARAMS, {"image": str(path)}, path.parent).images["input_reference"]) as image:
        return image.copy()


def test_photo_is_turned_upright(tmp_path):
    photo, exif = Image.new("RGB", (48, 64), "blue"), Image.Exif()
    photo.paste("red", (0, 0, 24, 64))
    exif[ExifTags.Base.Orientation] = 6  # the left edge is the top
    photo.save(tmp_path / "a.png", exif=exif)
    assert converted(tmp_path / "a.png").getpixel((60, 4)) == (255, 0, 0)


def test_16_bit_gray(tmp_path):
    Image.new("I;16", (8, 8), 100 * 257 + 9).save(tmp_path / "a.png")
    assert converted(tmp_path / "a.png").getpixel((0, 0)) == (100, 100, 100)


def test_unreadable_image(tmp_path):
    (tmp_path / "a.png").write_text("text")
    with pytest.raises(Refused, match="not a readable"):
        converted(tmp_path / "a.png")
