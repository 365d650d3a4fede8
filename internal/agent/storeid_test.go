package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

func TestStoreID_Establish(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	server, err := consultest.Start("../../.bin")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Remove)
	type keys = map[string]string
	recorded := keys{"store-id": `"A"`}
	older := keys{"gangs/a-00000000": "{}"}
	finished := keys{"gangs/a-00000000": `{"v":1,"id":"a-00000000","gpus":1,"state":"succeeded","artifact":{"key":"artifacts/a-00000000/x"}}`}
	for name, c := range map[string]struct {
		consul, dir keys
		want        error
	}{
		"first start":                    {nil, nil, nil},
		"first start on a used store":    {nil, keys{"store-id": `"B"`}, nil},
		"restart":                        {recorded, keys{"store-id": "\"A\"\r\n"}, nil},
		"restart without the mount":      {recorded, nil, blob.ErrWrongStore},
		"restart on another store":       {recorded, keys{"store-id": `"B"`}, blob.ErrWrongStore},
		"restart after the ID was lost":  {recorded, keys{"gangs/a.json": "{}"}, blob.ErrWrongStore},
		"from 3bb55ab6":                  {finished, keys{"store-id": `"A"`}, nil},
		"from 2957c51d":                  {finished, keys{"artifacts/a-00000000/x": ""}, nil},
		"from 2957c51d on another store": {finished, keys{".partial/x": ""}, blob.ErrNoStore},
		"from 2957c51d without results":  {older, keys{".partial/x": ""}, nil},
		"from 2957c51d without a mount":  {older, nil, blob.ErrNoStore},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			ctx := t.Context()
			dir := filepath.Join(t.TempDir(), "store")
			store, err := consul.Open(consul.Config{
				Address: "http://" + server.Addr, Prefix: strings.ReplaceAll(name, " ", "-") + "/",
				Identity: consul.Identity{Name: "a", HTTPAddr: "127.0.0.1:1", LinkAddr: "127.0.0.1:2"},
			})
			check(err)
			for key, value := range c.consul {
				_, err := store.Create(ctx, key, []byte(value))
				check(err)
			}
			for key, value := range c.dir {
				path := filepath.Join(dir, key)
				check(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(value), 0o600)))
			}
			// start writes to the store as a node of a newly started agent would.
			start := func(dir string) error {
				id := newStoreID("file://"+dir, store, hclog.NewNullLogger())
				if err := id.establish(ctx); err != nil {
					return err
				}
				blobs, err := blob.Open(ctx, id.boundURL())
				check(err)
				defer blobs.Close()
				return blobs.Publish(ctx, "a/b", 1)
			}

			if err := start(dir); !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if _, err := os.Stat(dir); c.want != nil && c.dir == nil && err == nil {
				t.Error("a second store was created")
			}
			if start(t.TempDir()) == nil {
				t.Error("the next agent accepted an empty mount point")
			}
		})
	}
}
