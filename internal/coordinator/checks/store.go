package checks

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

const (
	// StoreCheckEvery is the pause after a passed check of the blob store, and StoreRecheckEvery
	// that after a failed one.
	StoreCheckEvery   = 10 * time.Minute
	StoreRecheckEvery = 10 * time.Second
	// storeAnswerTimeout is when an unanswered check is repeated. Nodes give up after 20 s.
	storeAnswerTimeout = 30 * time.Second
	// storeBatch bounds the checks of one call to Due, which spreads them out after a failover.
	storeBatch = 16
	// storeWitnesses is how many other hosts check at once when one fails.
	storeWitnesses = 2
)

// Store checks that hosts can write to the blob store. Hosts are named by the UUID of their first
// GPU. The zero value is ready to use.
//
// A host is excluded only if another host wrote between two of its failures. When the store is down
// for all, none is, and gangs start and wait for the store as usual.
type Store struct {
	hosts  []*storeHost // by UUID
	lastID uint64
	// lastPassed is the ID of the newest check that passed.
	lastPassed uint64
}

type storeHost struct {
	uuid string
	due  time.Time
	// asked is its unanswered check, or 0. passedBefore is lastPassed as of then.
	asked, passedBefore uint64
	err                 string
	// failedAt is lastID as of its first failure in a row.
	failedAt uint64
	excluded bool
}

// StoreFailure is a host whose last check failed.
type StoreFailure struct {
	UUID, Err string
	Excluded  bool
}

func (s *Store) find(uuid string) (int, bool) {
	return slices.BinarySearchFunc(s.hosts, uuid, func(h *storeHost, uuid string) int { return cmp.Compare(h.uuid, uuid) })
}

// Connected makes a new host due.
func (s *Store) Connected(uuid string) {
	if at, known := s.find(uuid); !known {
		s.hosts = slices.Insert(s.hosts, at, &storeHost{uuid: uuid})
	}
}

// Disconnected forgets a host.
func (s *Store) Disconnected(uuid string) {
	if at, known := s.find(uuid); known {
		s.hosts = slices.Delete(s.hosts, at, at+1)
	}
}

// Suspect makes a host due whose last check passed.
func (s *Store) Suspect(uuid string) {
	if at, known := s.find(uuid); known {
		s.hosts[at].hurry()
	}
}

func (h *storeHost) hurry() bool {
	idle := h.err == "" && h.asked == 0
	if idle {
		h.due = time.Time{}
	}
	return idle
}

// Due returns the checks to send now, the most overdue first.
func (s *Store) Due(now time.Time) (checks []msg.CheckNode) {
	var due []*storeHost
	for _, h := range s.hosts {
		if !now.Before(h.due) {
			due = append(due, h)
		}
	}
	slices.SortStableFunc(due, func(a, b *storeHost) int { return a.due.Compare(b.due) })
	for _, h := range due[:min(len(due), storeBatch)] {
		s.lastID++
		h.asked = s.lastID
		h.passedBefore = s.lastPassed
		h.due = now.Add(storeAnswerTimeout)
		checks = append(checks, msg.CheckNode{UUID: h.uuid, ID: h.asked})
	}
	return checks
}

// Answer records the result of a check. It returns the error for which the host is excluded, or "".
func (s *Store) Answer(now time.Time, uuid string, id uint64, err string) (problem string) {
	at, known := s.find(uuid)
	if !known {
		return ""
	}
	h := s.hosts[at]
	switch {
	case id != h.asked || id == 0:
	case err == "":
		*h = storeHost{uuid: uuid, due: now.Add(StoreCheckEvery)}
		s.passed(id)
	default:
		if h.err == "" {
			h.failedAt = s.lastID
		}
		h.asked = 0
		h.err = err
		h.due = now.Add(StoreRecheckEvery)
		h.excluded = h.excluded || h.passedBefore > h.failedAt
		if !h.excluded {
			s.callWitnesses(at)
		}
	}
	if h.excluded {
		return h.err
	}
	return ""
}

// passed has the failing hosts check again, now that the store is known to work.
func (s *Store) passed(id uint64) {
	s.lastPassed = max(s.lastPassed, id)
	for _, h := range s.hosts {
		if h.err != "" && !h.excluded && h.asked == 0 && id > h.failedAt {
			h.due = time.Time{}
		}
	}
}

func (s *Store) callWitnesses(at int) {
	for i, called := 1, 0; i < len(s.hosts) && called < storeWitnesses; i++ {
		if s.hosts[(at+i)%len(s.hosts)].hurry() {
			called++
		}
	}
}

// Failures lists the hosts whose last check failed.
func (s *Store) Failures() (out []StoreFailure) {
	for _, h := range s.hosts {
		if h.err != "" {
			out = append(out, StoreFailure{h.uuid, h.err, h.excluded})
		}
	}
	return out
}
