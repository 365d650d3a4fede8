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

// runAndPurge expects w to see an ordinary job take a GPU, and release it when purged.
func runAndPurge(t *testing.T, c *Client, w *watcher) {
	until(w, "resync", func(Resync) bool { return true })
	job := template(t.Name(), "exec sleep 600")
	job.ParameterizedJob = nil
	job.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[3], Count: new(uint64(1))}}
	register(t, c, job)
	until(w, "used GPU", func(e NodeChanged) bool { return e.Foreign.Devices[gpus[3]] == t.Name() })
	if err := c.deregister(t.Context(), t.Name(), true); err != nil {
		t.Fatal(err)
	}
	until(w, "released GPU", func(e NodeChanged) bool { return len(e.Foreign.Devices) == 0 && e.Foreign.MemoryMiB == 0 })
}

func TestAPurgedJobReleasesItsResources(t *testing.T) {
	c := open(t, nomadAgent(t))
	c.reconcileEvery = time.Hour
	runAndPurge(t, c, watch(t, c))
}

func TestMissedAllocationEventsAreReconciled(t *testing.T) {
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
	c := open(t, &agent{addr: lossy.URL})
	c.reconcileEvery = 50 * time.Millisecond
	runAndPurge(t, c, watch(t, c))
}

func TestReconciler_RunsEarlyOnlyForOtherJobs(t *testing.T) {
	for job, want := range map[string]bool{"notebook": true, "gangd.wan.n1.lane": false} {
		r := newReconciler(&Client{reconcileEvery: time.Hour})
		r.observe(batch{Events: []rawEvent{{Topic: topicJob, Type: typeJobDeregistered, Key: job}}})
		if soon := time.Until(r.due) <= purgeDelay; soon != want {
			t.Errorf("%s: reconciles soon: %t", job, soon)
		}
	}
}

func TestUnlistedNodesAreGoneUnlessNewerThanTheList(t *testing.T) {
	known := translator{nodes: map[string]uint64{"listed": 5, "purged": 6, "joined later": 11}}
	got := known.unlisted(nodeList{ids: []string{"listed", "not seen yet"}, index: 10})
	if want := []string{"purged"}; !slices.Equal(got, want) {
		t.Errorf("unlisted nodes: %q, want %q", got, want)
	}
}

func TestANodeThatDisappearsWithoutAnEventIsGone(t *testing.T) {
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
	c := open(t, &agent{addr: proxy.URL})
	c.reconcileEvery = 200 * time.Millisecond
	w := watch(t, c)
	all := until(w, "resync", func(Resync) bool { return true })
	hidden.Store(true)
	until(w, "removed node", func(e NodeGone) bool { return e.ID == all.Nodes[0].ID })
}

func TestAddPlacements_WaitsForCommit(t *testing.T) {
	c := open(t, nomadAgent(t))
	register(t, c, template(t.Name(), "true"))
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
	register(t, c, template(t.Name(), "false"))
	<-done
	if p := event.(TemplateChanged).Placement; err != nil || p == nil || p.Version < early.Version {
		t.Errorf("placement %+v, error %v; want version %d or later", p, err, early.Version)
	}
}
