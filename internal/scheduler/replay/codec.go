package replay

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// Format is the version of the file format that this package reads and writes.
const Format = 1

// Revision numbers the scheduling rules and the recorded fields. Raise it when the rules decide
// differently from those of the last release, or a field is removed. Releases 0.1 to 0.5 have
// revisions 0 to 4.
const Revision = 5

// Head is the first line of a recording.
type Head struct {
	Format int `json:"gangd_record"`
	// Revision is the revision of the scheduling rules under which the file was recorded.
	Revision int `json:"rules_revision,omitempty"`
	// Version is the version of the program that wrote the file.
	Version  string             `json:"version"`
	Rules    scheduler.Config   `json:"rules"`
	Snapshot scheduler.Snapshot `json:"snapshot"`
}

// HasEarlierRules reports whether the file was recorded under earlier rules than the current ones.
func (h *Head) HasEarlierRules() bool { return h.Revision < Revision }

// Encode returns the head as a line of JSON.
func (h *Head) Encode() ([]byte, error) { return encodeLine(h) }

// Step is one event and the resulting decisions. Refused is the engine's error for the event, if any.
type Step struct {
	N         uint64
	At        time.Time
	Event     scheduler.Event
	Decisions []scheduler.Decision
	Refused   string
}

// stepJSON is the stored form of a Step.
type stepJSON struct {
	N         uint64            `json:"n"`
	At        time.Time         `json:"at"`
	Event     json.RawMessage   `json:"event"`
	Decisions []json.RawMessage `json:"decisions,omitempty"`
	Refused   string            `json:"refused,omitempty"`
}

// events and decisions map each Kind to its type.
var (
	events = kindsOf(
		scheduler.DefineSet{}, scheduler.UpdateSet{}, scheduler.DeleteSet{}, scheduler.Restrict{},
		scheduler.NodeSet{}, scheduler.NodeGone{}, scheduler.Submit{}, scheduler.Withdraw{}, scheduler.Adopt{}, scheduler.Occupy{},
		scheduler.Began{}, scheduler.Ending{}, scheduler.Hold{}, scheduler.Reorder{}, scheduler.Past{}, scheduler.Release{},
		scheduler.Saved{}, scheduler.Warm{}, scheduler.WindowSet{}, scheduler.WindowGone{}, scheduler.Tick{}, scheduler.Together{},
		scheduler.ModelLoad{}, scheduler.Reconfigure{}, scheduler.Progress{}, scheduler.Parked{}, scheduler.ModelWake{}, scheduler.Unsaved{},
		scheduler.CheckpointSet{},
	)
	decisions = kindsOf(scheduler.Start{}, scheduler.Stop{}, scheduler.CallOff{}, scheduler.Wait{}, scheduler.Reserve{}, scheduler.Preload{})
)

func kindsOf(values ...any) map[string]reflect.Type {
	out := make(map[string]reflect.Type)
	for _, v := range values {
		out[Kind(v)] = reflect.TypeOf(v)
	}
	return out
}

// Kind returns the stored name of an event or a decision: its Go type name in snake case, such as node_set or call_off.
func Kind(v any) string {
	var out strings.Builder
	for i, r := range reflect.TypeOf(v).Name() {
		if i > 0 && r >= 'A' && r <= 'Z' {
			out.WriteByte('_')
		}
		out.WriteRune(r)
	}
	return strings.ToLower(out.String())
}

// Encode returns the step as a line of JSON.
func (s Step) Encode() ([]byte, error) {
	partial, err := s.encodePartial()
	if err != nil {
		return nil, err
	}
	return partial.finish()
}

// partialStep is a step whose decisions are encoded but whose event is not.
type partialStep struct {
	stepJSON
	event scheduler.Event
}

func (s Step) encodePartial() (*partialStep, error) {
	out := &partialStep{stepJSON: stepJSON{N: s.N, At: s.At, Refused: s.Refused}, event: s.Event}
	for _, d := range s.Decisions {
		raw, err := tagged(d, d)
		if err != nil {
			return nil, err
		}
		out.Decisions = append(out.Decisions, raw)
	}
	return out, nil
}

func (p *partialStep) finish() ([]byte, error) {
	var err error
	p.Event, err = encodeEvent(p.event)
	if err != nil {
		return nil, err
	}
	return encodeLine(p.stepJSON)
}

