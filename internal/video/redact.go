package video

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// redacted returns a copy of the failure without its message, in which a runner may have quoted the prompt.
func (f *Failure) redacted() *Failure {
	if f == nil {
		return nil
	}
	return &Failure{f.Code, deletedByUser.Message}
}

// redactEvents removes a deleted video's failure message from the webhook outbox, which can
// outlive the video's record.
func (m *StateMachine) redactEvents(id ID) {
	event := eventID(id, EventFailed)
	var found []*delivery
	for endpoint := range m.endpoints {
		if d := m.deliveries[deliveryID(event, endpoint)]; d != nil {
			found = append(found, d)
		}
	}
	slices.SortFunc(found, func(a, b *delivery) int { return cmp.Compare(a.rec.Seq, b.rec.Seq) })
	for _, d := range found {
		var p payload
		if json.Unmarshal([]byte(d.rec.Body), &p) == nil {
			p.Data.Error = p.Data.Error.redacted()
			d.rec.Body = string(gang.Encode(p))
			m.markDirtyInBulk(d)
		}
	}
}
