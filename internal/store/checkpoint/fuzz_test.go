package checkpoint

import (
	"bytes"
	"path"
	"reflect"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// A decoded manifest refers only to objects of its own gang, and survives a round trip through JSON.
func FuzzManifest(f *testing.F) {
	sum := strings.Repeat("ab", 32)
	m := Manifest{Gang: "sea-00000000", Fence: gang.Fence{Epoch: 1, Index: 7}, Saved: gang.Saved{Attempt: 2, Step: 17, Steps: 30, RunMillis: 9, At: 1, GPUs: 2}, Model: "m"}
	for rank := range 2 {
		m.Shards = append(m.Shards, Shard{Rank: rank, Key: m.Point().folder() + sum + extension, SHA256: sum, Bytes: 7, Name: "state.pt"})
	}
	f.Add(gang.Encode(m), Point{m.Gang, 2, 12}.Key())
	f.Add([]byte(`{"gang": "../sea", "shards": [{}]}`), "checkpoints/../sea/0001-000001/manifest.json")
	if _, others, err := Decode(gang.Encode(m), nil, []string{Point{m.Gang, 2, 12}.Key()}); err != nil || len(others) != 1 {
		f.Fatal(others, err)
	}
	f.Fuzz(func(t *testing.T, text []byte, key string) {
		m, others, err := Decode(text, nil, []string{key})
		if err != nil {
			return
		}
		for _, p := range others {
			if p.Gang != m.Gang || p.Key() != key {
				t.Errorf("key %q was parsed as the wrong checkpoint %+v for gang %s", key, p, m.Gang)
			}
		}
		for _, s := range m.Shards {
			if path.Dir(s.Key) != path.Dir(m.Point().Key()) {
				t.Errorf("the checkpoint %s has the shard %s, which is outside its folder", m.Point().Key(), s.Key)
			}
		}
		again, _, err := Decode(gang.Encode(m), nil, nil)
		if err != nil || !reflect.DeepEqual(again, m) && !bytes.Equal(gang.Encode(again), gang.Encode(m)) {
			t.Errorf("the manifest changed in a JSON round trip: got %+v, %v", again, err)
		}
	})
}
