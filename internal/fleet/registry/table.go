package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

const maxModels = 4096

// table holds the model records in memory. A change is visible only after it is committed to Consul, and readers
// never wait for Consul.
type table struct {
	// commit writes to Consul. It uses the term's context rather than a request's, because an interrupted commit ends the term.
	commit  func(...gang.Batch) error
	corrupt map[string]error // maps the key of each corrupt record to its error; read-only

	writing sync.Mutex // held across an update

	mu       sync.Mutex
	models   map[string]catalog.Model
	requests map[string]uint64 // counts each name's requests, for routing during a rollout
	// accepting counts the submissions that hold a pin and are not yet visible as gangs or videos.
	accepting map[gang.Pin]int
	// removing lists the versions that are being removed, which no submission may pin.
	removing []gang.Pin
}

func newTable(ctx context.Context, consulTerm Term, records map[string][]byte, log hclog.Logger) *table {
	t := &table{corrupt: map[string]error{}, models: map[string]catalog.Model{}, requests: map[string]uint64{}, accepting: map[gang.Pin]int{}}
	t.commit = func(batches ...gang.Batch) error {
		if _, err := consulTerm.Commit(ctx, batches); err != nil {
			return fmt.Errorf("update the model registry: %w: %w", err, gang.ErrOutcomeUnknown)
		}
		return nil
	}
	for key, value := range records {
		if m, err := catalog.Decode(key, value); err != nil {
			log.Error("skipping a corrupt record", "key", key, "error", err)
			t.corrupt[key] = gang.RefuseField("model", "%v: repair or delete it in Consul, then restart the leader", err)
		} else {
			t.models[m.Name] = m
		}
	}
	return t
}

func (t *table) list() (all []catalog.Model) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.models {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b catalog.Model) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (t *table) get(name string) (catalog.Model, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.getLocked(name)
}

func (t *table) getLocked(name string) (catalog.Model, error) {
	m, found := t.models[name]
	if found {
		return m, nil
	}
	return m, cmp.Or(t.corrupt[catalog.Key(name)], fmt.Errorf("model %.300q is %w", name, catalog.ErrNotFound))
}

// add adds a version, and creates its model if necessary.
func (t *table) add(name string, v catalog.Version) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	m, err := t.get(name)
	if errors.Is(err, catalog.ErrNotFound) {
		m = catalog.Model{Schema: gang.SchemaVersion, Name: name}
		private := func(m catalog.Model) bool { return m.Owner() != "" } // max_images limits private images instead
		if !private(m) && len(slices.DeleteFunc(t.list(), private)) >= maxModels {
			return gang.Refuse("the registry has reached its limit of %d names: remove unused ones", maxModels)
		}
	} else if err != nil {
		return err
	}
	if err := m.Add(v); err != nil {
		return err
	}
	return t.store(m)
}

func (t *table) update(name string, change func(*catalog.Model) error) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	m, err := t.get(name)
	if err != nil {
		return err
	}
	if err := change(&m); err != nil {
		return err
	}
	return t.store(m)
}

// updateIfChanged is like update, but does not write to Consul if the change has no effect.
func (t *table) updateIfChanged(name string, change func(*catalog.Model) error) error {
	m, err := t.get(name)
	if changed := m; err != nil || change(&changed) == nil && reflect.DeepEqual(m, changed) {
		return err
	}
	return t.update(name, change)
}

// store commits a record, or deletes it if it has no versions. The caller holds t.writing.
func (t *table) store(m catalog.Model, extraChanges ...gang.Change) error {
	change := gang.Change{Key: catalog.Key(m.Name)}
	if len(m.Versions) > 0 {
		change.Value = gang.Encode(m)
	}
	if err := t.commit(append(extraChanges, change)); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.models[m.Name] = m
	if len(m.Versions) == 0 {
		delete(t.models, m.Name)
		delete(t.requests, m.Name)
	}
	return nil
}

// acquire resolves a reference, and keeps the version from being removed until release. It also returns the model as
// it was at that moment.
func (t *table) acquire(name, version string) (gang.Pin, catalog.Model, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, err := t.getLocked(name)
	if err != nil {
		return gang.Pin{}, m, err
	}
	if version == "" {
		version = m.Route(t.requests[name])
		t.requests[name]++
	}
	digest, err := m.Find(version)
	if err != nil {
		return gang.Pin{}, m, err
	}
	pin := m.Pin(digest)
	if slices.Contains(t.removing, pin) {
		return pin, m, fmt.Errorf("%s is being removed: %w", pin, gang.ErrNotNow)
	}
	t.accepting[pin]++
	return pin, m, nil
}

func (t *table) isAccepting(pin gang.Pin) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.accepting[pin] > 0
}

func (t *table) release(pins gang.Pins) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, pin := range pins {
		t.accepting[pin]--
		if t.accepting[pin] == 0 {
			delete(t.accepting, pin)
		}
	}
}

// remove drops one version, or all if version is empty, unless checkUnused returns an error for them.
func (t *table) remove(name, version string, checkUnused func(gang.Pins) error) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	m, err := t.get(name)
	if err != nil {
		return err
	}
	pins, err := takeVersions(&m, version)
	if err != nil {
		return err
	}
	// Check twice. The first check keeps a removal that will be refused from blocking submissions. The second is
	// authoritative, because no new submission can pin the versions by then.
	if err := checkUnused(pins); err != nil {
		return err
	}
	if !t.setRemoving(pins) {
		return fmt.Errorf("%s is %w by a submission in progress", name, catalog.ErrInUse)
	}
	defer t.setRemoving(nil)
	if err := checkUnused(pins); err != nil {
		return err
	}
	return t.store(m, tombstoneOf(pins))
}

// takeVersions removes a version from m, or all versions if version is empty, and returns their pins.
func takeVersions(m *catalog.Model, version string) (pins gang.Pins, err error) {
	if version == "" {
		for _, v := range m.Versions {
			pins = append(pins, m.Pin(v.Digest))
		}
		m.Versions = nil
		return pins, nil
	}
	digest, err := m.Find(version)
	if err != nil {
		return nil, err
	}
	pins = gang.Pins{m.Pin(digest)}
	return pins, m.Remove(digest)
}

// setRemoving makes acquire fail for the pins. It returns false if one of them is held.
func (t *table) setRemoving(pins gang.Pins) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.ContainsFunc(pins, func(p gang.Pin) bool { return t.accepting[p] > 0 }) {
		return false
	}
	t.removing = pins
	return true
}
