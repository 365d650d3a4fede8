"""OpenAI's Python SDK against gangd.

    OPENAI_BASE_URL=http://127.0.0.1:4750/v1 OPENAI_API_KEY=TOKEN python videos.py IMAGE_DIRECTORY

The token's tenant may have two unfinished videos.
"""

import base64
import subprocess
import sys
import tempfile
from pathlib import Path

import openai
from openai.types import Video

images = Path(sys.argv[1])
statuses: list[int] = []
client = openai.OpenAI(
    max_retries=100,  # the default of 2 ends in RateLimitError on a slow machine
    http_client=openai.DefaultHttpxClient(event_hooks={"response": [lambda r: statuses.append(r.status_code)]}),
)


def completed(video: Video) -> Video:
    video = client.videos.poll(video.id, poll_interval_ms=200)
    assert video.status == "completed", video
    return video


def first_frame(video: Video) -> bytes:
    with tempfile.NamedTemporaryFile(suffix=".mp4") as file:
        client.videos.download_content(completed(video).id).write_to_file(file.name)
        raw = ["-frames:v", "1", "-f", "rawvideo", "-pix_fmt", "rgb24", "-"]
        return subprocess.check_output(["ffmpeg", "-v", "error", "-i", file.name, *raw])


def five_takes() -> None:
    takes = [client.videos.create(prompt="a red ball", extra_body={"seed": -1}) for _ in range(5)]
    assert len({v.id for v in takes}) == 5, takes
    assert len({completed(v).to_dict()["seed"] for v in takes}) == 5, takes
    print(f"ok: five takes gave five videos, after {statuses.count(429)} refusals")


def photos() -> None:
    upright = client.videos.create(
        prompt="x", size="320x180", input_reference=images / "upright.jpg", extra_body={"seed": 1}
    )
    largest = (images / "exif6.jpg").read_bytes().ljust(10 << 20, b"\0")
    reference = {"image_url": "data:image/jpeg;base64," + base64.b64encode(largest).decode()}
    sideways = client.videos.create(
        prompt="x", extra_body={"input_reference": reference, "width": 320, "height": 180, "seed": 1, "fps": 60}
    )
    assert sideways.to_dict()["ignored_fields"] == ["fps"], sideways
    want, got = first_frame(upright), first_frame(sideways)
    difference = sum(abs(a - b) for a, b in zip(want, got, strict=True)) / len(want)
    assert difference < 5, difference
    print(f"ok: a sideways photo in a 10 MiB data URL differs from the upright file by {difference:.1f} of 255")


def format_fields() -> None:
    seed = str(2**64 - 1)
    video = client.videos.create(prompt="x", extra_body={"aspect_ratio": "16:9", "num_frames": 40, "seed": seed})
    shown = video.to_dict()
    client.videos.delete(video.id)
    assert (video.seconds, shown["num_frames"], shown["seed_string"]) == ("4", 40, seed), video
    assert "ignored_fields" not in shown, video


def unimplemented() -> None:
    code = None
    try:
        client.videos.edit(prompt="x", video=b"a video")
    except openai.NotFoundError as error:
        code = error.code
    assert code == "not_implemented", code


five_takes()
photos()
format_fields()
unimplemented()
