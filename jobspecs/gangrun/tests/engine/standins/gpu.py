"""The simulated work of all stand-ins. They record what they do in $STANDIN_DIR, and words in the prompt inject faults:

    endless  repeats a step until it is aborted       crash    exits, if no engine has done so before
    held     blocks in a step until `release` exists  fail     fails the job
    late     delays the submit until `release` exists sicken   loses its workers, while the server lives on
    refuse   is rejected by validation                garbage  writes a file that is no video
    lengthy  is endless until `release` exists

The picture depends on the fields that an engine reads, as a diffusion model's would.
"""

import asyncio
import hashlib
import json
import os
import subprocess
import sys
from pathlib import Path

import av
from aiohttp import web
from PIL import Image

DIR = Path(os.environ["STANDIN_DIR"])
QUEUE = asyncio.Lock()


class Aborted(Exception):
    pass


def record(event, **fields):
    with open(DIR / f"{event}.jsonl", "a") as file:
        file.write(json.dumps(fields) + "\n")


def flag(name):
    return sys.argv[sys.argv.index(name) + 1]


async def released():
    while not (DIR / "release").exists():
        await asyncio.sleep(0.01)


async def receive(prompt, fields, image=None):
    print(f"request: prompt={prompt[:100]}")
    record("requests", **fields, **{"image": Image.open(image).size} if image else {})
    if "late" in prompt:
        await released()


def conditioning(fields, negative_prompt, guidance_scale, image=None):
    """Like classifier-free guidance, it reads the negative prompt only above a scale of 1."""
    pixels = Image.open(image).tobytes() if image else b""
    used = [sorted(fields.items()), negative_prompt if float(guidance_scale) > 1 else ""]
    return hashlib.sha256(repr(used).encode() + pixels).hexdigest()


async def _alone(state):
    return state


async def render(prompt, state, path, width, height, frames, fps, steps, on_step=lambda _: None, aborted=lambda: False,
                 collective=_alone):
    """Rounds the shape down, as Wan does. The file `busy` exists while the GPUs are in use."""
    async with QUEUE:
        (DIR / "busy").touch()
        try:
            on_step(1)
            await _inject(prompt, aborted, collective)
            for step in range(2, steps + 1):
                state = await collective(state)
                on_step(step)
            if "garbage" in prompt:
                Path(path).write_text("<html>")
            else:
                _write(path, state, width // 16 * 16, height // 16 * 16, (frames - 1) // 4 * 4 + 1, fps)
        finally:
            (DIR / "busy").unlink()


async def _inject(prompt, aborted, collective):
    if "crash" in prompt and not (DIR / "crashes.jsonl").exists():
        record("crashes")
        print("CUDA error: an illegal memory access")
        os._exit(3)
    if "fail" in prompt:
        raise RuntimeError(f"no face found for {prompt!r}")
    if "sicken" in prompt:
        (DIR / "sick").touch()
    if "held" in prompt:
        await released()
    while "endless" in prompt or "lengthy" in prompt and not (DIR / "release").exists():
        stopping = aborted()
        await collective(prompt)
        await asyncio.sleep(0.15)  # the step in which an abort arrives still takes its time
        if stopping:
            raise Aborted


def _write(path, state, width, height, frames, fps):
    with av.open(str(path), "w", format="mp4") as file:
        stream = file.add_stream("libx264", rate=int(fps), width=width, height=height, options={"preset": "ultrafast"})
        for i in range(frames):
            picture = Image.linear_gradient("L").rotate(7 * i).resize((width, height), Image.Resampling.NEAREST)
            picture.paste(Image.frombytes("L", (4, 4), bytes.fromhex(state)[:16]).resize((16, 16), Image.Resampling.NEAREST))
            file.mux(stream.encode(av.VideoFrame.from_image(picture)))
        file.mux(stream.encode())


async def health(_):
    return web.json_response({}, status=503 if (DIR / "sick").exists() else 200)


def start(port, **facts):
    """Starts a worker that detaches itself, and so outlives the server."""
    worker = int(subprocess.check_output("setsid sleep 600 >/dev/null & echo $!", shell=True))
    env = {name: os.environ.get(name) for name in ("no_proxy", "LOCAL_RANK", "GANGD_RUNNER_SOCKET")}
    record("starts", pid=os.getpid(), worker=worker, port=int(port), env=env, **facts)
    print("loading the weights")


def serve(routes, port, before=None, **facts):
    start(port, **facts)
    app = web.Application(client_max_size=1 << 26)
    if before:
        app.on_startup.append(before)
    app.add_routes(routes)
    web.run_app(app, host="127.0.0.1", port=int(port), print=None)
