package gang

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	maxVolumes = 16
	// volumesDir is where a lane has the gang's volumes. The driver mounts them as root, and
	// creates the mount points on the host, so the tenant has no say in these paths.
	volumesDir = "/run/gangd-volumes/"
	// writableSuffix marks an entry of allow_volumes that gangs may write to.
	writableSuffix = ":rw"
)

var (
	volumeName = regexp.MustCompile(`^\w[\w.-]{0,127}$`)
	// kernelDirs matches what a container needs from the kernel and from its runtime.
	kernelDirs = regexp.MustCompile(`^/(proc|sys|dev|\.singularity\.d|run/gangd-[^/]*)(/|$)`)
)

// Volume mounts one of Nomad's host volumes.
type Volume struct {
	Source string `json:"source"`
	// Destination is a path in the gang's container, or empty. The volume is also at VolumePath.
	Destination string `json:"destination"`
	ReadOnly    bool   `json:"read_only,omitempty"`
}

// VolumePath is where ranks find a gang's volume, with or without a container.
func VolumePath(source string) string { return volumesDir + source }

// NeedsContainer reports whether the volume has a destination other than VolumePath.
func (v Volume) NeedsContainer() bool {
	return v.Destination != "" && path.Clean(v.Destination) != VolumePath(v.Source)
}

// IsVolumeGrant reports whether text is a valid entry of allow_volumes: NAME, or NAME:rw.
func IsVolumeGrant(text string) bool {
	return volumeName.MatchString(strings.TrimSuffix(text, writableSuffix))
}

func (o *Overrides) validateVolumes(f *faults) {
	if len(o.Volumes) > maxVolumes {
		f.bad(OverrideVolumes, "%d volumes exceed the limit of %d", len(o.Volumes), maxVolumes)
		return
	}
	used := make(map[string]bool)
	for _, v := range o.Volumes {
		destination := path.Clean(v.Destination)
		relative, absolute := strings.CutPrefix(destination, "/")
		switch {
		case !volumeName.MatchString(v.Source):
			f.bad(OverrideVolumes, "source %q must be the name of a Nomad host volume, not a path", v.Source)
		case !v.NeedsContainer():
		case !absolute || len(v.Destination) > maxPathBytes || !filePath.MatchString(relative):
			f.bad(OverrideVolumes, "destination %q must be an absolute path below /, of at most %d letters, digits, spaces and ._+=,@-", v.Destination, maxPathBytes)
		case kernelDirs.MatchString(destination):
			f.bad(OverrideVolumes, "destination %q is reserved for the container's runtime; choose another", v.Destination)
		case used[destination]:
			f.bad(OverrideVolumes, "two volumes have the destination %q", destination)
		}
		used[destination] = true
	}
}

// CheckVolumes returns a RefusedError unless the policy permits all volumes of a gang.
func (p *OverridePolicy) CheckVolumes(o *Overrides) error {
	for _, v := range o.Requirements().Volumes {
		grant := v.Name
		if !v.ReadOnly {
			grant += writableSuffix
		}
		switch {
		case p != nil && (slices.Contains(p.Volumes, grant) || slices.Contains(p.Volumes, v.Name+writableSuffix)):
		case p != nil && slices.Contains(p.Volumes, v.Name):
			return forbiddenOverride(OverrideVolumes, "the template permits volume "+v.Name+` only for reading; set read_only = true, or an operator can add "`+grant+`" to its allow_volumes`)
		default:
			return forbiddenOverride(OverrideVolumes, "the template does not permit volume "+v.Name+`; an operator can add "`+grant+`" to its allow_volumes`)
		}
	}
	return nil
}

// CheckDestinations returns a RefusedError if a volume needs a container, and the ranks have none.
func (o *Overrides) CheckDestinations(inContainer bool) error {
	if o == nil || inContainer {
		return nil
	}
	for _, v := range o.Volumes {
		if v.NeedsContainer() {
			return RefuseField(OverrideVolumes, "destination %q needs an image; without one, use the destination %q", v.Destination, VolumePath(v.Source))
		}
	}
	return nil
}
