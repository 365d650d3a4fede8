"""Leaves succeeded gangs with final checkpoints."""

from release import YEAR_2100_MS, Object, Release, id_of, wait

# The first run ends after a save of its own, if it is asked for saves, so that its final checkpoint reuses stored files.
# A run that resumes has the restored directory as its output.
SCRIPT = """
cd "$GANGD_CHECKPOINT_DIR"
[ ! -e "model_$RANK.bin" ] || exec cp -RL . "$GANGD_OUTPUT_DIR/rank-$RANK"
echo "base of rank $RANK" >"base_$RANK.bin"
if [ -n "${SAVES:-}" ]; then
  saves=0
  trap 'saves=$((saves + 1)); echo "save $saves" >"optimizer_$RANK.bin"' USR1
  while [ "$saves" -lt "$SAVES" ]; do sleep 0.1 || true; done
fi
echo "trained by $GANGD_GANG_ID" >"model_$RANK.bin"
ln -s "model_$RANK.bin" "latest_$RANK"
"""


def spec(name: str, **attributes: object) -> Object:
    """Each of its two members stores a part of the final checkpoint."""
    shape = {"gpus": 2, "gpus_per_node": 1, "members_per_node": 2}
    return {"name": name, "template": "script", "tenant": "acme", "args": ["-ec", SCRIPT]} | shape | attributes


def resume_spec(path: str) -> Object:
    return spec("resumed-final", checkpoint={"resume_from": id_of(path)})


def create_final_checkpoints(release: Release) -> dict[str, str]:
    """Returns the gangs by name. One keeps its final checkpoint as long as its output, and the other for its retain."""
    specs = [spec("final"), spec("final-retained", env={"SAVES": "3"}, checkpoint={"every": "1s", "retain": "720h"})]
    paths = {}
    for submitted in specs:
        path = "/v1/gangs/" + release.call("POST /v1/gangs", [submitted])["gangs"][0]["id"]
        paths[submitted["name"]] = release.reach(path, "succeeded")
    index = release.blobs / "final-checkpoints"
    wait("the index of final checkpoints", lambda: all(any(index.glob(id_of(path) + ".*")) for path in paths.values()))
    return paths


def postpone_final_index(release: Release) -> None:
    """Moves the expiry in the index to 2100. The caller does the same in the gangs' records."""
    for entry in list((release.blobs / "final-checkpoints").iterdir()):
        if entry.suffix != ".0":
            entry.rename(entry.with_suffix(f".{YEAR_2100_MS}"))
