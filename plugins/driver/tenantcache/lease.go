package tenantcache

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

const leaseFile = "lease"

// Lease keeps a cache from being deleted, until Release is called or its process exits.
type Lease struct {
	cache cache
	id    string
	user  *process.Credential
	lock  *os.File
}

// leaseRecord is the content of leaseFile.
type leaseRecord struct {
	Lane        string         `json:"lane"`
	Start       time.Time      `json:"start"`
	SizeAtStart allocdir.Space `json:"size_at_start"`
}

// Acquire leases a tenant's cache to a lane, and creates the cache if it is missing or broken. user runs the lane's
// ranks, and is nil for this process's own. A tenant has a separate cache for each user.
func (s Store) Acquire(tenant string, user *process.Credential, lane string) (*Lease, error) {
	if err := os.MkdirAll(string(s), 0o700); err != nil {
		return nil, err
	}
	l := &Lease{id: randomName(), user: user}
	err := s.locked(func() (err error) {
		l.cache, err = s.findOrCreate(tenant, user)
		if err != nil {
			return err
		}
		return l.create(lane)
	})
	if err != nil {
		l.lock.Close() // the janitor deletes the rest
		return nil, err
	}
	l.linkTokens()
	return l, nil
}

func randomName() string { return strings.ToLower(rand.Text()[:12]) }

func (s Store) findOrCreate(tenant string, user *process.Credential) (cache, error) {
	uid := os.Geteuid()
	if user != nil {
		uid = user.UID
	}
	stem := filepath.Join(string(s), fmt.Sprintf("%s.%d", url.PathEscape(tenant), uid))
	for _, c := range s.list() {
		if strings.TrimSuffix(string(c), filepath.Ext(string(c))) != stem {
			continue
		}
		if c.isCurrent() && c.isUsableBy(uid) {
			if !c.isMeasured() {
				c.forgiveGrowth()
			}
			return c, nil
		}
		if err := c.retire(); err != nil {
			return "", err
		}
	}
	c := cache(stem + "." + randomName())
	return c, c.create(user)
}

func (l *Lease) create(lane string) (err error) {
	err = errors.Join(
		makeDir(l.cache.join(leasesDir, l.id), 0o700, nil),
		makeDir(l.Private(), openMode, l.user),
		makeDir(filepath.Join(l.View(), l.Scratch()), openMode, l.user),
	)
	if err != nil {
		return err
	}
	l.lock, err = os.Create(l.cache.join(leasesDir, l.id, leaseFile))
	if err != nil {
		return err
	}
	_, err = l.lock.Write(gang.Encode(leaseRecord{Lane: lane, Start: time.Now(), SizeAtStart: l.cache.recordedSize()}))
	return errors.Join(err, unix.Flock(int(l.lock.Fd()), unix.LOCK_EX))
}

// View returns the directory that the gang must see. It contains CacheDir, PrivateDir and Scratch.
func (l *Lease) View() string { return l.cache.join(viewDir) }

// Private returns the directory that must be mounted at the view's PrivateDir. It ends with the lease.
func (l *Lease) Private() string { return l.cache.join(leasesDir, l.id, PrivateDir) }

// Scratch returns the name in the view of a directory that ends with the lease. It is on the same mount as CacheDir,
// so it can hold hard links to cached files.
func (l *Lease) Scratch() string { return filepath.Join(scratchDir, l.id) }

// Release ends the lease. The janitor deletes its files, so that they do not delay the lane's next gang.
func (l *Lease) Release() {
	l.linkTokens()
	unlock(l.lock)
	l.lock.Close()
}

// leases returns the records of the leases that are held, oldest first, and the IDs of those that have ended.
func (c cache) leases() (held []leaseRecord, ended []string) {
	entries, _ := os.ReadDir(c.join(leasesDir)) // a broken cache has no leases
	for _, entry := range entries {
		if record, isHeld := readLease(c.join(leasesDir, entry.Name(), leaseFile)); isHeld {
			held = append(held, record)
		} else {
			ended = append(ended, entry.Name())
		}
	}
	slices.SortFunc(held, func(a, b leaseRecord) int { return a.Start.Compare(b.Start) })
	return held, ended
}

func readLease(path string) (record leaseRecord, isHeld bool) {
	f, err := os.Open(path)
	if err != nil {
		return record, ignoreMissing(err) != nil
	}
	defer f.Close()
	_ = json.NewDecoder(f).Decode(&record) // the record matters only for Growth
	return record, unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
}

// removeLease deletes the files of a lease that has ended. The directory by which it is found goes last.
func (c cache) removeLease(id string) error {
	if err := removeTree(c.join(viewDir, scratchDir), id); err != nil {
		return err
	}
	return removeTree(c.join(leasesDir), id)
}
