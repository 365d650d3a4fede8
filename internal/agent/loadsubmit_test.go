package agent

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// reply is the outcome of one submission.
type reply struct {
	status     int
	took       time.Duration
	retryAfter string // the Retry-After header
	message    string // the error message, if refused
	gangs      []ganginfo.Status
	phases     []string // the Server-Timing headers
}

// loadClient keeps many idle connections, as a client that submits at a high rate would.
var loadClient = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}

func (b *loadBench) submit(ctx context.Context, file string) reply {
	started := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, b.address+"/v1/gangs", strings.NewReader(file))
	if err != nil {
		return reply{}
	}
	req.Header.Set("Content-Type", "application/hcl")
	resp, err := loadClient.Do(req)
	if err != nil {
		return reply{took: time.Since(started)}
	}
	defer resp.Body.Close()
	var answer struct {
		Gangs []ganginfo.Status
		client.ErrorBody
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return reply{took: time.Since(started)}
	}
	return reply{resp.StatusCode, time.Since(started), resp.Header.Get("Retry-After"), answer.Error.Message, answer.Gangs, resp.Header.Values("Server-Timing")}
}

// submitMany submits n copies of a gang, retrying until all are accepted.
func (b *loadBench) submitMany(n int, gangHCL string) {
	b.t.Helper()
	for left := n; left > 0; left -= min(left, gangs.MaxSpecs) {
		file := strings.Repeat(gangHCL+"\n", min(left, gangs.MaxSpecs))
		b.await("gangs are accepted", func() bool {
			r := b.submit(b.t.Context(), file)
			if r.status != http.StatusCreated && r.retryAfter == "" {
				b.t.Fatalf("a submission got status %d without Retry-After", r.status)
			}
			return r.status == http.StatusCreated
		})
	}
}

// callAtRate calls f rate times per second, for the duration of a load run. It returns once all calls have returned.
func callAtRate(rate int, f func()) {
	var inFlight sync.WaitGroup
	// A ticker would drop ticks on a busy machine, and so lower the rate.
	until := time.Now().Add(*loadFor)
	for due := time.Now(); due.Before(until); due = due.Add(time.Second / time.Duration(rate)) {
		time.Sleep(time.Until(due))
		inFlight.Go(f)
	}
	inFlight.Wait()
}
