package consul

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
)

// A new leader either continues from the log's head, or reports which key is unreadable. It also recognizes its own
// transaction in the log.
func FuzzLog(f *testing.F) {
	head := gang.Encode(logHead{N: 41, Fence: gang.Fence{Epoch: 3, Index: 7}})
	seal := []byte("a key that no node knows")
	f.Add([]byte("3"), gang.Encode(Identity{}), head, seal)
	f.Add([]byte("-1"), []byte("{}"), []byte(nil), []byte(nil))
	f.Add([]byte("3 "), []byte("null"), []byte("{"), seal)
	f.Fuzz(func(t *testing.T, epoch, leader, head, seal []byte) {
		if _, err := parseLeadership(&api.KVPair{Key: "gangd/leader", Value: leader, Session: "s"}); err != nil && !strings.Contains(err.Error(), "gangd/leader") {
			t.Errorf("the error does not name the unreadable key: %v", err)
		}
		pair := func(key string, value []byte) *api.TxnResult {
			return &api.TxnResult{KV: &api.KVPair{Key: "gangd/" + key, Value: value, ModifyIndex: 9}}
		}
		c, err := NewChain("gangd/", "s", &api.TxnResponse{Results: api.TxnResults{pair(epochKey, epoch), pair(leaderKey, leader), pair(headKey, head), pair(sealKey, seal)}})
		if err != nil {
			if !strings.Contains(err.Error(), "gangd/"+epochKey) && !strings.Contains(err.Error(), "gangd/"+headKey) {
				t.Errorf("the error does not name the unreadable key: %v", err)
			}
			return
		}
		ops, err := c.Operations([]gang.Change{{Key: "gangs/sea-00000000", Value: []byte("{}")}})
		if err != nil {
			t.Fatal(err)
		}
		var entry logEntry
		if err := json.Unmarshal(ops[guardHead+1].KV.Value, &entry); err != nil || entry.Fence != c.Fence() || len(entry.Keys) != 1 {
			t.Errorf("the log entry is %s (error: %v), want the chain's fence and one key", ops[guardHead+1].KV.Value, err)
		}
		if took, err := c.Applied(&api.KVPair{Key: "gangd/" + headKey, Value: ops[guardHead].KV.Value, ModifyIndex: 10}); err != nil || !took {
			t.Errorf("Applied does not recognize the chain's own head %s (error: %v)", ops[guardHead].KV.Value, err)
		}
	})
}
