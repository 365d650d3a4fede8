package lanes

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// MayWriteLate records that the lane's node may hold a tenant's unflushed writes to shared storage.
func (p *Pool) MayWriteLate(l *Lane, tenant string) { p.edit(l).LateWriter = tenant }

// LateWriter returns the tenant of MayWriteLate until the lane is closed, or else "".
func (l *Lane) LateWriter() string {
	if l.rec.State == gang.LaneClosed {
		return ""
	}
	return l.rec.LateWriter
}

// HasLateWriter reports whether any node may hold a tenant's unflushed writes.
func (x *Index) HasLateWriter(tenant string) bool {
	return slices.ContainsFunc(x.sorted, func(l *Lane) bool { return l.LateWriter() == tenant })
}

// WritesRemotely reports whether a gang may write to a file server: through the template's volumes, its own binds or the host's mounts.
func (l *Lane) WritesRemotely(spec *gang.Spec) bool {
	declared := l.rec.WritesVolume && !l.rec.LocalHost && (!l.rec.LocalVolumes || len(spec.Overrides.SharedPaths()) > 0)
	return declared || l.rec.HostMounts && spec.Video == ""
}

// SharesFiles is like WritesRemotely, but includes volumes on local disks, which the host may export.
func (l *Lane) SharesFiles(spec *gang.Spec) bool { return l.rec.WritesVolume || l.WritesRemotely(spec) }
