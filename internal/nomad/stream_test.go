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
	c := open(t, nomadAgent(t))
	w := watch(t, c)
	until(w, "resync", func(Resync) bool { return true })
	register(t, c, template("older", "true"))
	register(t, c, template("newer", "true"))
	newer := until(w, "template", func(e TemplateChanged) bool { return e.Name == "newer" })
	eventually(t, "a stream starts at the newest event", func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s, err := c.subscribe(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return (<-s.own).Index >= newer.Version
	})
}

func TestSubscribe_ReportsNomadsError(t *testing.T) {
	t.Parallel()
	const dropped = "event dropped from buffer"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, `{"Index":7,"Events":[{}]}`+"\n"+dropped)
	}))
	t.Cleanup(server.Close)
	s, err := open(t, &agent{addr: server.URL}).subscribe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if first := <-s.own; first.Index != 7 {
		t.Errorf("first batch: %+v", first)
	}
	if _, more := <-s.own; more || !strings.HasSuffix(s.err.Error(), dropped) {
		t.Errorf("the stream ended with %v, want Nomad's message", s.err)
	}
}
