package agent

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestAgent_SurvivesHungBlobStore(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	ctx := t.Context()
	b := newLoadBench(t)
	b.simulateInProcess(4, videoWork{})
	b.start()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == 3 })
	b.submitMany(1, longGang)
	b.await("the gang runs", func() bool { return b.runningGangs() == 1 })
	id, err := os.ReadFile(filepath.Join(b.blobs, blob.IDKey))
	b.must(err)
	c, err := client.New(client.Config{Address: b.address})
	b.must(err)

	resume := blobtest.Hang(t, b.blobs)
	_, logsErr := c.LogPage(ctx, string(b.listGangs()[0].ID), client.LogQuery{})
	_, uploadErr := c.Upload(ctx, []byte("script"))
	_, archivedErr := c.Gang(ctx, "archived-00000000")
	for request, err := range map[string]error{"logs": logsErr, "upload": uploadErr, "status": archivedErr} {
		if err == nil || !strings.Contains(err.Error(), "the blob store is unavailable") {
			t.Errorf("%s: %v", request, err)
		}
		if e, ok := errors.AsType[*client.Error](err); !ok || e.RetryAfter <= client.DefaultRetryTimeout {
			t.Errorf("%s would be retried: %#v", request, e)
		}
	}
	if list, err := c.Gangs(ctx, client.GangFilter{}); err != nil || len(list.Gangs) != 1 || list.Incomplete != client.ArchiveUnavailable {
		t.Errorf("list: %+v, %v", list, err)
	}
	report, err := c.Diagnose(ctx)
	if !slices.ContainsFunc(report.Findings, func(f client.Finding) bool {
		return f.Where == "blob" && strings.Contains(f.Problem, b.blobs+" does not respond")
	}) {
		t.Errorf("doctor: %+v, %v", report, err)
	}
	if b.metric("gangd_blob_store_up 1") != 0 {
		t.Error("the metric shows no outage")
	}

	b.stop(b.agent)
	if !b.agent.ProcessState.Success() {
		t.Errorf("after SIGTERM: %v", b.agent.ProcessState)
	}
	b.start()
	b.await("the restarted agent leads without the store", func() bool { return b.runningGangs() == 1 })

	// The second agent's mount of the store works.
	first := b.address
	healthy := t.TempDir()
	config, err := os.ReadFile(b.config)
	b.must(errors.Join(err, os.WriteFile(filepath.Join(healthy, blob.IDKey), id, 0o600)))
	b.must(os.WriteFile(b.config, []byte(strings.Replace(string(config), b.blobs, healthy, 1)), 0o600))
	b.startFollower(freeAddress(t))
	b.await("the agent with the store leads", func() bool { return b.metric("gangd_leader ") == 1 })
	resume()
	b.await("the first agent has its store again", func() bool { return metricAt(first, "gangd_blob_store_up 1") == 1 })
}
