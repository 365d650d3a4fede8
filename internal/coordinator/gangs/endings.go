package gangs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// SetSubscribers sets the tenants that get a webhook event when one of their gangs ends.
func (t *Table) SetSubscribers(tenants []string) { t.subscribers = tenants }

// recordEnding marks a gang that has just ended as unannounced, if it needs a webhook event. The mark is stored in
// the same record as the terminal state, so a failover cannot lose one without the other.
func (t *Table) recordEnding(g *Gang) {
	internal := g.spec.Video != "" || g.spec.Warmup || g.IsCheck()
	if internal || !slices.Contains(t.subscribers, g.rec.Tenant) || !t.allEnded(g.groupID()) {
		return
	}
	t.edit(g).Unannounced = true
	t.unannounced[g.groupID()] = true
	t.step.AddAction(msg.EndingRecorded{})
}

func (x *Index) allEnded(id gang.ID) bool {
	group := x.group(id)
	return group.ended == len(group.gangs)
}

// MarkAnnounced clears the unannounced marks of gangs and arrays, which may then be archived.
func (t *Table) MarkAnnounced(ids []gang.ID) {
	for _, id := range ids {
		delete(t.unannounced, id)
		for _, g := range t.Elements(id) {
			if g.rec.Unannounced {
				t.edit(g).Unannounced = false
			}
		}
	}
}

// Unannounced returns up to limit ended gangs and arrays whose webhook events are not stored yet.
func (x *Index) Unannounced(limit int) []ganginfo.Ending {
	var endings []ganginfo.Ending
	for _, id := range step.SortedKeys(x.unannounced) {
		if len(endings) == limit {
			break
		}
		// An array's elements can end in several transactions, and a failover may have lost some of those.
		if x.allEnded(id) {
			endings = append(endings, endingOf(x.Elements(id)))
		}
	}
	return endings
}

// endingOf describes one gang, or all elements of an array.
func endingOf(elements []*Gang) ganginfo.Ending {
	first := elements[0]
	e := ganginfo.Ending{
		ID: first.groupID(), Name: first.spec.Name, Tenant: first.rec.Tenant, Labels: first.spec.Labels,
		State: first.rec.State, Why: first.announcedWhy(), Accepted: first.rec.Accepted, Ended: first.rec.Times.Ended,
	}
	if first.rec.Array == nil {
		if a := first.rec.EndedAttempt(); a != nil && e.State == gang.Failed {
			e.ExitCode = a.ExitCode
		}
		return e
	}
	e.Elements = make(map[gang.State]int)
	for _, g := range elements {
		e.Elements[g.rec.State]++
		e.Ended = max(e.Ended, g.rec.Times.Ended)
	}
	for _, state := range []gang.State{gang.Failed, gang.Cancelled} { // the same precedence as ganginfo.ArrayState
		if i := slices.IndexFunc(elements, func(g *Gang) bool { return g.rec.State == state }); i >= 0 {
			e.State = state
			e.Why = fmt.Sprintf("element %d: %s", elements[i].rec.Array.Index, elements[i].announcedWhy())
			break
		}
	}
	return e
}

// whySummary matches a reason up to its details, which follow a colon or a parenthesis. A runner's own message
// follows its class, so "rank 0: internal: MESSAGE" is shortened to "rank 0: internal".
var whySummary = regexp.MustCompile(`^(rank \d+: )?[^:(]*`)

// announcedWhy returns the reason for a webhook event. It omits the details if the gang has secrets, because they can
// quote the program's output.
func (g *Gang) announcedWhy() string {
	if len(g.spec.SecretNames()) == 0 {
		return g.rec.Why
	}
	return strings.TrimSpace(whySummary.FindString(g.rec.Why))
}
