package logstream

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestStreams_RetryAnOutageWhileTheGangRuns(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := client.LogPage{Lines: []client.LogLine{{Text: "before"}}, Cursor: "next", More: true}
		switch requests.Add(1) {
		case 1:
		case 2:
			w.WriteHeader(http.StatusBadGateway)
			return
		default:
			page = client.LogPage{Lines: []client.LogLine{{Text: "after " + r.FormValue("cursor")}}, Complete: true}
		}
		_ = json.NewEncoder(w).Encode(page)
	}))
	defer server.Close()
	c, err := client.New(client.Config{Address: server.URL, RetryTimeout: -1})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	streams := NewStreams(c, NewLimits(), client.LogQuery{})
	streams.RetryOutages = true
	streams.Start(t.Context(), client.Gang{ID: "sea", State: client.Running, Attempt: 1}, func(d Delivery) {
		if d.Retrying {
			got = append(got, "retrying")
		} else if d.Err != nil {
			t.Error(d.Err)
		}
		for _, line := range d.Page.Lines {
			got = append(got, line.Text)
		}
	})
	streams.Wait()
	if want := []string{"before", "retrying", "after next"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStreams_KeepTheOrderOfAnArrayThatRunsOneAtATime(t *testing.T) {
	// The first element's log takes the most requests, so concurrent streams would finish in another order.
	var firstPages atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		more := strings.Contains(r.URL.Path, "sweep-1") && firstPages.Add(1) < 20
		_ = json.NewEncoder(w).Encode(client.LogPage{Cursor: "next", More: more, Complete: !more})
	}))
	defer server.Close()
	c, err := client.New(client.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}

	want := []string{"sweep-1", "sweep-2", "sweep-3"}
	delivered := make(chan string, 100)
	streams := NewStreams(c, NewLimits(), client.LogQuery{Attempt: 1})
	var ended []client.Gang
	for _, id := range want {
		streams.Start(t.Context(), client.Gang{ID: id, State: client.Queued}, func(d Delivery) { delivered <- d.Gang })
		ended = append(ended, client.Gang{ID: id, State: client.Succeeded, Attempt: 1, Array: &client.ArrayElement{MaxParallel: 1}})
	}
	streams.Observe(ended...)
	streams.Wait()
	close(delivered)
	var got []string
	for id := range delivered {
		got = append(got, id)
	}
	got = slices.Compact(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
