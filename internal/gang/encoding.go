package gang

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// SchemaVersion is written into every record. A record with a higher version is refused, so that an old gangd does
// not misread what a newer one wrote.
const SchemaVersion = 1

// maxGangVersion is the highest schema version of a gang's record that can be read. Releases 0.2 to 0.5 stored some
// gangs with version 2 or 3, although the format was the same. The next change of the format must therefore use
// version 4.
const maxGangVersion = 3

// Millis returns t in Unix milliseconds, the unit of times in records.
func Millis(t time.Time) int64 { return t.UnixMilli() }

// Encode returns a record as it is stored in Consul. It panics if the value cannot be encoded as JSON. That cannot
// happen with the record types.
func Encode(record any) []byte {
	b, err := json.Marshal(record)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", record, err))
	}
	return b
}

func decode(key string, value []byte, into interface{ checkIntegrity(key string) error }) error {
	return Decode(key, value, into, into.checkIntegrity)
}

// Decode reads a stored record of any package. validate checks the decoded value for corruption.
//
// The schema version is read first, because a newer schema may have other field types. For a newer version, the error
// wraps ErrNewerSchema. Any other error means that the record is corrupt.
func Decode(key string, value []byte, into any, validate func(key string) error) error {
	if !bytes.HasPrefix(value, currentSchemaPrefix) {
		if err := checkVersion(key, value); err != nil {
			return err
		}
	}
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	if err := validate(key); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	return nil
}

// currentSchemaPrefix starts every record that this release encodes. A record with this prefix needs no separate
// parse to read its version. That speeds up a failover, which decodes all records.
var currentSchemaPrefix = fmt.Appendf(nil, `{"v":%d,`, SchemaVersion)

func checkVersion(key string, value []byte) error {
	var head struct {
		Version int `json:"v"`
	}
	if err := json.Unmarshal(value, &head); err != nil {
		return fmt.Errorf("read record %s: %w", key, err)
	}
	supported := SchemaVersion
	if strings.HasPrefix(key, RecordKey("")) {
		supported = maxGangVersion
	}
	if head.Version > supported {
		return fmt.Errorf("read record %s: schema version %d is newer than the supported version %d: %w", key, head.Version, supported, ErrNewerSchema)
	}
	if head.Version < SchemaVersion {
		return fmt.Errorf("read record %s: invalid schema version %d", key, head.Version)
	}
	return nil
}

// ErrNewerSchema is wrapped if a record has a higher schema version than this gangd supports. Such a record is not
// corrupt, and must be kept.
var ErrNewerSchema = errors.New("written by a newer gangd: upgrade this agent")
