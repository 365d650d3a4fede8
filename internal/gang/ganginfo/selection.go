package ganginfo

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Selection is the filter, order and page of a list. An empty field matches every gang.
type Selection struct {
	States                 []gang.State
	Tenant, Tier, Template string
	// Prefix must match the start of the ID. Name must equal the ID without its unique suffix and array index.
	Prefix, Name string
	Array        gang.ID
	// Model is a model's name, optionally followed by "@" and the start of a version.
	Model     string
	Code      client.WaitCode
	Submitter string
	User      string
	// Owner must match exactly, including its empty fields.
	Owner *gang.Owner
	// Labels must all be present, with these values.
	Labels map[string]string
	// Since (inclusive) and Until (exclusive) limit the time of acceptance, in Unix milliseconds.
	Since, Until int64

	Order ListOrder
	// After is the last gang of the previous page.
	After *Cursor
	// Limit is the page size. The total count includes the matches beyond the page.
	Limit int
	// GroupArrays lists an array as one row: its first matching element, with Status.Elements.
	GroupArrays bool
}

// Matches applies the filters that need only the record: all but Model, Submitter, User, Owner, Labels and Code.
func (s *Selection) Matches(r *gang.Record) bool {
	matches := func(want, have string) bool { return want == "" || want == have }
	return (len(s.States) == 0 || slices.Contains(s.States, r.State)) &&
		matches(s.Tenant, r.Tenant) && matches(s.Tier, r.Tier) && matches(s.Template, r.Template) &&
		(s.Array == "" || r.Array != nil && r.Array.ID == s.Array) &&
		strings.HasPrefix(string(r.ID), s.Prefix) && matches(s.Name, r.Name()) &&
		r.Accepted >= s.Since && (s.Until == 0 || r.Accepted < s.Until)
}

// MatchesSpec applies the filters that need the specification.
func (s *Selection) MatchesSpec(spec *gang.Spec) bool {
	for key, want := range s.Labels {
		if have, set := spec.Labels[key]; !set || have != want {
			return false
		}
	}
	return (s.Submitter == "" || s.Submitter == spec.Submitter) &&
		(s.User == "" || s.User == spec.User) &&
		(s.Owner == nil || *s.Owner == spec.Owner()) &&
		(s.Model == "" || gang.ModelName(spec.Model) == gang.ModelName(s.Model) && strings.HasPrefix(spec.Model, s.Model))
}

// ListOrder sorts a list. The zero value means ActiveFirst.
type ListOrder string

// The list orders.
const (
	ActiveFirst ListOrder = "active" // active gangs, oldest first; then finished ones, newest first
	QueueOrder  ListOrder = "queue"  // the same, but placed gangs first, and pending ones by position
	NewestFirst ListOrder = "newest"
	OldestFirst ListOrder = "oldest"
)

// ListOrders returns the valid orders.
func ListOrders() []ListOrder { return []ListOrder{ActiveFirst, QueueOrder, NewestFirst, OldestFirst} }

// Cursor is a gang's sort key. It remains valid after the gang has left the list.
type Cursor struct {
	Section, Position int
	// Seq is negative in a section that lists the newest first.
	Seq int64
}

const (
	sectionFirst      = iota
	sectionQueue      // pending gangs with a queue position
	sectionIneligible // pending gangs without a queue position
	sectionFinished
)

// Cursor returns the sort key of a gang. position is the gang's place in the queue, or 0 if it has none.
func (o ListOrder) Cursor(r *gang.Record, position int) Cursor {
	seq := int64(r.Seq)
	switch {
	case o == OldestFirst:
		return Cursor{sectionFirst, 0, seq}
	case o == NewestFirst:
		return Cursor{sectionFirst, 0, -seq}
	case r.State.Terminal():
		return Cursor{sectionFinished, 0, -seq}
	case o != QueueOrder || r.State.Placed():
		return Cursor{sectionFirst, 0, seq}
	case position == 0:
		return Cursor{sectionIneligible, 0, seq}
	}
	return Cursor{sectionQueue, position, seq}
}

// Compare orders two keys of one ListOrder.
func (c Cursor) Compare(o Cursor) int {
	return cmp.Or(cmp.Compare(c.Section, o.Section), cmp.Compare(c.Position, o.Position), cmp.Compare(c.Seq, o.Seq))
}

// Token encodes a cursor for clients.
func (o ListOrder) Token(c Cursor) string {
	return fmt.Sprintf("%s.%x.%x.%x", o, c.Section, c.Position, c.Seq)
}

// ParseCursor decodes the result of Token.
func ParseCursor(token string) (ListOrder, Cursor, error) {
	var c Cursor
	name, key, _ := strings.Cut(token, ".")
	order := ListOrder(name)
	_, err := fmt.Sscanf(key, "%x.%x.%x", &c.Section, &c.Position, &c.Seq)
	if err != nil || !slices.Contains(ListOrders(), order) || order.Token(c) != token {
		return "", c, errors.New(`invalid cursor: use the "next" value of the previous page`)
	}
	return order, c, nil
}
