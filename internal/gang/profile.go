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

// Profile returns the digest of the overrides. It returns "" if the lane must close with its gang because it has
// ports or exclusive volumes. An idle lane would block those for other gangs, and a port that was just used may
// refuse the next bind.
func (o *Overrides) Profile() Profile {
	if o == nil || len(o.Ports) > 0 || o.HasExclusiveVolume() {
		return ""
	}
	persistent := Overrides{Image: o.Image, Resources: o.Resources, MemoryMaxMiB: o.MemoryMaxMiB, Processes: o.Processes}
	for _, v := range o.Volumes {
		v.Destination = ""
		persistent.Volumes = append(persistent.Volumes, v)
	}
	if o.Jobspec != nil {
		persistent.Jobspec = &Jobspec{KillTimeoutMillis: o.Jobspec.KillTimeoutMillis}
	}
	sum := sha256.Sum256(Encode([]any{persistent, len(o.SharedPaths()) > 0})) // a lane that has written to shared storage keeps its lease
	return Profile(hex.EncodeToString(sum[:12]))
}

// scope returns the effective Reuse of a gang or lane, given the stored value.
func (p Profile) scope(stored Reuse) Reuse {
	if p != "" {
		return ReuseTenant
	}
	return stored
}

// ReuseScope returns which gangs may reuse this gang's lanes.
func (s *Spec) ReuseScope() Reuse { return s.Profile.scope(s.Reuse) }

// ReuseScope returns which gangs may reuse the lane.
func (l *Lane) ReuseScope() Reuse { return l.Profile.scope(l.Reuse) }
