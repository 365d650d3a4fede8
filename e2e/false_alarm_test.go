package e2e

import (
	"flag"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

var normalFor = flag.Duration("normal", 15*time.Second, "how long TestNoFalseAlarm runs gangs on healthy GPUs")

// TestNoFalseAlarm runs gangs on healthy GPUs, and starves them of CPU in every other round. No gang may be stopped,
// and no GPU may be blamed.
func TestNoFalseAlarm(t *testing.T) {
	if !*everything {
		t.Skip("takes minutes: run with -everything, as make soak does")
	}
	waitInQueue(t)
	c := startCluster(t, clusterOptions{basePort: 8000, clients: 2, vars: map[string]string{"nodes_per_leaf": "2", "lane_idle": "5s"}})
	gangs := 0
	until := time.Now().Add(*normalFor)
	var sha string
	for round := 0; round == 0 || time.Now().Before(until); round++ {
		var file strings.Builder
		for i, gpus := range []int{16, 8, 8, 4, 4, 2} {
			file.WriteString(strings.Replace(savingGang(fmt.Sprintf("normal-%d-%d", round, i), time.Duration(20*(1+i))*time.Millisecond),
				"gpus = 16", fmt.Sprint("gpus = ", gpus), 1))
		}
		text := strings.NewReplacer("gpus = 4\ngpus_per_node = 8", "gpus = 4", "gpus = 2\ngpus_per_node = 8", "gpus = 2").Replace(file.String())
		stopLoad := func() {}
		if round%2 == 0 {
			stopLoad = saturateCPUs()
		}
		for _, id := range strings.Fields(string(c.submit(text))) {
			s := c.awaitState(gang.ID(id), 10*time.Minute, gang.Succeeded)
			if sha == "" {
				sha = s.Artifact.SHA256
			}
			if s.Attempt != 1 || s.Artifact.SHA256 != sha {
				t.Errorf("gang %s took %d attempts and produced %s, want one attempt and the first gang's video %s: %+v", id, s.Attempt, s.Artifact.SHA256, sha, c.status(gang.ID(id)).Attempts)
			}
			gangs++
		}
		stopLoad()
	}
	if out := c.run("gangd", "quarantine", "-json"); !strings.Contains(out, `"gpus": []`) {
		t.Errorf("GPUs were blamed:\n%s", out)
	}
	t.Logf("%d gangs in %s, all in their first attempt", gangs, normalFor)
	c.awaitIdle(5*time.Second + waitTimeout)
}

// saturateCPUs keeps all processors busy until the returned function is called.
func saturateCPUs() func() {
	var stop atomic.Bool
	for range 2 * runtime.NumCPU() {
		go func() {
			for !stop.Load() {
			}
		}()
	}
	return func() { stop.Store(true) }
}
