package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"github.com/gangd/gangd/internal/gang"
)

// WriteJSON returns a function that writes each record as one line of JSON. It omits CalledOff records, because the
// gang's next line shows that it continued.
func WriteJSON(w io.Writer) func(Record) error {
	return func(r Record) error {
		if _, calledOff := r.Fact.(CalledOff); calledOff {
			return nil
		}
		line, err := encode(r)
		if err == nil {
			_, err = w.Write(line)
		}
		if err != nil {
			return fmt.Errorf("write event %s %s: %w", r.Gang, r.Fact.Event(), err)
		}
		return nil
	}
}

// encode returns one JSON object with the fields common to all records, followed by the fields of the fact.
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
	line := b.Bytes() // line is now {head,{fact}\n, so remove the second opening brace
	return append(line[:start], line[start+1:]...), nil
}
