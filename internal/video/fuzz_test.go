package video

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// FuzzRecords fuzzes the records in Consul. The state machine must handle any record that decodes, whatever inputs follow.
func FuzzRecords(f *testing.F) {
	for _, state := range []State{Queued, Moderating, Scheduled, Running, Validating, Publishing, Succeeded, Failed} {
		r := request("a", "1", func(r *Request) { r.Webhook = requestURL })
		r.Version = gang.SchemaVersion
		r.State = state
		r.Seq = 9
		r.Files = &Files{}
		r.Accepted = noon.UnixMilli()
		e := Endpoint{Version: gang.SchemaVersion, ID: "we_1", Tenant: "a", URL: allEventsURL, Events: Events}
		d := Delivery{Version: gang.SchemaVersion, ID: "evt_1.we_1", Endpoint: e.ID, Video: r.ID, Type: EventInProgress, Seq: 9}
		u := Usage{Version: gang.SchemaVersion, Tenant: "a", Day: DayOf(noon), Cost: 1}
		f.Add(gang.Encode(r), gang.Encode(u), gang.Encode(e), gang.Encode(d))
	}
	f.Fuzz(func(t *testing.T, video, usage, endpoint, delivery []byte) {
		var snapshot Snapshot
		snapshot.Videos = decodeAtOwnKey(Decode, video, func(r *Record) string { return Key(r.ID) })
		snapshot.Usage = decodeAtOwnKey(DecodeUsage, usage, func(u *Usage) string { return usageKey(u.Tenant, u.Day) })
		snapshot.Endpoints = decodeAtOwnKey(DecodeEndpoint, endpoint, func(e *Endpoint) string { return endpointKey(e.ID) })
		snapshot.Deliveries = decodeAtOwnKey(DecodeDelivery, delivery, func(d *Delivery) string { return deliveryKey(d.ID) })
		cfg := newWorld(t).cfg
		for _, inputs := range inputSequences(snapshot) {
			m := NewStateMachine(cfg, noon, snapshot)
			m.Step(noon, Tick{})
			m.Step(noon.Add(time.Minute), inputs...)
			m.Step(noon.Add(100*24*time.Hour), Tick{}, Tick{})
			if _, err := m.List(ListOptions{Limit: 9}); err != nil {
				t.Error(err)
			}
			m.Webhooks("")
		}
	})
}

// decodeAtOwnKey decodes a record under the key that its content implies. It returns nil if the record is invalid.
func decodeAtOwnKey[T any](decode func(string, []byte) (*T, error), value []byte, key func(*T) string) []*T {
	var unvalidated T
	if json.Unmarshal(value, &unvalidated) != nil {
		return nil
	}
	r, err := decode(key(&unvalidated), value)
	if err != nil {
		return nil
	}
	return []*T{r}
}

// inputSequences returns sequences of inputs that could follow for the snapshot's video and delivery.
func inputSequences(snapshot Snapshot) [][]Input {
	out := [][]Input{{Create{Record: request("a", "2", nil)}}}
	for _, d := range snapshot.Deliveries {
		out = append(out, []Input{Sent{ID: d.ID}, Resend{ID: d.ID}, Sent{d.ID, SendResult{Gone: true}}, Unregister{ID: d.Endpoint}})
	}
	for _, r := range snapshot.Videos {
		out = append(out, []Input{Cancel{ID: r.ID}, Stopped{r.ID, r.GangID(), gang.ErrNotFound}}, []Input{Delete{ID: r.ID}, Erased{ID: r.ID}}, []Input{
			Reviewed{ID: r.ID}, Started{ID: r.ID, Gang: r.GangID()}, GangUpdated{r.ID, ganginfo.Status{Record: gang.Record{ID: r.GangID(), State: gang.Succeeded, Artifact: &gang.Artifact{}, GPUMillis: 1}}},
			Inspected{ID: r.ID}, Published{ID: r.ID}, Archived{ID: r.ID},
		})
	}
	return out
}
