package gang

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	maxVolumes = 16
	// volumesDir is the directory under which a lane mounts the gang's volumes. The tenant must not control these
	// paths, because the driver mounts the volumes as root, and creates the mount points on the host.
	volumesDir = "/run/gangd-volumes/"
	// writableSuffix marks an entry of allow_volumes that gangs may write to.
	writableSuffix = ":rw"
)

// Nomad's access modes for host volumes.
const (
	AccessReader       = "single-node-reader-only"
	AccessWriter       = "single-node-writer"
	AccessSingleWriter = "single-node-single-writer"
	AccessMultiWriter  = "single-node-multi-writer"
)

var (
	accessModes     = []string{AccessReader, AccessWriter, AccessSingleWriter, AccessMultiWriter}
	attachmentModes = []string{"file-system", "block-device"}

	volumeName = regexp.MustCompile(`^\w[\w.-]*$`)
	// kernelDirs matches what a container needs from the kernel and from its runtime.
	kernelDirs = regexp.MustCompile(`^/(proc|sys|dev|\.singularity\.d|run/gangd-[^/]*)(/|$)`)
)

// Volume mounts one of Nomad's host volumes.
type Volume struct {
	Source string `json:"source"`
	// Destination is empty, absolute, or relative to the task directory or a container's root. The volume is also at VolumePath.
	Destination string `json:"destination"`
	ReadOnly    bool   `json:"read_only,omitempty"`
	// AccessMode and AttachmentMode select a capability of a dynamic host volume.
	AccessMode     string `json:"access_mode,omitempty"`
	AttachmentMode string `json:"attachment_mode,omitempty"`
}

// VolumePath is where ranks find a gang's volume, with or without a container.
func VolumePath(source string) string { return volumesDir + source }

// hasDestination reports whether the volume has a destination other than VolumePath.
func (v Volume) hasDestination() bool {
	return v.Destination != "" && path.Clean(v.Destination) != VolumePath(v.Source)
}

const maxVolumeNameBytes = 128

func isVolumeName(name string) bool {
	return len(name) <= maxVolumeNameBytes && volumeName.MatchString(name)
}

// IsVolumeGrant reports whether text is a valid entry of allow_volumes: NAME, or NAME:rw.
func IsVolumeGrant(text string) bool {
	return isVolumeName(strings.TrimSuffix(text, writableSuffix))
}

func (o *Overrides) validateVolumes(f *fieldErrors) {
	if len(o.Volumes) > maxVolumes {
		f.addInvalid(OverrideVolumes, "%d volumes exceed the limit of %d", len(o.Volumes), maxVolumes)
		return
	}
	used := make(map[string]bool)
	for _, v := range o.Volumes {
		destination := path.Join("/", v.Destination)
		clean := path.Clean(v.Destination)
		escapes := strings.HasPrefix(clean, "../") && !strings.HasPrefix(clean, "../alloc/")
		switch access, attachment := o.VolumeModes(v.Source); {
		case !isVolumeName(v.Source):
			f.addInvalid(OverrideVolumes, "source %q must be the name of a Nomad host volume, not a path", v.Source)
		case v.AccessMode != access || v.AttachmentMode != attachment:
			f.addInvalid(OverrideVolumes, "all mounts of %s must have the same access_mode and attachment_mode", v.Source)
		case access != "" && !slices.Contains(accessModes, access):
			f.addInvalid(OverrideVolumes, "access_mode %.80q must be one of %q", access, accessModes)
		case attachment != "" && !slices.Contains(attachmentModes, attachment):
			f.addInvalid(OverrideVolumes, "attachment_mode %.80q must be one of %q", attachment, attachmentModes)
		case access == AccessReader && !v.ReadOnly:
			f.addInvalid(OverrideVolumes, "access_mode %q requires read_only = true", access)
		case !v.hasDestination():
		case escapes || len(v.Destination) > maxPathBytes || !filePath.MatchString(destination[1:]):
			f.addInvalid(OverrideVolumes, "destination %q must be a path below / or the task directory, of at most %d letters, digits, spaces and ._+=,@-", v.Destination, maxPathBytes)
		case kernelDirs.MatchString(destination):
			f.addInvalid(OverrideVolumes, "destination %q is reserved for the kernel and gangd; choose another", v.Destination)
		case used[destination]:
			f.addInvalid(OverrideVolumes, "two volumes have the destination %q", destination)
		}
		used[destination] = true
	}
}

// VolumeModes returns the modes in which the gang requests a host volume.
func (o *Overrides) VolumeModes(source string) (access, attachment string) {
	for _, v := range o.Volumes {
		if v.Source == source {
			return v.AccessMode, v.AttachmentMode
		}
	}
	return "", ""
}

// HasExclusiveVolume reports whether Nomad lets only one lane on each node mount one of the gang's volumes.
func (o *Overrides) HasExclusiveVolume() bool {
	return o != nil && slices.ContainsFunc(o.Volumes, func(v Volume) bool { return v.AccessMode == AccessSingleWriter })
}

// CheckVolumes returns a RefusedError unless the policy permits all volumes of a gang.
func (p *OverridePolicy) CheckVolumes(o *Overrides) error {
	for _, v := range o.Requirements().Volumes {
		grant := v.Name
		if access, _ := o.VolumeModes(v.Name); !v.ReadOnly || access == AccessSingleWriter { // this mode locks other gangs out, so it needs write permission
			grant += writableSuffix
		}
		switch {
		case p != nil && (slices.Contains(p.Volumes, grant) || slices.Contains(p.Volumes, v.Name+writableSuffix)):
		case p != nil && slices.Contains(p.Volumes, v.Name) && !v.ReadOnly:
			return forbiddenOverride(OverrideVolumes, "the template permits volume "+v.Name+` only for reading; set read_only = true, or an operator can add "`+grant+`" to its allow_volumes`)
		default:
			return forbiddenOverride(OverrideVolumes, "the template does not permit volume "+v.Name+`; an operator can add "`+grant+`" to its allow_volumes`)
		}
	}
	return nil
}

// Destinations returns the volumes that have a destination other than VolumePath. Their paths are cleaned, and parent
// directories come first.
func (o *Overrides) Destinations() (volumes []Volume) {
	for _, v := range o.Volumes {
		if v.hasDestination() {
			v.Destination = path.Clean(v.Destination)
			volumes = append(volumes, v)
		}
	}
	slices.SortFunc(volumes, func(a, b Volume) int {
		return cmp.Compare(path.Join("/", a.Destination), path.Join("/", b.Destination))
	})
	return volumes
}

// NeedsMounts reports whether a gang without an image is known to use a path that only a mount provides.
func (o *Overrides) NeedsMounts() bool {
	return len(o.Destinations()) > 0 || o.Jobspec.HasChroot() && ChrootDirectory(o.jobspecTexts()) != ""
}
