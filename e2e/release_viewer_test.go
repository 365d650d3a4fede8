package e2e

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// viewerThatTheReleaseRejects stores a viewer token as a newer leader would, and checks
// that the released agent grants it nothing.
func (c *testCluster) viewerThatTheReleaseRejects() *client.Client {
	record, secret := auth.New(auth.Token{Role: auth.Viewer}, [auth.RandomBytes]byte{1})
	c.run("consul", "kv", "put", "gangd/"+auth.Key(record.ID), string(gang.Encode(record)))
	c.eventually(patience, "the released agent reads the token", func() string {
		log, err := os.ReadFile(filepath.Join(c.dir, "logs", "gangd-0.log"))
		return missingUnless(strings.Contains(string(log), auth.Key(record.ID)), "it is not logged (%v)", err)
	})
	viewer, err := client.New(client.Config{Address: c.gangd, Token: secret})
	must(c.t, err)
	if _, err := viewer.Shares(c.t.Context()); client.ErrorCode(err) != client.CodeUnauthenticated {
		c.t.Errorf("the released agent answers a viewer with %v", err)
	}
	return viewer
}