func encodeEvent(ev scheduler.Event) (json.RawMessage, error) {
	switch ev := ev.(type) {
	case scheduler.Submit:
		ev.Gang.Spec = ev.Gang.Spec.WithoutParams()
		return tagged(ev, ev)
	case scheduler.Adopt:
		ev.Gang.Spec = ev.Gang.Spec.WithoutParams()
		return tagged(ev, ev)
	case scheduler.Together:
		return encodeAll(ev)
	default:
		return tagged(ev, ev)
	}
}

func encodeAll(all scheduler.Together) (json.RawMessage, error) {
	list := make([]json.RawMessage, len(all))
	for i, item := range all {
		var err error
		list[i], err = encodeEvent(item)
		if err != nil {
			return nil, err
		}
	}
	return tagged(all, list)
}

// tagged encodes body as the only field of an object. The field's name is the Kind of v.
func tagged(v, body any) (json.RawMessage, error) {
	return encodeLine(map[string]any{Kind(v): body})
}

func encodeLine(v any) ([]byte, error) {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// step decodes the line of a step.
func (decode decoder) step(text []byte) (Step, error) {
	var raw stepJSON
	if err := decode(text, &raw); err != nil {
		return Step{}, err
	}
	s := Step{N: raw.N, At: raw.At, Refused: raw.Refused}
	var err error
	s.Event, err = decode.event(raw.Event, 0)
	if err != nil {
		return Step{}, err
	}
	for _, item := range raw.Decisions {
		v, _, err := decode.untagged(item, decisions)
		if err != nil {
			return Step{}, err
		}
		d, ok := v.(scheduler.Decision)
		if !ok {
			return Step{}, fmt.Errorf("unknown decision type %T", v)
		}
		s.Decisions = append(s.Decisions, d)
	}
	return s, checkLimits(s.At)
}

// maxDepth limits the nesting of Together events.
const maxDepth = 8

func (decode decoder) event(raw json.RawMessage, depth int) (scheduler.Event, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("events are nested more than %d deep", maxDepth)
	}
	v, body, err := decode.untagged(raw, events)
	if err != nil {
		return nil, err
	}
	ev, ok := v.(scheduler.Event)
	if !ok {
		return nil, fmt.Errorf("unknown event type %T", v)
	}
	if _, isBatch := v.(scheduler.Together); !isBatch {
		return ev, checkEvent(ev)
	}
	var list []json.RawMessage
	if err := decode(body, &list); err != nil {
		return nil, err
	}
	all := make(scheduler.Together, len(list))
	for i, item := range list {
		all[i], err = decode.event(item, depth+1)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// checkEvent validates the properties of an event that the engine relies on and that decoding does not ensure.
func checkEvent(ev scheduler.Event) error {
	if err := checkLimits(ev); err != nil {
		return err
	}
	var g scheduler.Gang
	switch ev := ev.(type) {
	case scheduler.Submit:
		g = ev.Gang
	case scheduler.Adopt:
		g = ev.Gang
	case scheduler.Reorder:
		if len(ev) == 0 {
			return errors.New("reorder lists no gangs")
		}
		return nil
	default:
		return nil
	}
	if g.Spec == nil {
		return fmt.Errorf("gang %s has no specification", g.ID)
	}
	if err := g.Spec.ValidateStored(); err != nil {
		return fmt.Errorf("gang %s: %w", g.ID, err)
	}
	return nil
}

// untagged decodes an object with one field, whose name is the kind of its value. For a Together, the nested events
// are left undecoded in body.
func (decode decoder) untagged(raw json.RawMessage, kinds map[string]reflect.Type) (v any, body json.RawMessage, err error) {
	var fields map[string]json.RawMessage
	if err := decode(raw, &fields); err != nil {
		return nil, nil, err
	}
	if len(fields) != 1 {
		return nil, nil, fmt.Errorf("object has %d fields, expected one that names the kind", len(fields))
	}
	for name, body := range fields {
		kind, known := kinds[name]
		if !known {
			return nil, nil, fmt.Errorf("unknown kind %q", name)
		}
		into := reflect.New(kind)
		if kind == reflect.TypeFor[scheduler.Together]() {
			return scheduler.Together(nil), body, nil
		}
		if err := decode(body, into.Interface()); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		return into.Elem().Interface(), body, nil
	}
	return nil, nil, nil // This is not reached, because fields has one entry.
}

// decodeStrict decodes exactly one JSON value, and rejects unknown fields.
func decodeStrict(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(into); errors.Is(err, io.EOF) {
		return errors.New("missing value")
	} else if err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("more than one value on the line")
	}
	return nil
}
