"""Renders one video with OpenAI's Python SDK. Prints its ID as soon as it is created.

    OPENAI_BASE_URL=http://127.0.0.1:4750/v1 OPENAI_API_KEY=TOKEN python render.py REQUEST_JSON OUTPUT
"""

import json
import sys
import time

import openai

client = openai.OpenAI()
request = json.loads(sys.argv[1])
video = client.videos.create(model=request.pop("model"), prompt=request.pop("prompt"), extra_body=request)
print(video.id, flush=True)
assert "ignored_fields" not in video.to_dict(), video
while video.status in ("queued", "in_progress"):
    time.sleep(0.25)
    video = client.videos.retrieve(video.id)
assert video.status == "completed", video
client.videos.download_content(video.id).write_to_file(sys.argv[2])
