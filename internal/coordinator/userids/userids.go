// Package userids assigns each tenant a unique Unix user ID and range of subordinate IDs. An ID is never reassigned,
// because the tenant's files on shared storage outlive its gangs.
package userids

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strconv"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// Prefix starts the key of every Record.
	Prefix = "userids/"
	// MaxTenants limits the records.
	MaxTenants = 100_000
	// MaxRanges is the number of ranges of subordinate IDs that can be assigned. It omits the first range, which is
	// reserved, and the last, which contains the special IDs -1 and -2.
	MaxRanges  = (1<<32-gang.FirstSubordinateID)/gang.SubordinateIDs - 2
	firstRange = gang.FirstSubordinateID + gang.SubordinateIDs
)

// Record is one assignment. Its key ends with the ID.
type Record struct {
	Version int    `json:"v"`
	ID      int    `json:"id"`
	Tenant  string `json:"tenant"`
	// SubordinateIDs is the first ID of the tenant's range, or 0. Releases without this field ignore it, and never
	// rewrite a record.
	SubordinateIDs uint32 `json:"subordinate_ids,omitempty"`
}

// Decode reads a stored record.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	switch err := json.Unmarshal(value, r); {
	case err != nil:
		return nil, fmt.Errorf("decode %s: %w", key, err)
	case r.Version > gang.SchemaVersion:
		return nil, fmt.Errorf("decode %s: %w", key, gang.ErrNewerSchema)
	case key != Prefix+strconv.Itoa(r.ID) || !gang.IsAssignedID(r.ID) || !gang.IsLabel(r.Tenant):
		return nil, fmt.Errorf("decode %s: invalid ID or tenant", key)
	case r.SubordinateIDs != 0 && (r.SubordinateIDs%gang.SubordinateIDs != 0 || (r.SubordinateIDs-firstRange)/gang.SubordinateIDs >= MaxRanges):
		return nil, fmt.Errorf("decode %s: invalid subordinate IDs", key)
	}
	return r, nil
}

// Table holds the assignments.
type Table struct {
	records  *writeset.Table[Record]
	byTenant map[string]int
	ranges   map[uint32]bool
}

// New returns an empty table.
func New(writes *writeset.Set) *Table {
	return &Table{writeset.NewTable[Record](writes, writeset.UserID, func(id string) string { return Prefix + id }), make(map[string]int), make(map[uint32]bool)}
}

// Restore loads stored records.
func (t *Table) Restore(records []*Record) {
	for _, r := range records {
		t.records.Load(strconv.Itoa(r.ID), *r)
		t.byTenant[r.Tenant] = r.ID
		if r.SubordinateIDs != 0 {
			t.ranges[r.SubordinateIDs] = true
		}
	}
}

// Check refuses a tenant that needs an ID when the table is full.
func (t *Table) Check(tenant string) error {
	if t.byTenant[tenant] == 0 && t.records.Len() >= MaxTenants {
		return gang.RefuseField("tenant", "gangd has assigned its limit of %d user IDs; an operator can set user in the tenant's block", MaxTenants)
	}
	return nil
}

// Assign returns the tenant's user, and whether it has written a new record. The search for a free ID starts at a
// hash of the tenant's name, so a tenant almost always gets the same ID again if the records are lost.
func (t *Table) Assign(tenant string) (user gang.UnixUser, created bool) {
	id, known := t.byTenant[tenant]
	if !known {
		hash := fnv.New64a()
		hash.Write([]byte(tenant))
		for offset, taken := hash.Sum64(), true; taken; offset++ {
			id = gang.FirstAssignedID + int(offset%gang.AssignedIDs)
			_, taken = t.records.Get(strconv.Itoa(id))
		}
		t.records.Put(strconv.Itoa(id), Record{Version: gang.SchemaVersion, ID: id, Tenant: tenant})
		t.byTenant[tenant] = id
	}
	return gang.UnixUser(fmt.Sprintf("%d:%[1]d", id)), !known
}

// CheckRange refuses a tenant that needs a range of subordinate IDs if all ranges may be taken. pending is the number
// of other requests that could each take one.
func (t *Table) CheckRange(tenant string, pending int) error {
	if r, _ := t.records.Get(strconv.Itoa(t.byTenant[tenant])); r.SubordinateIDs == 0 && (len(t.ranges)+pending >= MaxRanges || t.Check(tenant) != nil) {
		return gang.RefuseField("tenant", "no subordinate IDs are left for this tenant (at most %d tenants can run their own images); use a template's image", MaxRanges)
	}
	return nil
}

// AssignRange returns the tenant's first subordinate ID, and whether it has written a record. CheckRange must have passed.
func (t *Table) AssignRange(tenant string) (first uint32, created bool) {
	t.Assign(tenant)
	key := strconv.Itoa(t.byTenant[tenant])
	r, _ := t.records.Get(key)
	if r.SubordinateIDs != 0 {
		return r.SubordinateIDs, false
	}
	for n := r.ID; r.SubordinateIDs == 0 || t.ranges[r.SubordinateIDs]; n++ {
		r.SubordinateIDs = firstRange + uint32(n%MaxRanges)*gang.SubordinateIDs
	}
	t.records.Put(key, r)
	t.ranges[r.SubordinateIDs] = true
	return r.SubordinateIDs, true
}
