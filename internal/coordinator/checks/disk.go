package checks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// diskEvidenceTTL is how long a report of disk pressure explains failures. Nodes repeat the report every 20 s.
	diskEvidenceTTL = time.Minute
	// maxDiskFull is how many consecutive attempts may fail on a full disk without spending a retry. The next one
	// spends a retry, because the program may be filling the disk in a way that gangd does not detect.
	maxDiskFull = 3
)

// Disks remembers the attempts that ran under disk pressure, and attributes their failures.
type Disks struct {
	step  *step.Step
	nodes *nodes.Registry

	runs map[msg.Run]diskEvidence
	// hosts holds the largest disk user of each host under pressure. It is keyed by the UUID of the host's first GPU.
	hosts map[string]diskUser
}

type diskEvidence struct {
	lane     *lanes.Lane
	pressure nodes.DiskPressure
	offender bool
	until    time.Time
}

type diskUser struct {
	lane      gang.LaneID
	name, use string
}

// NewDisks returns a Disks without evidence.
func NewDisks(s *step.Step, registry *nodes.Registry) *Disks {
	return &Disks{step: s, nodes: registry, runs: make(map[msg.Run]diskEvidence), hosts: make(map[string]diskUser)}
}

// Observe records disk pressure on the node of a lane. It reports whether that lane has filled the disk.
func (d *Disks) Observe(l *lanes.Lane, p nodes.DiskPressure) bool {
	e := d.runs[l.Run()]
	offender := p.Offender && p.Lane == l.ID()
	if offender || !e.offender {
		e = diskEvidence{lane: l, pressure: p, offender: offender}
	}
	e.until = d.step.Now().Add(diskEvidenceTTL)
	if l.Gang() != "" {
		d.runs[l.Run()] = e
	}
	return offender
}

// Explain returns the failure kind, reason and lane if disk pressure explains a failure of the gang's attempt.
// Otherwise the kind is "".
func (d *Disks) Explain(g *gangs.Gang) (kind failure.Kind, why string, culprit *lanes.Lane) {
	e, found := d.runs[g.Run()]
	if !found {
		return "", "", nil
	}
	earlier := g.Attempts()
	if g.EndedAttempt() != nil {
		earlier = earlier[:len(earlier)-1]
	}
	streak := failure.DiskFull.Streak(earlier)
	where := fmt.Sprintf("member %d on %s", e.lane.Member(), d.nodes.Name(e.lane.Node()))
	switch {
	case e.offender && e.lane.Reused() && !e.lane.ResetsBetweenGangs() && streak == 0: // earlier gangs may have left the files
		return failure.DiskFull, fmt.Sprintf("the reused lane of %s held %s; %s", where, e.pressure.Use, e.pressure.Problem), e.lane
	case e.offender:
		return failure.DiskExceeded, fmt.Sprintf("%s filled the node's disk: it used %s; write less output, checkpoints and temporary files, "+
			"use a volume, or increase the template's ephemeral_disk; %s", where, e.pressure.Use, e.pressure.Problem), e.lane
	case streak < maxDiskFull:
		return failure.DiskFull, fmt.Sprintf("%s met %s", where, e.pressure.Problem), e.lane
	}
	return "", "", nil
}

// SetHost records the report of the host with these GPUs. l is the lane that the report names, or nil.
func (d *Disks) SetHost(uuids []string, p nodes.DiskPressure, l *lanes.Lane) {
	if len(uuids) == 0 {
		return
	}
	last := d.hosts[uuids[0]]
	u := diskUser{lane: p.Lane, name: "lane " + string(p.Lane), use: p.Use}
	switch {
	case p.Lane == "":
		u.name = "partial output that waits for its upload"
	case l != nil && l.Gang() != "":
		u.name = fmt.Sprintf("gang %s in %s", l.Gang(), u.name)
	case last.lane == p.Lane: // the lane's gang has left, so keep the name that includes the gang
		u.name = last.name
	}
	d.hosts[uuids[0]] = u
	if p.Problem == "" {
		delete(d.hosts, uuids[0])
	}
}

// Expire drops evidence that is older than diskEvidenceTTL.
func (d *Disks) Expire() {
	maps.DeleteFunc(d.runs, func(_ msg.Run, e diskEvidence) bool { return d.step.Now().After(e.until) })
}

// ExplainWait adds disk pressure to the wait reason of a gang that lacks nodes.
func (d *Disks) ExplainWait(wait *ganginfo.WaitReason) {
	lacksNodes := []client.WaitCode{client.WaitCapacity, client.WaitConstraint, client.WaitFragmented, client.WaitTopology, client.WaitGPUModel}
	if len(d.hosts) > 0 && slices.Contains(lacksNodes, wait.Code) {
		shortage := strings.TrimSuffix(wait.Detail, scheduler.AwaitsRecovery) // insert before this suffix, which must stay last
		wait.Detail = fmt.Sprintf("%s; disk pressure excludes %d of the cluster's nodes%s", shortage, len(d.hosts), wait.Detail[len(shortage):])
	}
}

// Conditions names the largest disk user of each host under pressure. A node's status cannot name it, because all
// tenants can read that status.
func (d *Disks) Conditions() (out []ganginfo.Condition) {
	for _, uuid := range step.SortedKeys(d.hosts) {
		if _, node, _ := d.nodes.Locate(uuid); node != "" && d.hosts[uuid].use != "" {
			out = append(out, ganginfo.Condition{Where: node, Problem: fmt.Sprintf("under disk pressure, gangd's largest user is %s: %s", d.hosts[uuid].name, d.hosts[uuid].use),
				Remedy: "gangd stops a gang that has filled the disk; if something else has, free that space; see docs/operate/nodes.md#disk-pressure"})
		}
	}
	return out
}
