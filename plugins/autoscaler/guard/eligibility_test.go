package guard

import (
	"encoding/json"
	"net/http"
	"path"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/nomad/api"
)

func TestGuard_RestoresEligibilityOfAKeptNode(t *testing.T) {
	for _, c := range []struct {
		before   string
		drainers []string
		want     time.Duration
	}{
		{"eligible", []string{"nomad-autoscaler"}, 20 * time.Minute},
		{"eligible", []string{"nomad-autoscaler", "nomad-autoscaler"}, 30 * time.Minute},
		{"eligible", []string{"nomad-autoscaler", "an operator"}, 0},
		{"ineligible", []string{"nomad-autoscaler"}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			n := api.Node{ID: "n", SchedulingEligibility: c.before}
			began := time.Now()
			got := time.Duration(0)
			h, _ := newHandler(clientConfigFor(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				switch path.Base(r.URL.Path) {
				case "drain":
					n.SchedulingEligibility = "ineligible"
					n.LastDrain = &api.DrainMetadata{UpdatedAt: time.Now()}
					_ = json.NewDecoder(r.Body).Decode(n.LastDrain)
				case "eligibility":
					got = time.Since(began)
				}
				_ = json.NewEncoder(w).Encode(n)
			})))
			client, _ := api.NewClient(clientConfigFor(h))
			for _, by := range c.drainers {
				if _, err := client.Nodes().UpdateDrainOpts("n", &api.DrainOptions{Meta: map[string]string{"drained_by": by}}, nil); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Minute)
			}
			time.Sleep(time.Hour)
			mu.Lock()
			defer mu.Unlock()
			if got != c.want {
				t.Errorf("%+v: the node became eligible after %v", c, got)
			}
		})
	}
}
