package inspect

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestWaiter_LongGangsDoNotHideAShortOne(t *testing.T) {
	watched := make(chan struct{}, maxWatches)
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "short") {
			fmt.Fprint(w, "event: done\ndata: {\"state\": \"succeeded\"}\n\n")
			return
		}
		fmt.Fprint(w, "event: status\ndata: {\"state\": \"running\"}\n\n")
		w.(http.Flusher).Flush()
		select {
		case watched <- struct{}{}:
		default:
		}
		<-r.Context().Done()
	}))
	defer agent.Close()
	c, err := client.New(client.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	stdin, ids := io.Pipe()
	results, stdout := io.Pipe()
	w := newWaiter(&terminal.Terminal{In: stdin, Out: stdout, Err: io.Discard}, c)
	w.turn = 10 * time.Millisecond
	served := make(chan error)
	go func() { served <- w.serve(t.Context()) }()

	for n := range maxWatches {
		fmt.Fprintln(ids, fmt.Sprint("long-", n))
		<-watched
	}
	fmt.Fprintln(ids, "short")
	var first waitResult
	if err := json.NewDecoder(results).Decode(&first); err != nil || first.ID != "short" || first.Gang.State != client.Succeeded {
		t.Errorf("got %+v (%v), want the success of the short gang", first, err)
	}
	ids.Close()
	if err := <-served; err != nil {
		t.Errorf("after the end of its input: %v", err)
	}
}
