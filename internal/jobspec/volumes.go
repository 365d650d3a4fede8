package jobspec

import (
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// volumes joins the task's mounts with the group's host volumes.
func (t *translation) volumes(group, task block) {
	declared := make(map[string]gang.Volume)
	mounts := task.children("VolumeMounts", "Volume")
	byName := take[map[string]map[string]any](group, "Volumes")
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		v := block{group.findings, group.at("Volumes") + ` "` + name + `"`, byName[name]}
		if kind := v.text("Type"); kind != "host" {
			v.refuse("Type", "%q is not supported: use a host volume", kind)
			v.drop("MountOptions")
		} else if !slices.ContainsFunc(mounts, func(m block) bool { return m.fields["Volume"] == name }) {
			v.note("", "not used without a volume_mount, so the gang can run on nodes that lack it")
		}
		volume := gang.Volume{Source: v.text("Source"), AccessMode: v.text("AccessMode"), AttachmentMode: v.text("AttachmentMode")}
		volume.ReadOnly = take[bool](v, "ReadOnly") || volume.AccessMode == gang.AccessReader
		declared[name] = volume
		v.drop("Name")
		v.finish()
	}
	for _, mount := range mounts {
		v, known := declared[mount.text("Volume")]
		if !known {
			mount.refuse("", "the group has no such volume: add a volume block")
		}
		v.Destination = t.path(mount.text("Destination"), mount, "Destination")
		v.ReadOnly = take[bool](mount, "ReadOnly") || v.ReadOnly
		if t.inContainer && !strings.HasPrefix(v.Destination, "/") {
			v.Destination = "/" + v.Destination
		}
		if mount.fields["PropagationMode"] == "private" {
			mount.drop("PropagationMode")
		}
		t.mount(v, mount)
		mount.finish()
	}
}

func (t *translation) mount(v gang.Volume, b block) {
	t.mounts = append(t.mounts, v)
	t.set(gang.OverrideVolumes, t.mounts, b.at(""))
}
