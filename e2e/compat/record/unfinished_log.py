"""Records the log of a running gang whose last line is unfinished. The keeper removes that object when the attempt ends."""

import json

from release import Release, id_of, read_tree, wait

SCRIPT = r"echo 'epoch 1'; printf 'step 10%%\rstep 40%%'; exec sleep 3600"


def record_unfinished_log(release: Release) -> None:
    spec = {"name": "progress", "template": "script", "tenant": "acme", "gpus": 1, "args": ["-ec", SCRIPT]}
    path = "/v1/gangs/" + release.call("POST /v1/gangs", [spec])["gangs"][0]["id"]
    wait("an unfinished line", lambda: release.call(f"GET {path}/logs").get("unfinished"))

    page = release.call(f"GET {path}/logs")
    for key, text in read_tree(release.blobs / "logs").items():
        if id_of(path) in key:
            release.write("unfinished-log/logs/" + key, text)
    fixture = {
        "record": json.loads(release.run("consul", "kv", "get", "gangd/gangs/" + id_of(path))),
        "lines": [line["text"] for line in page["lines"]],
        "unfinished": [line["text"] for line in page["unfinished"]],
    }
    release.write("unfinished-log.json", json.dumps(fixture, indent=1) + "\n")

    release.call(f"POST {path}/cancel")
    release.reach(path, "cancelled")
