package api

import (
	"net/url"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func TestCheckpointRoutes_AccessControl(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	must(err)
	defer store.Close()
	a := newSecuredAgentWith(t, Options{Checkpoints: checkpoint.Reader{Store: store}})
	a.gangs = nil
	save := func(id gang.ID, tenant, name string) (key string) {
		m := checkpoint.Manifest{Gang: id, Saved: gang.Saved{Attempt: 1, Step: 1}}
		shard, err := checkpoint.Put(t.Context(), store, m.Point(), 0, strings.NewReader("state"))
		must(err)
		shard.Name = name
		m.Shards = []checkpoint.Shard{shard}
		must(checkpoint.Commit(t.Context(), store, m))
		a.gangs = append(a.gangs, ganginfo.Status{Record: gang.Record{ID: id, Tenant: tenant, State: gang.Queued, Saved: []gang.Saved{m.Saved}}})
		return shard.Key
	}
	const ofVideo, inheritor, runner, unlisted = "video-u2kuj3lraae8ulpann-9ljfnv2s", "heir-00000000", "runner-00000000", "unlisted-00000000"
	unlistedKey := save(unlisted, "acme", "f")
	videoKey := save(ofVideo, "acme", "f")
	ourKey := save(ourGang, "acme", "f")
	theirKey := save(theirGang, "other", "f")
	runnerKey := save(runner, "acme", "")
	a.gangs[0].HasCheckpointData = true
	a.gangs[0].Unlisted = 1
	inherits := gang.Record{ID: inheritor, Tenant: "acme", State: gang.Queued}
	inherits.Inherit(&a.gangs[1].Record)
	a.gangs = append(a.gangs, ganginfo.Status{Record: inherits})
	pooled, err := store.PutContent(t.Context(), "checkpoints/"+string(theirGang)+"/files/000001/", strings.NewReader("state"), ".state", "text/plain")
	must(err)

	for _, c := range []struct {
		name, token   string
		id            gang.ID
		key           string
		list, content int
	}{
		{"owner", a.acme, ourGang, ourKey, 200, 200},
		{"operator", a.operator, theirGang, pooled.Key, 200, 200},
		{"another tenant", a.acme, theirGang, theirKey, 404, 404},
		{"another gang's key", a.acme, ourGang, theirKey, 200, 404},
		{"another gang's pool", a.acme, ourGang, pooled.Key, 200, 404},
		{"relative key", a.acme, ourGang, "checkpoints/" + string(ourGang) + "/files/../../../" + pooled.Key, 200, 404},
		{"no key", a.acme, ourGang, "", 200, 404},
		{"video", a.operator, ofVideo, videoKey, 404, 404},
		{"inherited from a video", a.acme, inheritor, videoKey, 404, 404},
		{"runner protocol", a.acme, runner, runnerKey, 404, 404},
		{"last save unknown", a.acme, unlisted, unlistedKey, 503, 200},
	} {
		path := "/v1/gangs/" + string(c.id) + "/checkpoint"
		list, _ := a.call(t, c.token, "GET", path, "")
		content, body := a.call(t, c.token, "GET", path+"/content?key="+url.QueryEscape(c.key), "")
		if list != c.list || content != c.content {
			t.Errorf("%s: got %d and %d, want %d and %d: %s", c.name, list, content, c.list, c.content, body)
		}
	}
}
