package gang

import (
	"crypto/sha256"
	"encoding/hex"
)

// Profile is a digest of the overrides that outlast a run, most of them in the lane's Nomad job. A tenant's
// gangs with equal profiles can use the same lanes in turn, because the keeper resets all else between them.
//
// Gangs and lanes with a profile are stored with ReuseNever, which is the stored format since release 0.4.
type Profile string

// Profile is empty if the lane must close with its gang: an idle one would keep others from its ports and
// exclusive volumes, and a port that was just used may refuse the next bind.
func (o *Overrides) Profile() Profile {
	if o == nil || len(o.Ports) > 0 || o.HasExclusiveVolume() {
		return ""
	}
	lasting := Overrides{Image: o.Image, Resources: o.Resources, MemoryMaxMiB: o.MemoryMaxMiB, Processes: o.Processes}
	for _, v := range o.Volumes {
		v.Destination = ""
		lasting.Volumes = append(lasting.Volumes, v)
	}
	if o.Jobspec != nil {
		lasting.Jobspec = &Jobspec{KillTimeoutMillis: o.Jobspec.KillTimeoutMillis}
	}
	sum := sha256.Sum256(Encode([]any{lasting, len(o.SharedPaths()) > 0})) // a lane that has written to shared storage keeps its lease
	return Profile(hex.EncodeToString(sum[:12]))
}

// scope returns the meaning of a stored Reuse.
func (p Profile) scope(stored Reuse) Reuse {
	if p != "" {
		return ReuseTenant
	}
	return stored
}

// ReuseScope says whose gangs may have the gang's lanes next.
func (s *Spec) ReuseScope() Reuse { return s.Profile.scope(s.Reuse) }

// ReuseScope says whose gangs may have the lane next.
func (l *Lane) ReuseScope() Reuse { return l.Profile.scope(l.Reuse) }
