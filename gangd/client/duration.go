package client

import (
	"time"

	"github.com/gangd/gangd/internal/timespan"
)

// Duration is a time.Duration that is encoded as a string, such as "1h30m".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, err := timespan.Parse(string(text))
	if err == nil {
		*d = Duration(parsed)
	}
	return err
}
