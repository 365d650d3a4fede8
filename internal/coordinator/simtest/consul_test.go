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
	// checkTTL is how long a session survives without renewal.
	checkTTL = 1500 * time.Millisecond
)

// store simulates the parts of Consul that gangd relies on: serialized, atomic transactions; sessions that expire
// unless they are renewed; and a lock that a session holds until it ends.
type store struct {
	w     *world
	index uint64
	pairs map[string]*api.KVPair
	// renewed holds the time of each session's last renewal.
	renewed map[string]time.Time
	// electing is true while Consul has no leader and fails all requests.
	electing bool
	sessions int // number of sessions created so far
}

var errElecting = errors.New("500: No cluster leader")

func newStore(w *world) *store {
	s := &store{w: w, pairs: make(map[string]*api.KVPair), renewed: make(map[string]time.Time)}
	s.put(epochKey, []byte("1"))
	s.put(sealKey, []byte("secret"))
	return s
}

// advanceIndex increases the index by a random amount, because other clients also write to Consul.
func (s *store) advanceIndex() { s.index += 1 + s.w.rng.Uint64N(1000) }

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

// open creates a session.
func (s *store) open() (string, error) {
	if s.electing {
		return "", errElecting
	}
	s.sessions++
	id := "session-" + strconv.Itoa(s.sessions)
	s.renewed[id] = s.w.now
	s.expire(id)
	return id, nil
}

func (s *store) expire(id string) {
	renewed, alive := s.renewed[id]
	if !alive {
		return
	}
	if left := renewed.Add(checkTTL).Sub(s.w.now); left > 0 || s.electing {
		s.w.after(max(left, 10*time.Millisecond), func() { s.expire(id) })
		return
	}
	s.end(id)
}

func (s *store) renew(id string) {
	if _, alive := s.renewed[id]; alive {
		s.renewed[id] = s.w.now
	}
}

// end destroys a session and releases its lock.
func (s *store) end(id string) {
	if _, alive := s.renewed[id]; !alive {
		return
	}
	delete(s.renewed, id)
	if lock := s.pairs[leaderKey]; lock != nil && lock.Session == id {
		s.advanceIndex()
		lock.Session = ""
		lock.ModifyIndex = s.index
		s.w.events++
		s.w.logf("Consul: %s has ended, and the lock is free", id)
		for _, a := range s.w.agents { // their blocking queries return
			a.after(s.w.delay(), a.watchLock)
		}
	}
}

// holder returns the session that holds the lock, or "" if there is none.
func (s *store) holder() string {
	if lock := s.pairs[leaderKey]; lock != nil {
		return lock.Session
	}
	return ""
}

// list returns all records under a prefix.
func (s *store) list(keyPrefix string) ([]recovery.KV, error) {
	if s.electing {
		return nil, errElecting
	}
	var out []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(s.pairs)) {
		if strings.HasPrefix(key, prefix+keyPrefix) {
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

// value returns the value of a key, or nil if it does not exist.
func (s *store) value(key string) []byte {
	if pair := s.pairs[key]; pair != nil {
		return pair.Value
	}
	return nil
}

// transact applies all operations or none.
func (s *store) transact(ops api.TxnOps) (*api.TxnResponse, error) {
	if s.electing {
		return nil, errElecting
	}
	response := new(api.TxnResponse)
	for i, op := range ops {
		if why := s.rejection(op.KV); why != "" {
			response.Errors = append(response.Errors, &api.TxnError{OpIndex: i, What: why})
		}
	}
	if len(response.Errors) > 0 {
		return response, nil
	}
	s.advanceIndex()
	for _, op := range ops {
		if pair := s.apply(op.KV); pair != nil {
			copied := *pair
			if op.KV.Verb != api.KVGet && op.KV.Verb != api.KVGetOrEmpty {
				copied.Value = nil
			}
			response.Results = append(response.Results, &api.TxnResult{KV: &copied})
		}
	}
	s.w.checkCommit(ops)
	return response, nil
}

// rejection returns why an operation would fail, or "". It can check each operation on its own, because those in one
// gangd transaction never conflict.
func (s *store) rejection(op *api.KVTxnOp) string {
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
		if _, alive := s.renewed[op.Session]; !alive {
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

func (s *store) apply(op *api.KVTxnOp) *api.KVPair {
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
