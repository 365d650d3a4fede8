package consul

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"
)

// fakeCatalog responds to health queries with body. The values "down" and "silent" simulate outages.
type fakeCatalog struct {
	body    string
	queries int
}

func (c *fakeCatalog) RoundTrip(r *http.Request) (*http.Response, error) {
	c.queries++
	switch c.body {
	case "down":
		return nil, io.ErrUnexpectedEOF
	case "silent":
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Consul-LastContact", "0")
	w.WriteString(c.body)
	return w.Result(), nil
}

func TestResolver_RotatesCachesAndOutlastsConsul(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var catalog fakeCatalog
		client, err := api.NewClient(&api.Config{HttpClient: &http.Client{Transport: &catalog}})
		if err != nil {
			t.Fatal(err)
		}
		s := &Store{client: client}
		const a, b = `{"Node": {"Address": "a"}, "Service": {"Port": 1}}`, `{"Node": {"Address": "a"}, "Service": {"Address": "b", "Port": 2}}`
		for _, step := range []struct{ body, want string }{
			{"down", ""}, {"[" + a + "]", "a:1 a:1"}, {"[" + a + "," + b + "]", "a:1 b:2"}, {"down", "a:1 b:2"}, {"silent", "a:1 b:2"}, {"[]", ""},
		} {
			catalog = fakeCatalog{body: step.body}
			var got []string
			started := time.Now()
			for range 2 {
				if addr, err := s.Resolver("web").Next(t.Context()); err == nil {
					got = append(got, addr)
				}
			}
			took := time.Since(started)
			time.Sleep(time.Minute)
			synctest.Wait()
			slices.Sort(got)
			if strings.Join(got, " ") != step.want || catalog.queries != 1 || took > 2*refreshWait {
				t.Errorf("%s: got %v after %d queries and %s; want %q after one", step.body, got, catalog.queries, took, step.want)
			}
		}
	})
}
