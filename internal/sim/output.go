package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// WriteJSON returns what tells records as JSON, one object a line. That a stop
// was called off has no line: the gang's next one shows it.
func WriteJSON(w io.Writer) func(Record) error {
	return func(r Record) error {
		for _, f := range jsonFacts(r.Fact) {
			line, err := encode(Record{r.At, r.Gang, f})
			if err == nil {
				_, err = w.Write(line)
			}
			if err != nil {
				return fmt.Errorf("write event %s %s: %w", r.Gang, f.Event(), err)
			}
		}
		return nil
	}
}

// jsonFacts returns the lines for a fact. Readers of the released format account for a save by
// the stop's cause, so a move is written as a preemption with an additional line and field.
func jsonFacts(f Fact) []Fact {
	switch f := f.(type) {
	case CalledOff:
		return nil
	case Moving:
		return []Fact{f, Preempting(f)}
	case Stopped:
		if f.Cause == scheduler.Moved {
			return []Fact{movedStop{Stopped{scheduler.Preempted, f.Lost}, true}}
		}
	}
	return []Fact{f}
}

type movedStop struct {
	Stopped
	Moved bool `json:"moved"`
}

// encode makes one object of what all records have and what the fact adds.
func encode(r Record) ([]byte, error) {
	head := struct {
		T     Seconds `json:"t"`
		Event string  `json:"event"`
		Gang  gang.ID `json:"gang,omitempty"`
	}{Seconds(r.At), r.Fact.Event(), r.Gang}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(head); err != nil {
		return nil, err
	}
	b.Truncate(b.Len() - len("}\n"))
	b.WriteByte(',')
	start := b.Len()
	if err := e.Encode(r.Fact); err != nil {
		return nil, err
	}
	line := b.Bytes() // {head,{fact}\n
	return append(line[:start], line[start+1:]...), nil
}
