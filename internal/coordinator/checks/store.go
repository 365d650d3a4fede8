package checks

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

const (
	// StoreCheckEvery is the interval after a blob store check has passed, and StoreRecheckEvery is the interval
	// after one has failed.
	StoreCheckEvery   = 10 * time.Minute
	StoreRecheckEvery = 10 * time.Second
	// storeAnswerTimeout is how long to wait for a response before a check is repeated. Nodes give up after 20 s.
	storeAnswerTimeout = 30 * time.Second
	// storeBatch limits the checks that one call to TakeDue returns, which spreads them out after a failover.
	storeBatch = 16
	// storeWitnesses is how many other hosts are checked immediately when one host fails.
	storeWitnesses = 2
)

// Store checks that hosts can write to the blob store. Hosts are identified by the UUID of their first GPU. The zero
// value is ready to use.
//
// A host is excluded only if it failed twice, and another host wrote successfully in between. When the store is down
// for all hosts, none is excluded, and gangs start and wait for the store as usual.
type Store struct {
	hosts  []storeHost // sorted by UUID; not pointers, because every tick scans them
	lastID uint64
	// lastPassed is the ID of the newest check that passed.
	lastPassed uint64
}

type storeHost struct {
	uuid string
	due  time.Time
	// pendingID is the ID of the host's outstanding check, or 0. passedBefore is the value of lastPassed when that
	// check was sent.
	pendingID, passedBefore uint64
	err                     string
	// firstFailureID is the value of lastID at the first of the host's consecutive failures.
	firstFailureID uint64
	excluded       bool
}

// StoreFailure is a host whose last check failed.
type StoreFailure struct {
	UUID, Err string
	Excluded  bool
}

func (s *Store) find(uuid string) (int, bool) {
	return slices.BinarySearchFunc(s.hosts, uuid, func(h storeHost, uuid string) int { return cmp.Compare(h.uuid, uuid) })
}

// AddHost adds a host, if it is new. Its first check is due immediately.
func (s *Store) AddHost(uuid string) {
	if at, known := s.find(uuid); !known {
		s.hosts = slices.Insert(s.hosts, at, storeHost{uuid: uuid})
	}
}

// RemoveHost removes a host.
func (s *Store) RemoveHost(uuid string) {
	if at, known := s.find(uuid); known {
		s.hosts = slices.Delete(s.hosts, at, at+1)
	}
}

// CheckSoon makes a host's next check due immediately, if its last check passed.
func (s *Store) CheckSoon(uuid string) {
	if at, known := s.find(uuid); known {
		s.hosts[at].expedite()
	}
}

// expedite makes the host's next check due immediately, and reports whether it did. It skips a host that is failing
// or has a check in flight.
func (h *storeHost) expedite() bool {
	idle := h.err == "" && h.pendingID == 0
	if idle {
		h.due = time.Time{}
	}
	return idle
}

// TakeDue returns the checks to send now, the most overdue first.
func (s *Store) TakeDue(now time.Time) (checks []msg.CheckNode) {
	var due []*storeHost
	for i := range s.hosts {
		if !now.Before(s.hosts[i].due) {
			due = append(due, &s.hosts[i])
		}
	}
	slices.SortStableFunc(due, func(a, b *storeHost) int { return a.due.Compare(b.due) })
	for _, h := range due[:min(len(due), storeBatch)] {
		s.lastID++
		h.pendingID = s.lastID
		h.passedBefore = s.lastPassed
		h.due = now.Add(storeAnswerTimeout)
		checks = append(checks, msg.CheckNode{UUID: h.uuid, ID: h.pendingID})
	}
	return checks
}

// RecordResult records the result of a check. It returns the error for which the host is excluded, or "".
func (s *Store) RecordResult(now time.Time, uuid string, id uint64, err string) (problem string) {
	at, known := s.find(uuid)
	if !known {
		return ""
	}
	h := &s.hosts[at]
	switch {
	case id != h.pendingID || id == 0:
	case err == "":
		*h = storeHost{uuid: uuid, due: now.Add(StoreCheckEvery)}
		s.recordPass(id)
	default:
		if h.err == "" {
			h.firstFailureID = s.lastID
		}
		h.pendingID = 0
		h.err = err
		h.due = now.Add(StoreRecheckEvery)
		h.excluded = h.excluded || h.passedBefore > h.firstFailureID
		if !h.excluded {
			s.checkOtherHosts(at)
		}
	}
	if h.excluded {
		return h.err
	}
	return ""
}

// recordPass records a successful check. It makes the failing hosts due again, because the store is now known to work.
func (s *Store) recordPass(id uint64) {
	s.lastPassed = max(s.lastPassed, id)
	for i, h := range s.hosts {
		if h.err != "" && !h.excluded && h.pendingID == 0 && id > h.firstFailureID {
			s.hosts[i].due = time.Time{}
		}
	}
}

func (s *Store) checkOtherHosts(at int) {
	for i, expedited := 1, 0; i < len(s.hosts) && expedited < storeWitnesses; i++ {
		if s.hosts[(at+i)%len(s.hosts)].expedite() {
			expedited++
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
