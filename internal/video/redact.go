package video

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// redacted drops the message, in which a runner may have quoted the prompt.
func (f *Failure) redacted() *Failure {
	if f == nil {
		return nil
	}
	return &Failure{f.Code, deletedByUser.Message}
}

// redactEvents removes a deleted video's failure message from the webhook outbox, which can
// outlive the video's record.
func (d *Desk) redactEvents(id ID) {
	event := eventID(id, EventFailed)
	var found []*delivery
	for endpoint := range d.endpoints {
		if s := d.deliveries[deliveryID(event, endpoint)]; s != nil {
			found = append(found, s)
		}
	}
	slices.SortFunc(found, func(a, b *delivery) int { return cmp.Compare(a.rec.Seq, b.rec.Seq) })
	for _, s := range found {
		var p payload
		if json.Unmarshal([]byte(s.rec.Body), &p) == nil {
			p.Data.Error = p.Data.Error.redacted()
			s.rec.Body = string(gang.Encode(p))
			d.shed(s)
		}
	}
}
