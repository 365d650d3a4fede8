package gang

import (
	"crypto/sha256"
	"encoding/hex"
)

// Profile is a digest of the overrides that remain in a lane after a run. Most of them are part of the lane's Nomad
// job. A tenant's gangs with equal profiles can use the same lanes in turn, because the keeper resets everything else
// between gangs.
//
// Gangs and lanes with a profile are stored with ReuseNever, as they have been since release 0.4. ReuseScope returns
// their effective Reuse.
type Profile string

// Profile returns the digest of the overrides. It returns "" if the gang has ports or exclusive volumes, because its
// lanes must then close with it. An idle lane would keep the ports and volumes from other gangs, and binding a port
// that was just used may fail.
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
	sum := sha256.Sum256(Encode([]any{persistent, len(o.SharedPaths()) > 0})) // a lane that has written to shared storage remains subject to its lease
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
