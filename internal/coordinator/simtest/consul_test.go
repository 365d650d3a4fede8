package simtest

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/coordinator/recovery"
)

const (
	prefix    = "gangd/"
	leaderKey = prefix + "leader"
	epochKey  = prefix + "epoch"
	sealKey   = prefix + "seal"
	headKey   = prefix + "log/head"
	// checkTTL is how long a session lives whose agent says nothing.
	checkTTL = 1500 * time.Millisecond
)

// store is Consul, as far as gangd relies on it: transactions, one after another, each of
// which happens whole or not at all; sessions, which end some time after their agent was last
// heard; and a lock that a session has until it ends.
type store struct {
	w     *world
	index uint64
	pairs map[string]*api.KVPair
	// heard is when each session's agent was heard last.
	heard map[string]time.Time
	// electing: its servers have no leader, and answer nobody.
	electing bool
	sessions int // so far
}

var errElecting = errors.New("500: No cluster leader")

func newStore(w *world) *store {
	s := &store{w: w, pairs: make(map[string]*api.KVPair), heard: make(map[string]time.Time)}
	s.put(epochKey, []byte("1"))
	s.put(sealKey, []byte("secret"))
	return s
}

// goOn is to the index of the next write: others write to Consul, too.
func (s *store) goOn() { s.index += 1 + s.w.rng.Uint64N(1000) }

func (s *store) put(key string, value []byte) *api.KVPair {
	pair := s.pairs[key]
	if pair == nil {
		pair = &api.KVPair{Key: key, CreateIndex: s.index}
		s.pairs[key] = pair
	}
	pair.Value = value
	pair.ModifyIndex = s.index
	return pair
}

// open makes a session.
func (s *store) open() (string, error) {
	if s.electing {
		return "", errElecting
	}
	s.sessions++
	id := "session-" + strconv.Itoa(s.sessions)
	s.heard[id] = s.w.now
	s.expire(id)
	return id, nil
}

func (s *store) expire(id string) {
	heard, lives := s.heard[id]
	if !lives {
		return
	}
	if left := heard.Add(checkTTL).Sub(s.w.now); left > 0 || s.electing {
		s.w.after(max(left, 10*time.Millisecond), func() { s.expire(id) })
		return
	}
	s.end(id)
}

func (s *store) pass(id string) {
	if _, lives := s.heard[id]; lives {
		s.heard[id] = s.w.now
	}
}

// end ends a session, and frees what it has locked.
func (s *store) end(id string) {
	if _, lives := s.heard[id]; !lives {
		return
	}
	delete(s.heard, id)
	if lock := s.pairs[leaderKey]; lock != nil && lock.Session == id {
		s.goOn()
		lock.Session = ""
		lock.ModifyIndex = s.index
		s.w.events++
		s.w.note("Consul: %s has ended, and the lock is free", id)
		for _, a := range s.w.agents { // their blocking queries return
			a.after(s.w.delay(), a.look)
		}
	}
}

// holder is the session that has the lock; empty for none.
func (s *store) holder() string {
	if lock := s.pairs[leaderKey]; lock != nil {
		return lock.Session
	}
	return ""
}

// list reads all records below a prefix, as they are now.
func (s *store) list(below string) ([]recovery.KV, error) {
	if s.electing {
		return nil, errElecting
	}
	var out []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(s.pairs)) {
		if strings.HasPrefix(key, prefix+below) {
			out = append(out, recovery.KV{Key: strings.TrimPrefix(key, prefix), Value: s.pairs[key].Value})
		}
	}
	return out, nil
}

func (s *store) get(key string) (*api.KVPair, error) {
	if s.electing {
		return nil, errElecting
	}
	if pair := s.pairs[key]; pair != nil {
		copied := *pair
		return &copied, nil
	}
	return nil, nil
}

// value is what lies at a key; nil for nothing.
func (s *store) value(key string) []byte {
	if pair := s.pairs[key]; pair != nil {
		return pair.Value
	}
	return nil
}

// transact does all operations, or none.
func (s *store) transact(ops api.TxnOps) (*api.TxnResponse, error) {
	if s.electing {
		return nil, errElecting
	}
	answer := new(api.TxnResponse)
	for i, op := range ops {
		if why := s.refuses(op.KV); why != "" {
			answer.Errors = append(answer.Errors, &api.TxnError{OpIndex: i, What: why})
		}
	}
	if len(answer.Errors) > 0 {
		return answer, nil
	}
	s.goOn()
	for _, op := range ops {
		if pair := s.carryOut(op.KV); pair != nil {
			copied := *pair
			if op.KV.Verb != api.KVGet && op.KV.Verb != api.KVGetOrEmpty {
				copied.Value = nil
			}
			answer.Results = append(answer.Results, &api.TxnResult{KV: &copied})
		}
	}
	s.w.committed(ops)
	return answer, nil
}

// refuses says why an operation cannot be done; no two of a transaction of gangd's are
// about one key in a way that would matter.
func (s *store) refuses(op *api.KVTxnOp) string {
	pair := s.pairs[op.Key]
	switch op.Verb {
	case api.KVCheckSession:
		if pair == nil || pair.Session != op.Session {
			return "current session is not " + op.Session
		}
	case api.KVCheckIndex:
		if pair == nil || pair.ModifyIndex != op.Index {
			return "index is stale"
		}
	case api.KVCAS:
		if pair == nil && op.Index != 0 || pair != nil && pair.ModifyIndex != op.Index {
			return "index is stale"
		}
	case api.KVLock:
		if _, lives := s.heard[op.Session]; !lives {
			return "invalid session"
		}
		if pair != nil && pair.Session != "" && pair.Session != op.Session {
			return "lock is held"
		}
	case api.KVUnlock:
		if pair == nil || pair.Session != op.Session {
			return "lock isn't held, or is held by another session"
		}
	case api.KVGet:
		if pair == nil {
			return "key doesn't exist"
		}
	}
	return ""
}

func (s *store) carryOut(op *api.KVTxnOp) *api.KVPair {
	switch op.Verb {
	case api.KVSet, api.KVCAS:
		return s.put(op.Key, op.Value)
	case api.KVDelete:
		delete(s.pairs, op.Key)
		return nil
	case api.KVLock:
		pair := s.put(op.Key, op.Value)
		pair.Session = op.Session
		return pair
	case api.KVUnlock:
		pair := s.put(op.Key, op.Value)
		pair.Session = ""
		return pair
	case api.KVGetOrEmpty:
		if s.pairs[op.Key] == nil {
			return &api.KVPair{Key: op.Key}
		}
	}
	return s.pairs[op.Key]
}
