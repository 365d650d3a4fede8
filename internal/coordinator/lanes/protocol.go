package lanes

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// KeeperKnown reports whether the lane's keeper has connected in this term. It may have disconnected since.
func (l *Lane) KeeperKnown() bool { return l.protocol != 0 }

// TooOld reports whether the keeper's release is no longer supported. The lane finishes its gang, and gets no other.
func (l *Lane) TooOld() bool { return l.KeeperKnown() && l.protocol < gang.MinLinkProtocol }

// KeeperTooOldFor reports whether the keeper's link protocol is older than a gang needs.
func (p *Pool) KeeperTooOldFor(l *Lane, id gang.ID) bool {
	return l.KeeperKnown() && l.protocol < gang.LinkProtocol && l.protocol < p.gangs.KeeperProtocol(id)
}

// VersionConditions returns a condition for each lane that runs a gang with a keeper that is too old.
func (x *Index) VersionConditions() (out []ganginfo.Condition) {
	for _, l := range x.All() {
		if !l.TooOld() || l.rec.Gang == "" || l.rec.State == gang.LaneClosed {
			continue
		}
		out = append(out, ganginfo.Condition{
			Where:   l.rec.NodeName,
			Problem: fmt.Sprintf("lane %s runs gang %s with a keeper older than release %s, so its checkpoints may fail", l.rec.ID, l.rec.Gang, gang.MinNodeRelease),
			Remedy:  "let the gang finish, or drain the node to restart it in a new lane; the lane gets no other gang",
		})
	}
	return out
}

// SpoolsOutput reports whether the keeper leaves the upload of an attempt's files to its node. A keeper of release
// 0.5 uploads them itself.
func (l *Lane) SpoolsOutput() bool { return l.protocol >= gang.DeliveryProtocol }
