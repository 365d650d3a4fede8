package jobspec

import (
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// translateVolumes joins the task's mounts with the group's host volumes.
func (t *translation) translateVolumes(group, task block) {
	declared := make(map[string]gang.Volume)
	mounts := task.takeBlocks("VolumeMounts", "Volume")
	byName := take[map[string]map[string]any](group, "Volumes")
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		v := block{group.findings, group.pathOf("Volumes") + ` "` + name + `"`, byName[name]}
		if kind := v.takeString("Type"); kind != "host" {
			v.refuse("Type", "%q is not supported: use a host volume", kind)
			v.drop("MountOptions")
		} else if !slices.ContainsFunc(mounts, func(m block) bool { return m.fields["Volume"] == name }) {
			v.note("", "not used without a volume_mount, so the gang can run on nodes that lack it")
		}
		volume := gang.Volume{Source: v.takeString("Source"), AccessMode: v.takeString("AccessMode"), AttachmentMode: v.takeString("AttachmentMode")}
		readOnly := take[bool](v, "ReadOnly")
		volume.ReadOnly = readOnly || volume.AccessMode == gang.AccessReader
		declared[name] = volume
		v.drop("Name")
		v.finish()
	}
	for _, mount := range mounts {
		v, known := declared[mount.takeString("Volume")]
		if !known {
			mount.refuse("", "the group has no such volume: add a volume block")
		}
		v.Destination = t.path(mount.takeString("Destination"), mount, "Destination")
		readOnly := take[bool](mount, "ReadOnly")
		v.ReadOnly = readOnly || v.ReadOnly
		if t.inContainer && !strings.HasPrefix(v.Destination, "/") {
			v.Destination = "/" + v.Destination
		}
		if mount.fields["PropagationMode"] == "private" {
			mount.drop("PropagationMode")
		}
		t.addMount(v, mount)
		mount.finish()
	}
}

func (t *translation) addMount(v gang.Volume, b block) {
	t.mounts = append(t.mounts, v)
	t.set(gang.OverrideVolumes, t.mounts, b.pathOf(""))
}
