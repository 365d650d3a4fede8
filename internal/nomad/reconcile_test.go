package nomad

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
)

// runAndPurge runs an ordinary job on a GPU and then purges it. It checks that w reports the GPU as used, and then as released.
func runAndPurge(t *testing.T, c *Client, w *watcher) {
	awaitEvent(w, "resync", func(Resync) bool { return true })
	job := newTemplate(t.Name(), "exec sleep 600")
	job.ParameterizedJob = nil
	job.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[3], Count: new(uint64(1))}}
	register(t, c, job)
	awaitEvent(w, "used GPU", func(e NodeChanged) bool { return e.Foreign.Devices[gpus[3]] == t.Name() })
	if err := c.deregister(t.Context(), t.Name(), true); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "released GPU", func(e NodeChanged) bool { return len(e.Foreign.Devices) == 0 && e.Foreign.MemoryMiB == 0 })
}

func TestWatch_PurgedJobReleasesItsResources(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	c.reconcileEvery = time.Hour
	runAndPurge(t, c, startWatch(t, c))
}

func TestWatch_ReconcilesMissedAllocationEvents(t *testing.T) {
	a := nomadAgent(t)
	target, err := url.Parse(a.addr)
	if err != nil {
		t.Fatal(err)
	}
	lossy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if q := r.Out.URL.Query(); slices.Contains(q["topic"], topicAllocation) {
			q.Set("topic", topicNode)
			r.Out.URL.RawQuery = q.Encode()
		}
	}})
	t.Cleanup(lossy.Close)
	c := openClient(t, &agent{addr: lossy.URL})
	c.reconcileEvery = 50 * time.Millisecond
	runAndPurge(t, c, startWatch(t, c))
}

func TestReconciler_RunsEarlyOnlyForOtherJobs(t *testing.T) {
	for job, want := range map[string]bool{"notebook": true, "gangd.wan.n1.lane": false} {
		r := newReconciler(&Client{reconcileEvery: time.Hour})
		r.observe(batch{Events: []rawEvent{{Topic: topicJob, Type: typeJobDeregistered, Key: job}}})
		if soon := time.Until(r.due) <= purgeDelay; soon != want {
			t.Errorf("after deregistering %s: reconciles early = %t, want the opposite", job, soon)
		}
	}
}

func TestUnlistedNodes_OmitsNodesNewerThanTheList(t *testing.T) {
	known := translator{nodes: map[string]uint64{"listed": 5, "purged": 6, "joined later": 11}}
	got := known.unlistedNodes(nodeList{ids: []string{"listed", "not seen yet"}, index: 10})
	if want := []string{"purged"}; !slices.Equal(got, want) {
		t.Errorf("unlisted nodes: %q, want %q", got, want)
	}
}

func TestWatch_ReportsNodeRemovedWithoutEvent(t *testing.T) {
	target, err := url.Parse(nomadAgent(t).addr)
	if err != nil {
		t.Fatal(err)
	}
	var hidden atomic.Bool // other tests need the node, so it is not really purged
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		if hidden.Load() && r.Out.URL.Path == "/v1/nodes" {
			r.Out.URL.RawQuery = url.Values{"filter": {`ID == "none"`}}.Encode()
		}
	}})
	t.Cleanup(proxy.Close)
	c := openClient(t, &agent{addr: proxy.URL})
	c.reconcileEvery = 200 * time.Millisecond
	w := startWatch(t, c)
	all := awaitEvent(w, "resync", func(Resync) bool { return true })
	hidden.Store(true)
	awaitEvent(w, "removed node", func(e NodeGone) bool { return e.ID == all.Nodes[0].ID })
}

func TestAddPlacements_WaitsForCommit(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	register(t, c, newTemplate(t.Name(), "true"))
	old, _, err := c.api.Jobs().Info(t.Name(), nil)
	if err != nil {
		t.Fatal(err)
	}
	early := TemplateChanged{Name: t.Name(), Version: *old.ModifyIndex + 1}
	var event Event
	done := make(chan struct{})
	go func() {
		defer close(done)
		event, err = c.addPlacements(t.Context(), early)
	}()
	time.Sleep(200 * time.Millisecond) // lets a read that does not wait see the old version
	register(t, c, newTemplate(t.Name(), "false"))
	<-done
	if p := event.(TemplateChanged).Placement; err != nil || p == nil || p.Version < early.Version {
		t.Errorf("placement %+v, error %v; want version %d or later", p, err, early.Version)
	}
}
