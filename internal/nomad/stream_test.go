package nomad

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSubscribe_SkipsOlderEvents(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	register(t, c, newTemplate("older", "true"))
	register(t, c, newTemplate("newer", "true"))
	newer := awaitEvent(w, "template", func(e TemplateChanged) bool { return e.Name == "newer" })
	eventually(t, "a stream starts at the newest event", func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s, err := c.subscribe(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return (<-s.ownEvents).Index >= newer.Version
	})
}

func TestSubscribe_ReportsNomadsError(t *testing.T) {
	t.Parallel()
	const dropped = "event dropped from buffer"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, `{"Index":7,"Events":[{}]}`+"\n"+dropped)
	}))
	t.Cleanup(server.Close)
	s, err := openClient(t, &agent{addr: server.URL}).subscribe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if first := <-s.ownEvents; first.Index != 7 {
		t.Errorf("first batch = %+v, want index 7", first)
	}
	if _, more := <-s.ownEvents; more || !strings.HasSuffix(s.err.Error(), dropped) {
		t.Errorf("the stream ended with %v, want Nomad's message", s.err)
	}
}
