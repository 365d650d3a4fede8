package agent

import (
	"encoding/json"
	"net/http"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// specifiedRate is the number of submissions per second up to which none may be refused.
const specifiedRate = 14

// checkRefusals fails the test for every refusal except a 429 under overload. Status 0 counts requests that got no response.
func (b *loadBench) checkRefusals(byStatus map[int]int, overload bool) {
	b.t.Helper()
	for status, count := range byStatus {
		if status/100 != 2 && (!overload || status != http.StatusTooManyRequests) {
			b.t.Errorf("%d submissions were refused with status %d", count, status)
		}
	}
}

// awaitState waits until each accepted gang is in a wanted state. It fails the
// test if one is unknown to the agent or has ended without success.
func (b *loadBench) awaitState(accepted []ganginfo.Status, want func(gang.State) bool) {
	b.t.Helper()
	for _, g := range accepted {
		b.await("gang "+string(g.ID)+" reaches its state", func() bool {
			resp, err := http.Get(b.address + "/v1/gangs/" + string(g.ID))
			if err != nil {
				b.t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.Header.Get("Retry-After") != "" {
				return false
			}
			var now struct {
				State gang.State
				Why   string
			}
			if err := json.NewDecoder(resp.Body).Decode(&now); err != nil || resp.StatusCode != http.StatusOK {
				b.t.Fatalf("accepted gang %s is lost: %s, %v", g.ID, resp.Status, err)
			}
			if now.State.Terminal() && now.State != gang.Succeeded {
				b.t.Fatalf("accepted gang %s is %s: %s", g.ID, now.State, now.Why)
			}
			return want(now.State)
		}, func() string {
			var status json.RawMessage
			b.get("/v1/gangs/"+string(g.ID), &status)
			return string(status)
		})
	}
}
