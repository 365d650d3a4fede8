package spot

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

var now = time.Date(2026, 12, 24, 22, 0, 0, 0, time.UTC)

// responses describes a fake metadata service. It maps "METHOD /path?query" to the response. The request must have
// the header that the real service requires.
type responses map[string]string

func serve(t *testing.T, header, value string, bodies responses) service {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, known := bodies[r.Method+" "+r.URL.String()]
		switch {
		case r.Header.Get(header) != value && r.Method == http.MethodGet:
			w.WriteHeader(http.StatusUnauthorized)
		case !known:
			w.WriteHeader(http.StatusNotFound)
		default:
			fmt.Fprint(w, body)
		}
	}))
	t.Cleanup(s.Close)
	return service{s.Client(), s.URL}
}

func checkNotice(t *testing.T, source Source, goneAt time.Time, reason string) {
	t.Helper()
	n, err := source.poll(t.Context(), now)
	if err != nil || !n.GoneAt.Equal(goneAt) || !strings.Contains(n.Reason, reason) {
		t.Errorf("poll = %+v, %v; want GoneAt %v and reason %s", n, err, goneAt, reason)
	}
}

func TestAWS_ReportsInstanceActions(t *testing.T) {
	const action = "GET /latest/meta-data/spot/instance-action"
	values := responses{"PUT /latest/api/token": "t1", "GET /latest/meta-data/events/recommendations/rebalance": `{"noticeTime":"2026-12-24T21:00:00Z"}`}
	a := &aws{service: serve(t, "X-aws-ec2-metadata-token", "t1", values)}
	checkNotice(t, a, time.Time{}, "")
	values[action] = `{"action": "terminate", "time": "2026-12-24T22:02:00Z"}`
	checkNotice(t, a, now.Add(2*time.Minute), "terminate")
	a.token = "of six hours ago"
	checkNotice(t, a, now.Add(2*time.Minute), "terminate")
	values[action] = `<html>`
	if n, err := a.poll(t.Context(), now); err == nil {
		t.Errorf("poll of an HTML page = %+v, want an error", n)
	}
}

func TestGCP_ReportsPreemptionAndMaintenance(t *testing.T) {
	const preempted, event = "GET /computeMetadata/v1/instance/preempted", "GET /computeMetadata/v1/instance/maintenance-event"
	values := responses{preempted: "FALSE", event: "NONE"}
	g := gcp{serve(t, "Metadata-Flavor", "Google", values)}
	checkNotice(t, g, time.Time{}, "")
	values[event] = "MIGRATE_ON_HOST_MAINTENANCE" // the VM keeps running
	checkNotice(t, g, time.Time{}, "")
	values[event] = "TERMINATE_ON_HOST_MAINTENANCE"
	checkNotice(t, g, now.Add(time.Hour), "maintenance")
	values[preempted] = "TRUE"
	checkNotice(t, g, now.Add(30*time.Second), "preempting")
}

func TestAzure_ReportsScheduledEvents(t *testing.T) {
	const events = "GET /metadata/scheduledevents?api-version=2020-07-01"
	event := func(kind, vm, notBefore string) string {
		return fmt.Sprintf(`{"EventId":"1","EventStatus":"Scheduled","EventType":%q,"ResourceType":"VirtualMachine","Resources":[%q],"NotBefore":%q}`, kind, vm, notBefore)
	}
	freeze := func(seconds int) string {
		return fmt.Sprintf(`{"EventType":"Freeze","Resources":["gpu_3"],"NotBefore":"Thu, 24 Dec 2026 22:15:00 GMT","DurationInSeconds":%d}`, seconds)
	}
	values := responses{"GET /metadata/instance/compute/name?api-version=2021-02-01&format=text": "gpu_3"}
	a := &azure{service: serve(t, "Metadata", "true", values)}
	for _, c := range []struct {
		events string
		goneAt time.Time
		reason string
	}{
		{"", time.Time{}, ""},
		{event("Preempt", "gpu_4", "Thu, 24 Dec 2026 22:00:30 GMT"), time.Time{}, ""},
		{freeze(9), now.Add(15 * time.Minute), "Freeze"},
		{freeze(-1), now.Add(15 * time.Minute), "Freeze"},
		{freeze(0), time.Time{}, ""},
		{event("Reboot", "gpu_3", "Thu, 24 Dec 2026 22:15:00 GMT") + "," + event("Preempt", "gpu_3", "Thu, 24 Dec 2026 22:00:30 GMT"), now.Add(30 * time.Second), "Preempt"},
		{event("Terminate", "gpu_3", ""), now, "Terminate"},
	} {
		values[events] = `{"DocumentIncarnation":1,"Events":[` + c.events + `]}`
		checkNotice(t, a, c.goneAt, c.reason)
	}
}
